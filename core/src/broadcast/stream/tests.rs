use super::*;
use crate::broadcast::testing::at;
use crate::protocol::limits::{STREAM_LINE_BYTES_MAX, STREAM_UNREAD_BYTES_MAX};
use crate::protocol::message::{Channel, Pull};

fn pair() -> (Sender, Receiver) {
    let sender = Sender::new(at(0), Pull::default(), Some(Limits::DEFAULT));
    (sender, Receiver::default())
}

/// Pulls everything at this time, and returns the whole lines of stdout and stderr.
fn read(millis: u64, sender: &mut Sender, receiver: &mut Receiver) -> [Vec<u8>; 2] {
    let mut read = [Vec::new(), Vec::new()];
    loop {
        let pull = Pull {
            room: share(1),
            ..receiver.pull()
        };
        let Some(part) = sender.on_pull(at(millis), pull) else {
            return read;
        };
        for (all, (_, lines)) in read.iter_mut().zip(receiver.on_part(part.header, &part.body).unwrap()) {
            all.extend(lines);
        }
    }
}

#[test]
fn a_part_splits_only_a_line_that_is_longer_than_its_room() {
    for (room, expected) in [(2, "on"), (6, "one\n"), (7, "one\ntwo")] {
        let (mut sender, receiver) = pair();
        sender.write(Channel::Body, b"one\ntwo");
        let pull = Pull {
            room,
            ..receiver.pull()
        };
        assert_eq!(sender.on_pull(at(0), pull).unwrap().body, expected);
    }
}

#[test]
fn offsets_continue_beyond_4_gib() {
    let (mut sender, mut receiver) = pair();
    let mut block = b"123456\n".repeat(9000);
    let mut total = 0_u64;
    while total < (1 << 32) + 2 * STREAM_UNREAD_BYTES_MAX as u64 {
        block[..6].copy_from_slice(format!("{:06}", total / 63_000).as_bytes());
        sender.write(Channel::Body, &block);
        assert!(read(0, &mut sender, &mut receiver)[0] == block, "at offset {total}");
        total += block.len() as u64;
    }
    assert_eq!(receiver.stdout_bytes(), total);
    assert_eq!(sender.room(at(0)), Some(STREAM_UNREAD_BYTES_MAX));
}

#[test]
fn a_command_blocks_until_its_reader_is_gone_and_then_leaves_a_gap() {
    let (mut sender, mut receiver) = pair();
    let full = b"1234567\n".repeat(STREAM_UNREAD_BYTES_MAX / 8);
    sender.write(Channel::Body, &full);
    sender.on_pull(at(20_000), receiver.pull());
    assert_eq!(sender.room(at(49_999)), Some(0));
    assert_eq!(sender.room(at(50_000)), Some(usize::MAX));
    assert_eq!(sender.loss(), None);
    sender.write(Channel::Body, b"lost\n");
    sender.write(Channel::Body, b"ha");
    let [stdout, stderr] = read(60_000, &mut sender, &mut receiver);
    assert!(stdout == full);
    assert_eq!(
        stderr,
        b"zhit: stdout has a gap, because the reader was gone for 30 seconds\n"
    );
    sender.write(Channel::Body, b"lf\nback\n");
    assert_eq!(read(60_000, &mut sender, &mut receiver)[0], b"back\n");
    assert!(sender.loss().unwrap().starts_with("10 bytes of stdout were dropped"));
}

#[test]
fn only_unread_stderr_is_dropped() {
    let (mut sender, mut receiver) = pair();
    let full = b"1234567\n".repeat(STREAM_UNREAD_BYTES_MAX / 8);
    for _ in 0..3 {
        sender.write(Channel::Stderr, &full);
    }
    assert_eq!(sender.room(at(0)), Some(STREAM_UNREAD_BYTES_MAX));
    let note = b"zhit: more than 1048576 bytes of stderr were waiting to be read, so some were dropped here\n";
    assert!(read(0, &mut sender, &mut receiver)[1] == [&full[..], note].concat());
    sender.write(Channel::Stderr, b"back\n");
    assert_eq!(read(0, &mut sender, &mut receiver)[1], b"back\n");
    assert_eq!(sender.loss(), None);
}

#[test]
fn a_line_beyond_the_limit_is_split_between_characters() {
    const MAX: usize = STREAM_LINE_BYTES_MAX;
    for (line, expected) in [
        ("x".repeat(MAX), vec![MAX]),
        ("x".repeat(2 * MAX + 1), vec![MAX, MAX, 1]),
        ("x".repeat(MAX - 1) + "€", vec![MAX - 1, 3]),
    ] {
        let (mut sender, mut receiver) = pair();
        let mut stdout = Vec::new();
        for piece in format!("{line}\n").as_bytes().chunks(50_000) {
            sender.write(Channel::Body, piece);
            stdout.extend_from_slice(&read(0, &mut sender, &mut receiver)[0]);
        }
        let text = String::from_utf8(stdout).unwrap();
        assert_eq!(text.lines().map(str::len).collect::<Vec<_>>(), expected);
    }
}
