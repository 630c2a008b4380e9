//! Compares the output that a session shows with what its commands printed.
//!
//! The document must show every line of stdout, in order. It may also show lines of stderr, in their order, but need
//! not, because logs and progress notes depend on timing. Lines are compared word by word, ignoring blank lines and the
//! width of columns. Only the following may differ:
//!
//! | in the document | matches |
//! |---|---|
//! | a word with a decimal fraction or four digits in a row, such as a time or a pid | the same word with other numbers |
//! | a Hit's id | any other id |
//! | an absolute path | a file whose name matches by these rules, in any directory |
//! | adjacent replies to a broadcast, such as `alpha/w1: done` | the same lines in any order |
//! | `…` | any words or, on a line of its own, any lines |

use harness::Test;
use zhit_core::protocol::HitId;

use crate::test;

const OMISSION: &str = "…";

/// Shorter integers are counts, results and exit codes, which must match exactly.
const VARYING_DIGITS_MIN: usize = 4;

type Line<'a> = Vec<&'a str>;

pub(super) fn trials() -> Vec<Test> {
    vec![
        test(&[], pids_times_and_the_order_of_replies_may_vary).default_tier(),
        test(&[], other_differences_are_rejected).default_tier(),
        test(&[], stderr_may_have_more_lines_than_are_shown).default_tier(),
    ]
}

pub(super) fn matches(shown: &str, stdout: &str, stderr: &str) -> bool {
    lines_match(&lines(shown), &lines(stdout), &lines(stderr))
}

/// Splits a text into lines of words, drops the blank ones, and sorts the replies to each broadcast.
fn lines(text: &str) -> Vec<Line<'_>> {
    let mut lines: Vec<Line<'_>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
    lines.retain(|line| !line.is_empty());
    let is_reply = |line: &[&str]| line[0].contains("/w") && line[0].ends_with(':');
    for replies in lines.chunk_by_mut(|first, second| is_reply(first) && is_reply(second)) {
        replies.sort_by_key(|line| line[0]);
    }
    lines
}

fn lines_match(shown: &[Line<'_>], stdout: &[Line<'_>], stderr: &[Line<'_>]) -> bool {
    let Some((line, rest)) = shown.split_first() else {
        return stdout.is_empty();
    };
    if *line == [OMISSION] {
        return (0..=stdout.len()).any(|skipped| lines_match(rest, &stdout[skipped..], stderr));
    }
    if stdout.first().is_some_and(|printed| words_match(line, printed)) {
        return lines_match(rest, &stdout[1..], stderr);
    }
    let found = stderr.iter().position(|printed| words_match(line, printed));
    found.is_some_and(|index| lines_match(rest, stdout, &stderr[index + 1..]))
}

fn words_match(shown: &[&str], printed: &[&str]) -> bool {
    let Some((&word, rest)) = shown.split_first() else {
        return printed.is_empty();
    };
    if word == OMISSION {
        return (0..=printed.len()).any(|skipped| words_match(rest, &printed[skipped..]));
    }
    if word.starts_with('/') {
        // A directory's name may contain spaces, so the path can span several words.
        let end = printed
            .iter()
            .position(|part| is_equivalent(file_name(word), file_name(part)));
        return end.is_some_and(|end| printed[0].starts_with('/') && words_match(rest, &printed[end + 1..]));
    }
    printed.first().is_some_and(|first| is_equivalent(word, first)) && words_match(rest, &printed[1..])
}

fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

fn is_equivalent(shown: &str, printed: &str) -> bool {
    if HitId::parse(shown).is_some() {
        HitId::parse(printed).is_some()
    } else if has_varying_number(shown) {
        mask_numbers(shown) == mask_numbers(printed)
    } else {
        shown == printed
    }
}

fn has_varying_number(word: &str) -> bool {
    let shape = word.replace(|character: char| character.is_ascii_digit(), "0");
    shape.contains("0.0") || shape.contains(&"0".repeat(VARYING_DIGITS_MIN))
}

/// Replaces each number with a zero, so that both `0.25s` and `12s` become `0s`.
fn mask_numbers(word: &str) -> String {
    let mut masked = String::new();
    for character in word.chars() {
        let is_in_number = masked.ends_with('0');
        match character {
            '0'..='9' | '.' if is_in_number => {}
            '0'..='9' => masked.push('0'),
            _ => masked.push(character),
        }
    }
    masked
}

fn pids_times_and_the_order_of_replies_may_vary() {
    for (shown, printed) in [
        ("alpha/18428  up 0.3s\n\nrtt 0.490 ms", "alpha/7 up    12s\nrtt 130 ms"),
        ("a4b06fd141eed64f done", "0123456789012345 done"),
        ("layout /home/a.yaml, ok", "layout /tmp/my files/a.yaml, ok"),
        ("see /var/w1-1613.txt", "see /tmp/w1-77.txt"),
        ("a/w1: x\nb/w1: y\ntotal", "b/w1: y\na/w1: x\ntotal"),
        ("a\n…\nd … g", "a\nb\nc\nd e f g"),
    ] {
        assert!(matches(shown, printed, ""), "{shown:?} must match {printed:?}");
    }
}

fn other_differences_are_rejected() {
    for (shown, printed) in [
        ("exit code 124", "exit code 125"),
        ("42", "4200"),
        ("20\n42", "42\n20"),
        ("20\n42", "20"),
        ("20", "20\n20"),
        ("", "20"),
        ("3 ok", "3 ok + 1 hung"),
        ("pid 18428", "pid -"),
        ("alpha/18428", "beta/18428"),
        ("0.3s", "0.3ms"),
        ("a4b06fd141eed64f done", "not done"),
        ("/home/a.yaml", "/home/b.yaml"),
        ("/home/a.yaml", "no /home/a.yaml"),
        ("a/w1: x\na/w2: x", "a/w1: x\na/w1: x"),
        ("a/w1: x\na/w1: y", "a/w1: y\na/w1: x"),
        ("a/w1: x\ntotal", "total\na/w1: x"),
        ("a\n…\nc", "a\nb"),
        ("a … c", "a b\nc"),
    ] {
        assert!(!matches(shown, printed, ""), "{shown:?} must not match {printed:?}");
    }
}

fn stderr_may_have_more_lines_than_are_shown() {
    let shown = "step\nreply\ntotal";
    assert!(matches(shown, "reply", "log\nstep\nlog\ntotal\nlog"));
    assert!(!matches(shown, "reply", "step"));
    assert!(!matches(shown, "reply", "total\nstep"));
}
