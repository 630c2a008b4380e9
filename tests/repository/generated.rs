//! Tests that completions, man pages and docs/troubleshoot.md fit the program. `ZHIT_GENERATE=1 cargo test --test repository`
//! writes completions and man pages.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::texts;

/// If this variable is set, the test writes the files instead of comparing them.
const WRITE: &str = "ZHIT_GENERATE";

#[test]
fn completions_and_man_pages_are_current() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = texts::files();
    if std::env::var_os(WRITE).is_some() {
        for (path, text) in &files {
            fs::write(root.join(path), text).expect("cannot write a generated file");
        }
    }
    let is_stale = |(path, text): &(String, Vec<u8>)| fs::read(root.join(path)).ok().as_ref() != Some(text);
    let stale: Vec<_> = files
        .iter()
        .filter(|file| is_stale(file))
        .map(|(path, _)| path)
        .collect();
    assert!(
        stale.is_empty(),
        "these files are out of date: {stale:?}; to write them, run {WRITE}=1 cargo test --test repository"
    );
}

#[test]
fn every_generated_file_belongs_to_a_command() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let generated: BTreeSet<String> = texts::files().into_iter().map(|(path, _)| path).collect();
    for folder in ["completions", "man"] {
        for entry in fs::read_dir(root.join(folder)).expect(folder) {
            let path = format!("{folder}/{}", entry.expect(folder).file_name().to_string_lossy());
            // Section 5 (file formats) and the sources are written by hand.
            assert!(
                path.ends_with(".5") || path.ends_with("/source") || generated.contains(&path),
                "no command generates {path}: remove it"
            );
        }
    }
}

#[test]
fn docs_list_all_exit_codes() {
    let page = include_str!("../../docs/troubleshoot.md").replace('`', "");
    for (code, meaning) in zhit_core::Exit::TABLE {
        let row = format!("| {code} | {meaning} |");
        assert!(page.contains(&row), "docs/troubleshoot.md lacks the row {row}");
    }
}
