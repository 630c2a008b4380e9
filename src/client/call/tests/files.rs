//! Arguments that name files.

use std::path::Path;

use super::{Arguments, arguments, request};

#[test]
fn json_from_a_file_is_encoded_like_any_other() {
    let json = r#"{"$": [9007199254740993]}"#;
    assert_eq!(
        request(&[&format!("a:=@\u{feff}{json}\n")]),
        request(&[&format!("a:={json}")])
    );
    let error = arguments(&[":=@[\n tea]"]).unwrap_err();
    assert!(
        error.ends_with("invalid JSON: expected ident at line 2 column 3"),
        "{error}"
    );
    assert!(arguments(&["a@-", "b:=@-"]).unwrap_err().contains("only one"));
    assert!(
        arguments(&[&format!(":=@{}", "9".repeat(200_000))])
            .unwrap_err()
            .contains("digits")
    );
}

#[test]
fn text_that_names_an_existing_file_is_refused() {
    let check = |word: &str| Arguments::check_text(word.as_ref(), |path| path != Path::new("missing"));
    assert_eq!(request(&["to=@missing"]), "{\"kwargs\":{\"to\":\"@missing\"}}\n");
    let why = check("to=@a.txt").unwrap_err();
    assert!(
        why.contains(r#"write to@a.txt for its bytes, to="$(cat a.txt)" for its text"#),
        "{why}"
    );
    assert!(why.contains(r#"or to:='"@a.txt"' to pass"#), "{why}");
    assert!(check("=@it's").unwrap_err().contains(r"write @'it'\''s' for"));
    for word in [
        "to=@missing",
        "to:=@a.txt",
        "to@a=@b",
        "to=a=@b",
        "to=a.txt",
        r#"to:="@a.txt""#,
    ] {
        assert_eq!(check(word), Ok(()), "{word}");
    }
}

#[test]
fn an_error_shows_the_whole_name_of_a_file_but_only_the_start_of_a_value() {
    let path = format!("{}order.json", "folder/".repeat(20));
    let error = arguments(&[&format!("a:=@{path}")]).unwrap_err();
    assert!(
        error.starts_with(&format!("cannot use the argument \"a:=@{path}\": ")),
        "{error}"
    );
    let error = arguments(&[&format!("a:=ann@{path}")]).unwrap_err();
    assert!(error.contains("…\": "), "{error}");
}
