//! Checks that users can quickly find the upgrade steps that apply to them in the changelog's newest section.

use std::fs;

use crate::links::root;

/// Every user reads the start of each step, so there must be few enough to skim.
const STEPS_MAX: usize = 30;

/// The table rows of the newest section, without the tables' headers.
fn steps(changelog: &str) -> Vec<&str> {
    let newest = changelog.split("\n## ").nth(1).expect("a section");
    let mut steps = Vec::new();
    for row in newest.lines().filter(|line| line.starts_with('|')) {
        if row.chars().all(|letter| "|-: ".contains(letter)) {
            steps.pop();
        } else {
            steps.push(row.trim_start_matches(['|', ' ']));
        }
    }
    steps
}

#[test]
fn the_upgrade_steps_are_few_and_begin_with_what_the_reader_uses() {
    let changelog = fs::read_to_string(root().join("CHANGELOG.md")).expect("the changelog");
    let steps = steps(&changelog);
    assert!(
        steps.len() <= STEPS_MAX,
        "the changelog's newest section has {} upgrade steps; merge them, or avoid a break, to get down to {STEPS_MAX}",
        steps.len()
    );
    let wrong: Vec<_> = steps.iter().filter(|step| !step.starts_with("If you ")).collect();
    assert!(wrong.is_empty(), "begin these steps with \"If you\": {wrong:#?}");
}

#[test]
fn steps_come_from_every_table_of_the_newest_section_only() {
    let changelog = "# Changelog\n\n## Unreleased\n\n| who |\n|---|\n| one |\n\n\
                     ### Errors\n\n| who |\n| :-- |\n| two |\n\n\
                     ## 1.2.3\n\n| who |\n|---|\n| older |\n";
    assert_eq!(steps(changelog), ["one |", "two |"]);
}
