use super::*;

fn on_terminal(pieces: &[&[u8]]) -> String {
    let mut escaper = Escaper::new(true);
    let mut out: Vec<u8> = pieces
        .iter()
        .flat_map(|piece| escaper.feed(piece).into_owned())
        .collect();
    out.extend(escaper.finish());
    String::from_utf8(out).expect("escaped text is UTF-8")
}

#[test]
fn files_and_pipes_get_all_bytes_unchanged() {
    let mut escaper = Escaper::new(false);
    let all: Vec<u8> = (0..=255).collect();
    assert_eq!(escaper.feed(&all).as_ref(), &all[..]);
    assert!(escaper.finish().is_empty());
}

#[test]
fn control_characters_are_escaped() {
    assert_eq!(
        on_terminal(&[b"\x1b]0;title\x07 a\tb\nc\r\x7f"]),
        "\\x1b]0;title\\x07 a\tb\nc\\r\\x7f"
    );
    assert_eq!(
        on_terminal(&["\u{9b}31m \u{202e}abc".as_bytes()]),
        "\\u{9b}31m \\u{202e}abc"
    );
    assert_eq!(on_terminal(&[b"\x9b31m\xff"]), "\\x9b31m\\xff");
}

#[test]
fn printable_text_does_not_change() {
    let text = "Grüße, 世界 🙂\n";
    assert_eq!(on_terminal(&[text.as_bytes()]), text);
    assert!(matches!(Escaper::new(true).feed(b"plain\n"), Cow::Borrowed(_)));
}

#[test]
fn a_character_can_arrive_in_pieces() {
    let text = "ä世🙂\u{9b}z".as_bytes();
    for cut in 0..=text.len() {
        let (a, b) = text.split_at(cut);
        assert_eq!(on_terminal(&[a, b]), "ä世🙂\\u{9b}z", "cut at {cut}");
    }
    let single: Vec<&[u8]> = text.chunks(1).collect();
    assert_eq!(on_terminal(&single), "ä世🙂\\u{9b}z");
}

#[test]
fn an_incomplete_character_is_escaped() {
    assert_eq!(on_terminal(&[b"a\xf0\x9f", b"\x99"]), "a\\xf0\\x9f\\x99");
    assert_eq!(on_terminal(&[b"a\xf0\x9f", b"x"]), "a\\xf0\\x9fx");
}

#[test]
fn newlines_are_escaped_in_texts_of_one_line() {
    assert_eq!(one_line("a\nb\tc\x1b"), "a\\nb\\tc\\x1b");
    assert!(matches!(one_line("w1"), Cow::Borrowed("w1")));
}
