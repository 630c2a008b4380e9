use serde_json::{Value, json};

use super::report::MAX_CHANGES;
use super::*;

const LANGUAGES: [&str; 2] = ["c", "python"];

fn changes(old: &Value, new: &Value) -> Vec<String> {
    let mut new = Description::parse(new).unwrap();
    // Equal descriptions would take a shortcut.
    new.doc = Some("A changed doc string.".to_owned());
    let changes = breaking_changes(&Description::parse(old).unwrap(), &new);
    changes.iter().map(Change::to_string).collect()
}

/// Reads Python's syntax, with a type such as `int[n]` after a colon.
fn method(name: &str, parameters: &str) -> Value {
    let words: Vec<_> = parameters.split(", ").filter(|word| !word.is_empty()).collect();
    let parameter = |(index, word): (usize, &&str)| {
        let (name, kind) = word
            .trim_end_matches('=')
            .split_once(':')
            .unwrap_or((word.trim_end_matches('='), "any"));
        json!({
            "name": name, "type": kind, "optional": word.ends_with('='), "positional": words[index..].contains(&"/"),
            "keyword": words[..index].iter().any(|word| word.starts_with('*')),
        })
    };
    let listed = words
        .iter()
        .enumerate()
        .filter(|(_, word)| !word.starts_with(['*', '/']));
    json!({
        "name": name, "parameters": listed.map(parameter).collect::<Vec<_>>(),
        "more": words.contains(&"*args"), "more_keywords": words.contains(&"**kwargs"),
    })
}

#[test]
fn callers_pass_parameters_by_name_and_by_position() {
    let table: &[(&str, &str, &[&str])] = &[
        ("a", "a, b=", &[]),
        ("a", "a=", &[]),
        ("a", "a:int", &[]),
        ("a, /", "b, /", &[]),
        ("a, /", "a", &[]),
        ("*, a, b", "b, a", &[]),
        ("a, *args", "a, *args, b=, **kwargs", &[]),
        ("a, b=", "*args, **kwargs", &[]),
        ("a", "*args", &[r#"the parameter "a" is gone"#]),
        ("a", "**kwargs", &[r#"the parameter "a" is gone"#]),
        ("a, b=", "a, *args, **kwargs", &[r#"the parameter "b" is gone"#]),
        ("a:int[n], b:int[n]", "a:int[m], b:int[m]", &[]),
        ("a:int[], b:int[]", "a:int[n], b:int[m]", &[]),
        ("page", "image", &[r#"the parameter "page" was renamed to "image""#]),
        ("a, b=", "a, **kwargs", &[r#"the parameter "b" is gone"#]),
        ("a", "a, b", &[r#"the new parameter "b" has no default"#]),
        ("a", "b=, a=", &[r#"the parameter "a" moved from position 1 to 2"#]),
        (
            "a, /",
            "b=, a=, /",
            &[r#"the parameter "a" moved from position 1 to 2"#],
        ),
        ("a=", "a", &[r#"the parameter "a" is now required"#]),
        (
            "a",
            "*, a",
            &[r#"the parameter "a" can no longer be passed by position"#],
        ),
        ("a", "a, /", &[r#"the parameter "a" can no longer be passed by name"#]),
        ("*args", "a=, *args", &[r#"the parameter "a" takes the place of *args"#]),
        (
            "*args, **kwargs",
            "",
            &[
                "the method no longer takes *args",
                "the method no longer takes **kwargs",
            ],
        ),
        (
            "a:int[], b:int[]",
            "a:int[n], b:int[n]",
            &[r#"the length of "b" must now match "a""#],
        ),
        (
            "a:int[], n:int",
            "a:int[n], n:int",
            &[r#"the length of "a" must now match "n""#],
        ),
        (
            "a:int[]",
            "a:int[4]",
            &[r#"the parameter "a" changed from int[] to int[4], which accepts less"#],
        ),
    ];
    for (old, new, expected) in table {
        let types = |parameters| json!({"language": "python", "methods": [method("f", parameters)]});
        let expected: Vec<_> = expected.iter().map(|change| format!("f: {change}")).collect();
        assert_eq!(changes(&types(old), &types(new)), expected, "{old} to {new}");
    }
}

#[test]
fn a_constructor_is_compared_if_both_sides_are_known() {
    let python =
        |parameters| json!({"language": "python", "methods": [], "constructor": method("__init__", parameters)});
    let [c, unlisted] = LANGUAGES.map(|language| json!({"language": language, "methods": []}));
    assert_eq!(
        changes(&python("a"), &python("")),
        [r#"__init__: the parameter "a" is gone"#]
    );
    assert_eq!(changes(&python("a="), &c).len(), 1);
    assert_eq!(changes(&c, &python("a")).len(), 1);
    for (old, new) in [
        (&unlisted, &python("a")),
        (&python("a"), &unlisted),
        (&c, &python("a=")),
        (&python(""), &c),
    ] {
        assert_eq!(changes(old, new), [""; 0]);
    }
}

/// A server with one method that takes a type, and one that returns it.
fn passing(language: &str, kind: &str, declarations: &Value) -> Value {
    let take = json!({"name": "take", "parameters": [{"name": "x", "type": kind}]});
    let mut types = declarations.clone();
    types["language"] = language.into();
    types["methods"] = json!([take, {"name": "give", "result": kind}]);
    types
}

#[test]
fn arguments_may_widen_and_results_may_narrow() {
    let widenings = [
        ("uint8", "int16"),
        ("int", "int64"),
        ("int", "double"),
        ("int16", "float"),
        ("float", "double"),
        ("int", "int64?"),
        ("int[4]", "int64[]"),
        ("text[]", "text?[]"),
        ("set<int>", "set<int64>"),
        ("map<int>", "map<int?>"),
        ("tuple<int, text>", "tuple<int, text?>"),
        ("bytes", "bytes?"),
    ];
    for language in LANGUAGES {
        for (narrow, wide) in widenings {
            let [old, new, any] = [narrow, wide, "any"].map(|kind| passing(language, kind, &json!({})));
            let expected = format!("give: the result changed from {narrow} to {wide}, which old callers cannot read");
            assert_eq!(changes(&old, &new), [expected]);
            let expected = format!(r#"take: the parameter "x" changed from {wide} to {narrow}, which accepts less"#);
            assert_eq!(
                changes(&new, &old)
                    .into_iter()
                    .filter(|one| !one.ends_with("required"))
                    .collect::<Vec<_>>(),
                [expected]
            );
            for (old, new) in [(&any, &new), (&old, &any), (&new, &new)] {
                assert_eq!(changes(old, new), [""; 0]);
            }
        }
    }
}

#[test]
fn an_upload_takes_bytes_but_nothing_else_takes_an_upload() {
    for (old, new, count) in [
        ("bytes", "stream", 0),
        ("stream", "stream?", 0),
        ("stream", "bytes", 1),
        ("stream", "text|bytes", 1),
        ("bytes?", "stream", 2),
    ] {
        let types = |kind| json!({"language": "c", "methods": [method("f", &format!("a:{kind}"))]});
        assert_eq!(changes(&types(old), &types(new)).len(), count, "{old} to {new}");
    }
}

#[test]
fn a_recursive_record_is_compared_once_in_each_direction() {
    let tree = |name: &str, more: &[Value]| {
        let mut fields = vec![json!({"name": "children", "type": format!("{name}[]")})];
        fields.extend_from_slice(more);
        passing("c", name, &json!({"records": [{"name": name, "fields": fields}]}))
    };
    let (plain, required) = (
        tree("Tree", &[]),
        tree("Tree", &[json!({"name": "size", "type": "int"})]),
    );
    let defaulted = tree("Node", &[json!({"name": "size", "type": "int", "default": 0})]);
    assert_eq!(changes(&plain, &defaulted), [""; 0]);
    assert_eq!(
        changes(&plain, &required),
        [r#"Tree: the new field "size" in an argument of take has no default"#]
    );
    assert_eq!(
        changes(&defaulted, &required),
        [r#"Node: the field "size" in an argument of take is now required"#]
    );
    assert_eq!(
        changes(&required, &plain),
        [
            r#"Tree: the field "size" in an argument of take is gone"#,
            r#"Tree: the field "size" in the result of give is gone"#
        ]
    );
}

#[test]
fn members_travel_by_name_and_flags_by_number() {
    let types = |is_flags: bool, members: &[(&str, i64)]| {
        let members: Vec<_> = members
            .iter()
            .map(|(name, value)| json!({"name": name, "value": value}))
            .collect();
        passing(
            "c",
            "E",
            &json!({"enums": [{"name": "E", "members": members, "flags": is_flags}]}),
        )
    };
    let old = [("A", 1), ("B", 2)];
    assert_eq!(
        changes(&types(false, &old), &types(false, &[("B", 1), ("A", 2), ("ALIAS", 2)])),
        [""; 0]
    );
    assert_eq!(
        changes(&types(true, &old), &types(true, &[("A", 1), ("B", 2), ("BOTH", 3)])),
        [""; 0]
    );
    assert_eq!(
        changes(&types(false, &old), &types(false, &[("A", 1), ("C", 2)])),
        [
            r#"E: the member "B" in an argument of take is gone"#,
            r#"E: the member "C" in the result of give is new"#
        ]
    );
    assert_eq!(
        changes(&types(true, &old), &types(true, &[("A", 1), ("B", 4)])),
        ["an argument of take", "the result of give"]
            .map(|place| format!(r#"E: the member "B" in {place} was renumbered from 2 to 4"#))
    );
}

#[test]
fn an_inherited_method_may_move_and_is_reported_once() {
    let types = |owner: &str, name: &str, bases: &[&str]| {
        let classes = json!([{"name": "Leaf", "bases": bases}, {"name": "Node"}]);
        let take = json!({"name": "take", "parameters": [{"name": "x", "type": "Node"}]});
        json!({"language": "c", "methods": [take, {"name": name, "class": owner}], "classes": classes})
    };
    let (derived, base) = (types("Leaf", "f", &["Node"]), types("Node", "f", &["Node"]));
    assert_eq!(changes(&derived, &base), [""; 0]);
    assert_eq!(changes(&base, &derived), ["Node.f: the method is gone"]);
    assert_eq!(
        changes(&base, &types("Node", "g", &["Node"])),
        ["Node.f: the method is gone"]
    );
    assert_eq!(
        changes(&derived, &types("Leaf", "f", &[])),
        ["Leaf: the type no longer derives from Node, which take takes"]
    );
    assert_eq!(
        changes(&derived, &json!({"language": "c", "methods": []})),
        [
            "take: the method is gone",
            "Node: the type of handle is gone",
            "Leaf: the type of handle is gone"
        ]
    );
}

#[test]
fn the_output_is_limited_and_safe_for_a_terminal() {
    let name = |index| json!({"name": format!("\u{1b}[2J\n\u{202e}{index}{}", "x".repeat(500))});
    let old = json!({"language": "c", "methods": (0..2 * MAX_CHANGES).map(name).collect::<Vec<_>>()});
    let found = changes(&old, &json!({"language": "c", "methods": []}));
    assert_eq!(found.len(), MAX_CHANGES + 1);
    assert!(
        found[0].starts_with(r"\u{1b}[2J\n\u{202e}0xx") && found[0].ends_with("xx…: the method is gone"),
        "{}",
        found[0]
    );
    assert!(found[0].len() < 150);
    assert_eq!(
        found[MAX_CHANGES],
        "(interface): only the first 1000 changes are listed"
    );
}

#[test]
fn an_endless_comparison_ends_and_does_not_pass() {
    let fields = json!([{"name": "a", "type": "R"}, {"name": "b", "type": "R"}]);
    let records = json!({"records": [{"name": "R", "fields": fields}]});
    let mut old = passing("c", "R", &records);
    let mut new = passing("c", &format!("{}any{}", "map<".repeat(90), ">".repeat(90)), &records);
    old["methods"][1]["result"] = "any".into();
    new["methods"][1]["result"] = "any".into();
    assert_eq!(
        changes(&old, &new),
        ["(interface): the types are too complex to compare completely"]
    );
}

#[test]
fn ranges_count_only_if_both_lists_have_them() {
    let types = |is_exact: bool, kind: &str, accepts: Option<&str>| {
        let parameters = json!([{"name": "x", "type": kind, "accepts": accepts}]);
        json!({"language": "c", "exact": is_exact, "methods": [{"name": "f", "parameters": parameters}]})
    };
    let unsigned = types(true, "int64", Some("0..4294967295"));
    assert_eq!(
        changes(&types(true, "int", None), &unsigned),
        [r#"f: the parameter "x" changed from int to 0..4294967295, which accepts less"#]
    );
    assert_eq!(changes(&types(false, "int64", None), &unsigned), [""; 0]);
    assert_eq!(changes(&unsigned, &types(true, "double", None)), [""; 0]);
}

#[test]
fn a_method_may_gain_a_result_but_not_change_how_it_delivers_one() {
    let types = |result: &str| {
        let method = json!({"name": "f", "result": result.trim_end_matches('+'), "pieces": result.ends_with('+')});
        json!({"language": "c", "methods": [method]})
    };
    let fine = [
        ("void", "int"),
        ("int?", "void"),
        ("any", "void+"),
        ("int+", "any"),
        ("generator<int64>", "generator<int>"),
    ];
    let breaking = [
        ("void", "bytes"),
        ("void", "generator<int>"),
        ("int", "void"),
        ("int", "int+"),
        ("int+", "int"),
        ("int[]", "generator<int>"),
        ("generator<int>", "generator<int?>"),
    ];
    for (pairs, count) in [(&fine[..], 0), (&breaking[..], 1)] {
        for (old, new) in pairs {
            assert_eq!(changes(&types(old), &types(new)).len(), count, "{old} to {new}");
        }
    }
}

#[test]
fn a_result_must_keep_its_form_on_the_wire() {
    let give = |language: &str, result: &str, mut types: Value| {
        types["language"] = language.into();
        types["methods"] = json!([{"name": "give", "result": result}]);
        types
    };
    let plain = |language, result| give(language, result, json!({}));
    let record = |class| {
        give(
            "python",
            "R",
            json!({"records": [{"name": "R", "marker": "dataclass", "class": class}]}),
        )
    };
    let numbered = |language, class: &str, is_flags: bool, numbers: &[i64]| {
        let member = |(name, value)| json!({"name": name, "value": value});
        let members: Vec<_> = ["A", "B", "ALL", "C"].iter().zip(numbers).map(member).collect();
        let listed = json!({"name": "E", "class": class, "flags": is_flags, "members": members});
        give(language, "E", json!({"enums": [listed]}))
    };
    let (download, bits) = (plain("python", "generator<bytes>"), [1, 2, 3]);
    let flags = numbered("python", "a:E", true, &bits);
    for (old, new, count) in [
        (&download, &download, 0),
        (&download, &plain("c", "generator<bytes>"), 1),
        (&plain("python", "datetime"), &plain("python", "datetime"), 0),
        (&plain("c", "text"), &plain("c", "text|bytes"), 0),
        (&record("a:R"), &record("b:R"), 1),
        (&flags, &numbered("python", "b:E", true, &bits), 1),
        (&flags, &numbered("python", "a:E", false, &bits), 1),
        // `C` is new, but `ALL` does not count as renumbered.
        (&flags, &numbered("python", "a:E", true, &[1, 2, 7, 4]), 1),
    ] {
        assert_eq!(changes(old, new).len(), count, "{old} to {new}");
    }
}

#[test]
fn a_result_may_become_a_subclass_unless_that_overrides_a_method_badly() {
    let types = |result: &str| {
        let own = json!({"name": "f", "class": "Leaf", "parameters": [{"name": "x"}]});
        let methods = json!([{"name": "give", "result": result}, {"name": "f", "class": "Node"}, own]);
        json!({"language": "python", "methods": methods, "classes": [{"name": "Leaf", "bases": ["Node"]}]})
    };
    assert_eq!(
        changes(&types("Node"), &types("Leaf")),
        [r#"Leaf.f: the new parameter "x" has no default"#]
    );
}

#[test]
fn a_result_must_still_go_back_as_an_argument() {
    let (x, y) = (json!({"name": "x", "type": "int"}), json!({"name": "y", "type": "int"}));
    let records = json!({"records": [{"name": "Point", "fields": [x]}, {"name": "Found", "fields": [x, y]}]});
    let old = passing("c", "Point", &records);
    let mut new = old.clone();
    new["methods"][1]["result"] = "Found".into();
    assert_eq!(
        changes(&old, &new),
        [r#"Point: a result cannot be passed back, because Point lacks its new field "y""#]
    );
}

#[test]
fn new_methods_and_types_are_fine_and_so_are_other_defaults_and_doc_strings() {
    let method = |doc, default| json!({"name": "f", "doc": doc, "parameters": [{"name": "a", "default": default}]});
    let old = json!({"language": "c", "methods": [method("Old.", 1)]});
    let new = json!({"language": "c", "methods": [method("New.", 2), {"name": "g"}], "classes": [{"name": "Page"}]});
    assert_eq!(changes(&old, &new), [""; 0]);
}

#[test]
fn a_changed_type_breaks_only_the_direction_in_which_a_value_no_longer_fits() {
    let fields = json!([{"name": "x", "type": "int"}]);
    let declarations = json!({
        "classes": [{"name": "Node"}, {"name": "Leaf", "bases": ["Node"]}],
        "records": [
            {"name": "Plain", "fields": fields},
            {"name": "Data", "fields": fields, "marker": "dataclass", "class": "a:Data"},
        ],
    });
    for (old, new, expected) in [
        ("c 0..9", "c 0..5", "take"),
        ("c int", "c float", "take give"),
        ("c int64", "c double", "take give"),
        ("python int64", "python double", "give"),
        ("c uint8[]", "c int[]", "take give"),
        ("c int[]", "c int?[]", "take give"),
        ("c tuple<int, int>", "c tuple<int>", "take give"),
        ("python dict<int, text>", "python dict<text, text>", "take give"),
        ("c Node", "c Leaf", "take"),
        ("c Leaf", "c Node", "give"),
        // A `TypedDict` gains a `NotRequired` key.
        ("python Plain", "python map<any>", ""),
        ("python Data", "python map<any>", "take give"),
        ("python datetime", "c datetime", "take"),
        ("c timedelta", "python timedelta", "take"),
    ] {
        let [before, after] = [old, new].map(|side| {
            let (language, kind) = side.split_once(' ').unwrap();
            passing(language, kind, &declarations)
        });
        let found = changes(&before, &after);
        let subjects: Vec<_> = found.iter().filter_map(|one| one.split(':').next()).collect();
        assert_eq!(subjects.join(" "), expected, "{old} to {new}: {found:?}");
    }
}

#[test]
fn a_field_is_compared_as_its_receiver_reads_it() {
    let field = |name, kind| json!({"name": name, "type": kind});
    let first = field("page_sizes", "int[]");
    let table = [
        (
            "c",
            json!([field("pageSizes", "int[]")]),
            r#""page_sizes" in the result of give is gone"#,
        ),
        (
            "c",
            json!([field("page_sizes", "int64[]")]),
            "in the result of give changed from int[] to int64[]",
        ),
        (
            "c",
            json!([field("page_sizes", "int[n]"), field("n", "int?")]),
            r#"the length of "page_sizes" must now match "n""#,
        ),
        (
            "c",
            json!([first, {"name": "title", "type": "text?", "accepts": "text"}]),
            r#""title" in an argument of take has no default"#,
        ),
        (
            "python",
            json!([first, field("title", "text?")]),
            "is required, like every field of a dataclass",
        ),
    ];
    for (language, fields, expected) in table {
        let marker = if language == "python" { "dataclass" } else { "" };
        let [old, new] = [json!([first]), fields].map(|fields| {
            let record = json!({"name": "R", "fields": fields, "marker": marker, "class": "a:R"});
            passing(language, "R", &json!({"records": [record]}))
        });
        let found = changes(&old, &new);
        assert!(matches!(&found[..], [one] if one.contains(expected)), "{found:?}");
    }
}

#[test]
fn c_may_rename_its_flags_but_not_add_bits_to_a_single_one() {
    let types = |name: &str, number: i64| {
        let listed = json!({"name": name, "members": [{"name": "A", "value": number}], "flags": true});
        passing("c", name, &json!({"enums": [listed]}))
    };
    assert_eq!(changes(&types("E", 1), &types("F", 1)), [""; 0]);
    assert_eq!(changes(&types("E", 1), &types("E", 3)).len(), 2);
}

#[test]
fn a_result_may_not_have_a_class_that_old_callers_know_as_unrelated() {
    let types = |bases: &[&str]| {
        let classes = json!([{"name": "Node"}, {"name": "Leaf", "bases": bases}]);
        passing("c", "Node", &json!({"classes": classes}))
    };
    assert_eq!(
        changes(&types(&[]), &types(&["Node"])),
        ["give: the result can be a Leaf, which did not derive from Node"]
    );
}
