use super::*;

fn matches(glob: &str, name: &str) -> bool {
    Glob::parse_list(glob).unwrap().iter().any(|glob| glob.matches(name))
}

#[test]
fn only_some_patterns_can_match_a_worker() {
    let can_match = |worker: &str| Glob::new(&format!("db/{worker}")).unwrap().can_match_worker();
    for worker in [
        "*",
        "w*",
        "w1",
        "w10",
        "??",
        "*7",
        "*0",
        "w[0-1]",
        "w[01-03]*",
        "w1[0]",
        "?[2]",
        "*w*",
    ] {
        assert!(can_match(worker), "{worker}");
    }
    for worker in [
        "", "1", "w", "?", "default", "W1", "w0", "w01", "w[0]", "[1-3]", "w[1]2", "w1/2", "ww*",
    ] {
        assert!(!can_match(worker), "{worker}");
    }
}

#[test]
fn patterns_match_names() {
    for (glob, name) in [
        ("alpha", "alpha/w1"),
        ("alpha/*", "alpha/w12"),
        ("alpha/w?", "alpha/w3"),
        ("*/w1", "beta/w1"),
        ("a*a/*1", "alpha/w11"),
        ("*", "x/w1"),
        ("alpha/w[1-3,12]", "alpha/w12"),
        ("beta,alpha/w[1-3,12]", "alpha/w2"),
        ("h[1-9]", "h4/w1"),
    ] {
        assert!(matches(glob, name), "{glob} {name}");
    }
    for (glob, name) in [
        ("alpha", "alpha2/w1"),
        ("alpha/w?", "alpha/w33"),
        ("*/w1", "beta/w11"),
        ("a?/w1", "a//w1"),
        ("alpha/w[1-3,12]", "alpha/w4"),
        ("alpha/w[1-3]", "alpha/w12"),
        ("alpha/w[1-3]", "alpha/wx"),
    ] {
        assert!(!matches(glob, name), "{glob} {name}");
    }
    let long = format!("{}b/*", "*a".repeat(500));
    assert!(
        !matches(&long, &format!("{}/w1", "a".repeat(500))),
        "and this takes no seconds"
    );
    let host = |glob| Glob::new(glob).unwrap().single_host();
    assert_eq!(host("alpha/w*"), Some("alpha".to_owned()));
    assert_eq!(host("al*"), None);
    for bad in [
        "alpha/w[1",
        "alpha/w[]",
        "alpha/w[a-b]",
        "a/w[1-]",
        "w[1,,2]",
        "",
        " \n",
        "a,",
        "a, ,b",
        "a/w[1, 2]",
        "a/w[8-1]",
    ] {
        assert!(Glob::parse_list(bad).unwrap_err().contains("[1-8,12]"), "{bad}");
    }
}

#[test]
fn a_list_splits_at_commas_and_white_space_but_not_inside_a_range() {
    for list in [
        "a,b/w[1,3],@c",
        "a b/w[1,3]\t@c",
        "a\r\n\nb/w[1,3]\n@c\n",
        " a , b/w[1,3],\n@c",
    ] {
        assert_eq!(split_list(list), ["a", "b/w[1,3]", "@c"], "{list:?}");
    }
}

#[test]
fn a_worker_must_match_pool_name_and_tag() {
    let tagged = Tagged {
        hosts: ["alpha".to_owned()].into(),
        pools: ["cad".to_owned()].into(),
    };
    let targets = Targets {
        pool: None,
        globs: Glob::parse_list("*/w1").unwrap(),
        tags: vec![tagged],
        ..Targets::default()
    };
    assert!(targets.matches("alpha", WorkerId(1), "web"));
    assert!(targets.matches("beta", WorkerId(1), "cad"));
    assert!(!targets.matches("beta", WorkerId(1), "web"));
    assert!(!targets.matches("alpha", WorkerId(2), "cad"));
    let one_pool = Targets {
        pool: Some("cad".to_owned()),
        ..Targets::default()
    };
    assert!(one_pool.matches("x", WorkerId(9), "cad") && !one_pool.matches("x", WorkerId(9), "web"));
}

#[test]
fn only_a_host_that_is_excluded_as_a_whole_is_not_asked() {
    let targets = Targets {
        except: Glob::parse_list("a,b/*,c/w*,d/w[1-2]").unwrap(),
        except_tags: vec![Tagged {
            hosts: ["e".to_owned()].into(),
            pools: ["cad".to_owned()].into(),
        }],
        ..Targets::default()
    };
    let asked = ["a", "b", "c", "d", "e"].map(|host| targets.may_match_host(host));
    assert_eq!(asked, [false, false, false, true, false]);
    let asked = [(2, "web"), (3, "web"), (3, "cad")].map(|(number, pool)| targets.matches("d", WorkerId(number), pool));
    assert_eq!(asked, [false, true, false]);
}

#[test]
fn the_parts_of_a_range_keep_its_padding_and_match_the_same_names() {
    let parts = Glob::new("node[09-10,7]/w[1]").unwrap().split(10);
    let texts: Vec<&str> = parts.iter().map(Glob::text).collect();
    assert_eq!(texts, ["node09/w1", "node10/w1", "node7/w1"]);
    assert!(parts[0].matches("node9/w1") && parts[2].matches("node007/w1"));
    let large = Glob::new("node[1-4]/w[1-3]").unwrap();
    assert_eq!(large.split(11), std::slice::from_ref(&large));
    assert_eq!(large.split(12).len(), 12);
}

#[test]
fn only_a_padded_range_notices_another_width() {
    for (glob, name, expected) in [
        ("web[001-002]", "web1", true),
        ("web[01-02]", "web001/w1", true),
        ("web/w[01-02]", "web/w1", true),
        ("web[001-002]", "web002", false),
        ("web[001-002]", "web3", false),
        ("web[01-100]", "web100", false),
        ("web[01,1]", "web1", false),
        ("web[0-2]", "web01", false),
    ] {
        assert_eq!(
            Glob::new(glob).unwrap().matches_other_width(name),
            expected,
            "{glob} {name}"
        );
    }
}
