//! Some code recognises a message by its words. These tests notice if such a message is reworded.

use std::fs;
use std::path::Path;

/// A sandbox's hint is left out of a failure that contains one of these, because it already says what to do.
const ADVICE: [&str; 2] = [" it in setup", " them in setup"];

/// The files that look for [`ADVICE`].
const READERS: [&str; 2] = ["src/sandbox.rs", "python/zhit/_launch/membership.py"];

const CHECKS: &str = "src/worker/server/supervisor/template/checks.rs";

/// Each message about an unsuitable template or copy: its file, and how it begins.
const MESSAGES: [(&str, &str); 9] = [
    (
        "src/worker/server/supervisor/template/loaded.rs",
        "the template has threads that its copies",
    ),
    (CHECKS, "the template has more than"),
    (CHECKS, "the template has left"),
    (CHECKS, "the template has started the process"),
    (CHECKS, "the template has writable shared memory"),
    ("libraries/c/source/descriptors.h", "cannot reopen the rotated log"),
    (
        "libraries/c/source/template.h",
        "shared memory outside the copy's sandbox",
    ),
    (
        "libraries/python/source/descriptors.py",
        "cannot reopen the rotated log",
    ),
    (
        "libraries/python/source/descriptors.py",
        "a fork hook or a thread created",
    ),
];

fn read(file: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).expect(file)
}

#[test]
fn each_complaint_about_a_template_advises_a_change_in_setup() {
    for (file, start) in MESSAGES {
        let text = read(file);
        let line = text.lines().find(|line| line.contains(start));
        let line = line.unwrap_or_else(|| panic!("{file} no longer has the message \"{start}\"; update this test"));
        assert!(
            ADVICE.iter().any(|words| line.contains(words)),
            "{READERS:?} would no longer recognise this message in {file}: {line}"
        );
    }
}

#[test]
fn the_worker_and_the_python_package_look_for_the_same_words() {
    for file in READERS {
        for words in ADVICE {
            assert!(read(file).contains(&format!("{words:?}")), "{file} lacks {words:?}");
        }
    }
}
