//! The scanner finds the same reply however the output is split.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::*;
use crate::layout::Marks;
use crate::worker::handler::framing::Decoded;
use crate::worker::handler::scanner::Scanner;

/// This mark overlaps with itself, which is the hardest case.
const MARK: &str = "121212121212121";
const RANDOM: u64 = 21_212_121_212_121;

/// `--request-end`, `--reply-end`, what the program prints (`@` is the mark), its status, and near misses.
const DIALECTS: [(&str, &str, &str, i64, &[&str]); 8] = [
    (
        ";\n.print {mark}",
        "{mark}",
        "@\n",
        0,
        &[".print @\n", "> .print @\r\n", "@ \n", "@\r."],
    ),
    ("{mark}", "{mark}", "@\r\n", 0, &["@.\n"]),
    (
        "echo {mark} $?",
        "{mark} {status}",
        "@ 127\n",
        127,
        &["echo @ $?\n", "@ \n", "@ 1x\n", "@ 123456789012\n"],
    ),
    (
        "end {mark}",
        "rc={status}{mark}",
        "rc=-12@\n",
        -12,
        &["rc=1\n", "rc=", "end @\n"],
    ),
    (
        "-execute{mark}",
        "{ready{mark}}",
        "{ready@}\n",
        0,
        &["{ready}\n", "{ready@", "{"],
    ),
    ("puts EOS", "EOS", "EOS\n", 0, &["puts EOS\n", "EOS.\n", "EO\n"]),
    ("status", "{status} ok", "3 ok\n", 3, &["3 o\n", "x3 ok\n"]),
    ("flush", "", "\n", 0, &[" \n"]),
];

/// The reply, its status, and the output after it.
fn scan<'a>(marks: &Marks, pieces: impl IntoIterator<Item = &'a [u8]>) -> (Vec<u8>, Option<i64>, Vec<u8>) {
    let mut scanner = Scanner::ask(marks, RANDOM, &mut Vec::new());
    let (mut reply, mut status, mut rest) = (Vec::new(), None, Vec::new());
    for mut piece in pieces.into_iter().map(Bytes::copy_from_slice) {
        while status.is_none()
            && let Some(part) = scanner.next(&mut piece)
        {
            match part {
                Decoded::Body(bytes) => reply.extend(bytes),
                Decoded::End(code) => status = Some(code),
            }
        }
        assert!(scanner.held.len() <= marks.reply_end.len() + MARK.len());
        rest.extend(piece);
    }
    (reply, status, rest)
}

#[test]
fn output_may_be_split_at_every_position() {
    for (request_end, reply_end, end, status, misses) in DIALECTS {
        let marks = Marks::new(Some(request_end.into()), Some(reply_end.into()))
            .unwrap()
            .unwrap();
        let words = [misses, &["row\n", "\0\u{ff}", "12", "\r."]].concat();
        for seed in 0..60_u8 {
            let pick = |index| words[xxh3_64_with_seed(&[index], seed.into()) as usize % words.len()];
            let mut reply = (0..seed % 7).map(pick).collect::<String>().replace('@', MARK);
            if !marks.has_mark() && !reply.is_empty() && !reply.ends_with('\n') {
                reply.push('\n');
            }
            let text = format!("{reply}{}surplus", end.replace('@', MARK));
            let (output, wanted) = (text.as_bytes(), (reply.into_bytes(), Some(status), b"surplus".to_vec()));
            for at in 1..=output.len() {
                assert_eq!(scan(&marks, [&output[..at], &output[at..]]), wanted, "{text:?} at {at}");
                assert_eq!(scan(&marks, output.chunks(at)), wanted, "{text:?} by {at}");
            }
        }
    }
}

#[test]
fn an_unfinished_line_is_passed_on_at_once() {
    let marks = Marks::new(Some("echo {mark}".into()), None).unwrap().unwrap();
    assert_eq!(scan(&marks, [&b"12 done, 121"[..]]).0, b"12 done, ");
}
