//! Checks that the compatibility code in [`FOLDERS`] serves the previous release, and no earlier one.
//!
//! Once a new release is recorded in `tests/commit-of-previous-release`, the failure lists the code that can go.

use crate::links::{root, texts};

const MARK: &str = "Needed by";
const FOLDERS: [&str; 4] = ["src", "core", "python", "libraries"];

/// The characters that open or continue a comment or a docstring, in any language of these folders.
const COMMENT_MARKS: [char; 5] = ['/', '!', '*', '#', '"'];

fn previous_release() -> &'static str {
    let mut lines = include_str!("../commit-of-previous-release").lines();
    let entry = lines
        .find(|line| !line.starts_with('#'))
        .expect("a line with the release");
    entry.split_once(' ').expect("a release and its commit").0
}

/// The numbers of the lines with a [`MARK`] that does not go on with `: RELEASE, which`. Comments may wrap anywhere.
fn lines_to_correct(text: &str, release: &str) -> Vec<usize> {
    let mut words = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let of_line = line
            .split_whitespace()
            .map(|word| word.trim_start_matches(COMMENT_MARKS))
            .filter(|word| !word.is_empty());
        words.extend(of_line.map(|word| (index + 1, word)));
    }
    let expected = format!("{MARK}: {release}, which");
    let length = expected.split(' ').count();
    let is_wrong = |at: &usize| {
        let phrase: Vec<&str> = words[*at..].iter().take(length).map(|(_, word)| *word).collect();
        let phrase = phrase.join(" ");
        phrase.starts_with(MARK) && phrase != expected
    };
    let candidates = (0..words.len()).filter(|at| MARK.starts_with(words[*at].1));
    candidates.filter(is_wrong).map(|at| words[at].0).collect()
}

#[test]
fn compatibility_code_names_the_previous_release() {
    let release = previous_release();
    let mut wrong = Vec::new();
    for (path, text) in FOLDERS.iter().flat_map(|folder| texts(&root().join(folder))) {
        let lines = lines_to_correct(&text, release);
        wrong.extend(lines.iter().map(|line| format!("{}:{line}", path.display())));
    }
    assert!(
        wrong.is_empty(),
        "these comments do not read \"{MARK}: {release}, which …\"; delete the code, or give its lasting reason instead: {wrong:#?}"
    );
}

#[test]
fn a_comment_that_names_another_release_or_none_is_found() {
    let text = "/// Always set. Needed by:\n/// 1.2.0, which reads it.\n\
                // Needed by: 1.1.0, which reads it.\n\
                // Needed by: scripts.\n\
                //! Sent twice. Needed\n//! by: 1.2.0 and earlier.\n\
                // Needed by";
    assert_eq!(lines_to_correct(text, "1.2.0"), [3, 4, 5, 7]);
}

#[test]
fn comments_are_read_in_every_language() {
    for comment in [
        "# Needed\n# by: RELEASE, which reads it.",
        "/* Needed by:\n   RELEASE, which reads it. */",
        "/** Needed by: RELEASE,\n * which reads it. */",
        "\"\"\"Needed by: RELEASE, which reads it.\"\"\"",
    ] {
        assert!(lines_to_correct(comment, "RELEASE").is_empty(), "{comment}");
        assert_eq!(lines_to_correct(comment, "1.2.0"), [1], "{comment}");
    }
}
