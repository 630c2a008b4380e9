//! Checks that the completions, man pages and docs/failures.md match the program, and that generated files are
//! marked as such. `ZHIT_GENERATE=1 cargo test --test repository` regenerates the completions, man pages and
//! docs/reference/.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::texts::{self, WRITE};

/// A generated file must name its generator within this many lines.
const NOTICE_LINES_MAX: usize = 5;

/// The paths of the files that `libraries/join` writes.
fn joined() -> impl Iterator<Item = &'static str> {
    let lines = include_str!("../../libraries/join").lines();
    lines.filter_map(|line| line.strip_prefix("update ")?.split(' ').next())
}

/// Returns the paths that match a `.gitattributes` pattern, which must begin with `/` and may have one `*` in the file
/// name.
fn matching(pattern: &str) -> Vec<String> {
    let pattern = pattern.strip_prefix('/').expect("a pattern that begins with /");
    let Some((start, end)) = pattern.split_once('*') else {
        return vec![pattern.to_owned()];
    };
    let (folder, _) = start.rsplit_once('/').expect("a folder");
    fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder))
        .expect(folder)
        .map(|entry| format!("{folder}/{}", entry.expect(folder).file_name().to_string_lossy()))
        .filter(|path| path.starts_with(start) && path.ends_with(end))
        .collect()
}

#[test]
fn completions_and_man_pages_are_current() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut files = texts::files();
    files.push(texts::layout_page());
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
    for folder in ["completions", "man", "docs/reference"] {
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
fn generated_files_name_their_generator_in_their_first_lines() {
    let check = |path: &str, text: &[u8], generator: &str| {
        let text = String::from_utf8_lossy(text);
        let is_named = text.lines().take(NOTICE_LINES_MAX).any(|line| line.contains(generator));
        assert!(is_named, "the first lines of {path} do not name {generator}");
    };
    for (path, text) in texts::files() {
        check(&path, &text, WRITE);
    }
    for path in joined() {
        let text = fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect(path);
        check(path, &text, "libraries/join");
    }
}

#[test]
fn directives_for_zsh_and_man_are_on_the_first_line() {
    for (path, text) in texts::files() {
        let text = String::from_utf8(text).expect("text");
        for directive in ["#compdef ", r#"'\" "#] {
            let is_late = text.lines().skip(1).any(|line| line.starts_with(directive));
            assert!(!is_late, "{path} has {directive}below its first line");
        }
        assert_eq!(text.starts_with("#compdef zhit\n"), path.ends_with("/_zhit"), "{path}");
    }
}

#[test]
fn gitattributes_marks_exactly_the_generated_files() {
    let mut generated: BTreeSet<String> = texts::files().into_iter().map(|(path, _)| path).collect();
    generated.extend(joined().map(str::to_owned));
    let attributes = Path::new(env!("CARGO_MANIFEST_DIR")).join(".gitattributes");
    let marked: BTreeSet<String> = fs::read_to_string(attributes)
        .expect(".gitattributes")
        .lines()
        .filter_map(|line| line.strip_suffix(" linguist-generated"))
        .flat_map(matching)
        .collect();
    let wrong: Vec<_> = marked.symmetric_difference(&generated).collect();
    assert!(wrong.is_empty(), ".gitattributes is wrong about {wrong:?}");
}

#[test]
fn search_tools_skip_exactly_the_generated_libraries() {
    let lines = include_str!("../../.ignore").lines();
    let skipped: BTreeSet<&str> = lines.filter_map(|line| line.strip_prefix('/')).collect();
    assert_eq!(skipped, joined().collect());
}

#[test]
fn docs_list_all_exit_codes() {
    let page = include_str!("../../docs/failures.md").replace('`', "");
    for (code, meaning) in zhit_core::Exit::TABLE {
        let row = format!("| {code} | {meaning} |");
        assert!(page.contains(&row), "docs/failures.md lacks the row {row}");
    }
}
