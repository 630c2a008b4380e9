//! Checks that Rust comments are as narrow as the code. rustfmt does not wrap them.

use crate::links::{root, texts};

/// The same as `max_width` in `rustfmt.toml`.
const COLUMNS_MAX: usize = 120;

/// The rows of a table are exempt, because they cannot be wrapped.
fn is_too_wide(line: &str) -> bool {
    let Some(comment) = line.trim_start().strip_prefix("//") else {
        return false;
    };
    let is_table = comment.trim_start_matches(['/', '!', ' ']).starts_with('|');
    !is_table && line.chars().count() > COLUMNS_MAX
}

#[test]
fn no_comment_is_wider_than_the_code() {
    let mut too_wide = Vec::new();
    for (path, text) in texts(root()) {
        if path.extension().is_none_or(|extension| extension != "rs") {
            continue;
        }
        for (index, line) in text.lines().enumerate() {
            if is_too_wide(line) {
                too_wide.push(format!("{}:{}", path.display(), index + 1));
            }
        }
    }
    assert!(
        too_wide.is_empty(),
        "wrap these comments at {COLUMNS_MAX} columns: {too_wide:#?}"
    );
}

#[test]
fn only_tables_may_be_wider() {
    let wide = |start: &str| is_too_wide(&format!("{start:x<121}"));
    assert_eq!(
        ["    // ", "/// ", "//! | ", "let "].map(wide),
        [true, true, false, false]
    );
    assert!(!is_too_wide(&format!("{:é<120}", "// ")));
}
