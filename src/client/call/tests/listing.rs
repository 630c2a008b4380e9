//! `--methods`.

use serde_json::json;

use super::{Call, Format, talk};

#[test]
fn only_the_text_shows_the_types_of_python_methods() {
    let lines = [
        (
            "f(a, /, b=..., *rest, c, **more)",
            "f(text a, /, int64? b=..., *rest, c, **more) -> map<text>",
        ),
        ("plain(a)", "plain(a)"),
        ("native(...)", "native(...)"),
        ("A.get()", "A.get() -> bool"),
        ("B.get()", "B.get() -> bool"),
        ("C.get()", "C.get() -> text"),
        // D has two candidates, and the second A is another class with the same name.
        ("D.get()", "D.get()"),
        ("A.get()", "A.get()"),
    ];
    let parameters =
        json!([{"name": "a", "type": "text"}, {"name": "b", "type": "int64?"}, {"name": "c", "type": "any"}]);
    let methods = json!([
        {"name": "f", "parameters": parameters, "result": "map<text>"},
        {"name": "plain", "parameters": [{"name": "a", "type": "any"}], "result": "generator<any>"},
        {"name": "native", "parameters": [], "more": true},
        {"class": "A", "name": "get", "parameters": [], "result": "bool"},
        {"class": "C", "name": "get", "parameters": [], "result": "text"},
    ]);
    let classes =
        json!([{"name": "B", "bases": ["A"]}, {"name": "C", "bases": ["A"]}, {"name": "D", "bases": ["B", "C"]}]);
    let bare = lines.map(|(bare, _)| bare);
    let list = |language: &str, format: Format| {
        let reply = json!({"value": bare, "types": {"language": language, "methods": methods, "classes": classes}});
        talk(Call::default(), format, &[format!("{reply}\n")]).unwrap()
    };
    let text = list("python", Format::Text);
    assert_eq!(text.requests, [r#"{"do":"list","accept":["types"]}"#]);
    assert_eq!(text.stdout.lines().collect::<Vec<_>>(), lines.map(|(_, typed)| typed));
    assert_eq!(list("c", Format::Text).stdout.lines().collect::<Vec<_>>(), bare);
    let json = list("python", Format::Json);
    assert_eq!(json.requests, [r#"{"do":"list"}"#]);
    assert_eq!(json.stdout, format!("{}\n", json!({"value": bare})));
}
