//! Checks that every message survives encoding and decoding, and that malformed bytes are rejected without a panic.

use bytes::Bytes;
use minicbor::{Decoder, Encoder};
use support::samples::{HIT, Sample, data, large_samples, samples, whole};
use zhit_core::protocol::head::{Command, Encoded, HEAD_BYTES, Head, MessageError};
use zhit_core::protocol::limits::{CHUNK_BYTES_MAX, INLINE_BYTES_MAX, NOTE_BYTES_MAX};
use zhit_core::protocol::message::{
    Channel, Closed, ClosedReason, Direction, Hint, Message, Opened, Packet, Segment, Withdraw,
};
use zhit_core::protocol::{Attach, Attempt, HitKey};

fn all_samples() -> Vec<Sample> {
    samples().into_iter().chain(large_samples()).collect()
}

fn decode(frames: &Encoded) -> Result<Message, MessageError> {
    Message::decode(&frames.header, frames.body.clone())
}

/// Returns the byte positions to test: all of them in a short header, and about 300 in a long one.
fn positions(length: usize) -> impl Iterator<Item = usize> {
    (0..length).step_by(1 + length / 300)
}

/// Decodes bytes that may be malformed. If that succeeds, the message must survive another round trip unchanged.
fn assert_refused_or_round_trips(header: &Bytes, body: Option<&Bytes>, what: &str) {
    if let Ok(message) = Message::decode(header, body.cloned()) {
        assert_eq!(decode(&message.encode()), Ok(message), "{what}");
    }
}

/// Returns the position just past the fields, where an inline body begins.
fn end_of_fields(header: &[u8]) -> usize {
    let mut decoder = Decoder::new(header);
    decoder.set_position(HEAD_BYTES);
    decoder.skip().expect("cannot decode the fields");
    decoder.position()
}

/// More fields than any message has.
const FIELDS_MAX: usize = 40;

/// Encodes a message, lets `change` edit the list of its encoded fields, and decodes the result.
fn with_fields(message: &Message, change: impl FnOnce(&mut Vec<&[u8]>)) -> Result<Message, MessageError> {
    let Encoded { header, body } = message.encode();
    let mut decoder = Decoder::new(&header);
    decoder.set_position(HEAD_BYTES);
    let count = decoder.array().expect("cannot decode the fields");
    let count = count.expect("the list of fields has no length");
    let mut fields: Vec<&[u8]> = (0..count)
        .map(|_| {
            let start = decoder.position();
            decoder.skip().expect("cannot decode a field");
            &header[start..decoder.position()]
        })
        .collect();
    let end = decoder.position();
    change(&mut fields);
    let mut changed = header[..HEAD_BYTES].to_vec();
    let mut encoder = Encoder::new(&mut changed);
    encoder.array(fields.len() as u64).expect("cannot encode the fields");
    changed.extend(fields.concat());
    changed.extend_from_slice(&header[end..]);
    Message::decode(&changed.into(), body)
}

#[test]
fn every_sample_decodes_to_itself() {
    for Sample { name, message } in all_samples() {
        let frames = message.encode();
        assert_eq!(decode(&frames), Ok(message.clone()), "{name}");
        assert_eq!(Head::peek(&frames.header), Ok(message.head()), "{name}");
    }
}

#[test]
fn every_command_has_a_sample_named_after_it() {
    for command in Command::ALL {
        let name = format!("{command:?}").to_uppercase();
        let has_command = |sample: &Sample| sample.message.head().command == *command;
        assert!(samples().iter().any(has_command), "{name}");
        for sample in all_samples().iter().filter(|sample| has_command(sample)) {
            assert_eq!(sample.name.split('.').next(), Some(name.as_str()));
        }
    }
}

#[test]
fn incomplete_fields_are_refused() {
    for Sample { name, message } in all_samples() {
        let Encoded { header, body } = message.encode();
        for length in positions(end_of_fields(&header)) {
            let prefix = Message::decode(&header.slice(..length), body.clone());
            assert!(prefix.is_err(), "{name} cut to {length}");
        }
    }
}

#[test]
fn unknown_fields_are_ignored() {
    // A number, a string, a list of lists, and a map of indefinite length.
    let unknown: [&[u8]; 4] = [
        &[0x18, 0xff],
        b"\x63new",
        &[0x82, 0x80, 0x81, 0xf6],
        &[0xbf, 0x01, 0x02, 0xff],
    ];
    // DISCONNECT has no list of fields, only a reason.
    for command in Command::ALL.iter().filter(|command| **command != Command::Disconnect) {
        // Use the sample with the most fields, because the others omit their trailing ones.
        let of_command = samples()
            .into_iter()
            .filter(|sample| sample.message.command() == *command);
        let complete = of_command.max_by_key(|sample| {
            let mut count = 0;
            let _ = with_fields(&sample.message, |fields| count = fields.len());
            count
        });
        let Sample { name, message } = complete.expect("the command has no sample");
        let decoded = with_fields(&message, |fields| {
            fields.resize(FIELDS_MAX, &[0xf6]);
            fields.extend(unknown);
        });
        assert_eq!(decoded, Ok(message), "{name}");
    }
}

#[test]
fn a_missing_field_gets_its_default() {
    let sample = samples().into_iter().find(|one| one.name == "OPENED.opener");
    let Some(Message::Opened(opened)) = sample.map(|one| one.message) else {
        panic!("no OPENED")
    };
    let without_last_fields = with_fields(&Message::Opened(opened.clone()), |fields| {
        fields.truncate(9);
    });
    let wanted = Opened {
        endpoints: Vec::new(),
        takes_late: None,
        offer: None,
        fails_fast: None,
        reports_exit: false,
        calls: None,
        ..opened
    };
    assert_eq!(without_last_fields, Ok(Message::Opened(wanted)));
}

#[test]
fn an_unknown_reason_still_marks_a_hit_as_ended() {
    let ended = samples().into_iter().find(|one| one.name == "REGISTER.ended").unwrap();
    let Message::Register(register) = &ended.message else {
        panic!("no REGISTER")
    };
    let reason = register.last.as_ref().and_then(|last| last.over).unwrap() as u8;
    let header = ended.message.encode().header;
    let owner = header.windows(4).position(|bytes| bytes == b"\x63web").unwrap();
    let mut changed = header.to_vec();
    assert_eq!(std::mem::replace(&mut changed[owner - 1], 0x17), reason);
    let read = Message::decode(&changed.into(), None);
    let Ok(Message::Register(read)) = read else {
        panic!("{read:?}")
    };
    assert_eq!(read.last.and_then(|last| last.over), Some(ClosedReason::Unknown));
}

#[test]
fn a_list_that_is_longer_than_its_frame_is_refused() {
    for Sample { name, message } in samples() {
        for length in [&b"\x9a\xff\xff\xff\xff"[..], b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff"] {
            let header = message.encode().header;
            let with_long_list = [&header[..HEAD_BYTES], length, &header[HEAD_BYTES + 1..]].concat();
            assert!(Message::decode(&with_long_list.into(), None).is_err(), "{name}");
        }
    }
}

#[test(wide("exhaustive searches"))]
fn a_message_with_a_changed_byte_is_refused_or_round_trips() {
    for Sample { name, message } in all_samples() {
        let Encoded { header, body } = message.encode();
        // Try only a few changes in long samples. Every kind of message also has a short sample, which gets all of
        // them.
        let (places, changes) = if header.len() > 1000 { (16, 127) } else { (1, 1) };
        for at in positions(header.len()).step_by(places) {
            for change in (1..=255_u8).step_by(changes) {
                let mut bytes = header.to_vec();
                bytes[at] ^= change;
                assert_refused_or_round_trips(
                    &bytes.into(),
                    body.as_ref(),
                    &format!("{name}, byte {at} ^ {change:#04x}"),
                );
            }
        }
    }
}

/// A splitmix64 generator, which produces the same numbers on every machine.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound.max(1) as u64) as usize
    }

    fn bytes(&mut self, length: usize) -> Vec<u8> {
        (0..length).map(|_| self.next() as u8).collect()
    }
}

#[test]
fn random_bytes_are_refused_or_round_trip() {
    let seeds: Vec<_> = samples().into_iter().map(|sample| sample.message.encode()).collect();
    for case in 0..100_000 {
        let mut random = Random(case);
        let seed = &seeds[random.below(seeds.len())];
        let mut header = match case % 3 {
            // Random bytes.
            0 => {
                let length = random.below(200);
                random.bytes(length)
            }
            // Random bytes after a valid head.
            1 => {
                let length = random.below(200);
                [&seed.header[..HEAD_BYTES], &random.bytes(length)].concat()
            }
            // The start of one message, and the end of another.
            _ => {
                let other = &seeds[random.below(seeds.len())].header;
                let (cut, from) = (random.below(seed.header.len()), random.below(other.len()));
                [&seed.header[..cut], &other[from..]].concat()
            }
        };
        for _ in 0..random.below(4) {
            let at = random.below(header.len());
            let byte = random.next() as u8;
            if let Some(place) = header.get_mut(at) {
                *place = byte;
            }
        }
        let body = match random.below(3) {
            0 => seed.body.clone(),
            1 => Some(Bytes::from(random.bytes(5))),
            _ => None,
        };
        assert_refused_or_round_trips(&header.into(), body.as_ref(), &format!("case {case}"));
    }
}

#[test]
fn a_large_body_is_sent_and_received_without_a_copy() {
    let body = Bytes::from(vec![1; CHUNK_BYTES_MAX]);
    let frames = data(Direction::ToSlot, whole(1, body.clone())).encode();
    let sent = frames.body.clone().unwrap();
    assert_eq!((sent.as_ptr(), sent.len()), (body.as_ptr(), body.len()));
    let Ok(Message::Data(received)) = decode(&frames) else {
        panic!("no DATA")
    };
    assert_eq!(received.packet.body.as_ptr(), body.as_ptr());
}

#[test]
fn an_inline_body_is_a_slice_of_its_frame() {
    let frames = data(Direction::ToSlot, whole(1, vec![7; INLINE_BYTES_MAX])).encode();
    assert_eq!(frames.body, None);
    let Ok(Message::Data(received)) = decode(&frames) else {
        panic!("no DATA")
    };
    assert!(frames.header.as_ptr_range().contains(&received.packet.body.as_ptr()));
}

#[test]
fn a_small_body_may_come_as_a_second_frame() {
    let message = data(Direction::ToSlot, whole(1, "Hello"));
    let inline = message.encode().header;
    let header = inline.slice(..inline.len() - 5);
    assert_eq!(
        Message::decode(&header, Some(Bytes::from_static(b"Hello"))),
        Ok(message.clone())
    );
    assert_eq!(
        Message::decode(&inline, Some(Bytes::new())),
        Ok(message),
        "an empty second frame"
    );
    for (header, second, what) in [
        (&inline, "Hello", "both frames have a body"),
        (&header, "Hell", "the segments do not match the body"),
        (&header, "Hello!", "the segments do not match the body"),
    ] {
        let refused = Message::decode(header, Some(Bytes::from_static(second.as_bytes())));
        assert_eq!(refused, Err(MessageError::Bad(Command::Data, what.to_owned())));
    }
}

#[test]
fn long_notes_are_cut_between_characters() {
    let note = format!("x{}", "ö".repeat(NOTE_BYTES_MAX));
    let closed = Closed {
        hit: HIT,
        attach: Attach(1),
        reason: ClosedReason::Done,
        started: 0,
        answered: 0,
        note,
        exit: None,
    };
    let Ok(Message::Closed(read)) = decode(&Message::Closed(closed).encode()) else {
        panic!("no CLOSED")
    };
    assert_eq!(read.note.len(), NOTE_BYTES_MAX - 1);
    assert!(read.note.ends_with('ö'));
}

#[track_caller]
fn assert_panics(expected: &str, run: fn()) {
    let panic = std::panic::catch_unwind(run).expect_err("no panic");
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let message = formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or_default();
    assert!(message.contains(expected), "{message}");
}

#[test]
fn encoding_panics_if_the_segments_do_not_match_the_body() {
    assert_panics("the segments do not match the body", || {
        let segments = vec![Segment {
            channel: Channel::Body,
            length: 1,
            end: None,
        }];
        data(
            Direction::ToSlot,
            Packet {
                segments,
                ..Packet::default()
            },
        )
        .encode();
    });
}

#[test]
fn encoding_panics_if_a_chunk_is_too_long() {
    assert_panics("the segments do not match the body", || {
        data(Direction::ToSlot, whole(1, vec![0; CHUNK_BYTES_MAX + 1])).encode();
    });
}

#[test]
fn encoding_panics_if_the_hit_has_no_key() {
    assert_panics("the Hit has no key", || {
        let (hit, attempt) = (HitKey::default(), Attempt(1));
        Message::Withdraw(Withdraw {
            hit,
            attempt,
            ..Withdraw::default()
        })
        .encode();
    });
}

#[test]
fn encoding_panics_if_a_name_is_invalid() {
    assert_panics("invalid name", || {
        let Some(Message::Placement(mut placement)) = samples()
            .into_iter()
            .map(|s| s.message)
            .find(|m| matches!(m, Message::Placement(_)))
        else {
            panic!("no PLACEMENT");
        };
        placement.hints.push(Hint {
            host: "../x".into(),
            idle: 1,
        });
        Message::Placement(placement).encode();
    });
}
