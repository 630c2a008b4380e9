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
fn text_that_names_a_file_stays_text_with_a_warning() {
    let warning = |word: &str| Arguments::file_warning(word.as_ref(), |path| path != Path::new("missing"));
    assert_eq!(request(&["to=@a.txt"]), "{\"kwargs\":{\"to\":\"@a.txt\"}}\n");
    assert!(
        warning("to=@a.txt")
            .unwrap()
            .contains(r#"write to@a.txt for its bytes, to="$(cat a.txt)" for its text"#)
    );
    assert!(warning("=@it's").unwrap().contains(r"write @'it'\''s' for"));
    for word in ["to=@missing", "to:=@a.txt", "to@a=@b", "to=a=@b", "to=a.txt"] {
        assert_eq!(warning(word), None, "{word}");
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
