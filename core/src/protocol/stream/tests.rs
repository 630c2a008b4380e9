use super::*;
use crate::protocol::limits::{FIRST_CREDIT_BYTES, UNDER_WAY_BYTES_FIRST, UNDER_WAY_BYTES_MIN, WINDOW_BYTES};

const NOW: Moment = Moment::from_micros(10);

fn pair() -> (Sender, Receiver) {
    (Sender::new(1, WINDOW_BYTES), Receiver::new(1, WINDOW_BYTES, false))
}

fn body(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn packet(sender: &mut Sender) -> Packet {
    sender.next_packet(NOW, AckPoint::default()).expect("something to send")
}

fn texts(receiver: &mut Receiver) -> Vec<(u64, Vec<u8>, bool)> {
    std::iter::from_fn(|| receiver.take())
        .map(|p| (p.seq, p.bytes.to_vec(), p.end.is_some()))
        .collect()
}

#[test]
fn several_small_messages_travel_in_one_packet() {
    let (mut sender, mut receiver) = pair();
    sender.write(Channel::Body, body("one"), Some(Status::Ok));
    sender.write(Channel::Body, body(""), Some(Status::Ok));
    sender.write(Channel::Stderr, body("thr"), None);
    let packet = packet(&mut sender);
    assert!(!sender.has_unsent());
    receiver.on_packet(NOW, &packet).expect("within credit");
    assert_eq!(receiver.next(), (3, 3));
    assert_eq!(
        texts(&mut receiver),
        [
            (1, b"one".to_vec(), true),
            (2, vec![], true),
            (3, b"thr".to_vec(), false)
        ]
    );
}

/// Rule S2: a peer must not use more memory than its credit, even if it sends single bytes, or repeats long packets for
/// one new byte.
#[test]
fn small_pieces_of_a_message_are_joined() {
    let (_, mut receiver) = pair();
    let whole: Bytes = (0..3000_u32).map(|number| number as u8).collect();
    let segment = |length: usize, end| Segment {
        channel: Channel::Body,
        length: length as u32,
        end,
    };
    for at in 0..whole.len() {
        let is_last = at + 1 == whole.len();
        let again = at.min(100);
        let packet = Packet {
            seq: 1,
            offset: (at - again) as u64,
            segments: vec![segment(again + 1, is_last.then_some(Status::Ok))],
            body: whole.slice(at - again..=at),
            ..Packet::default()
        };
        receiver.on_packet(NOW, &packet).expect("within credit");
    }
    assert_eq!(receiver.unread(), UnreadData { pieces: 3, bytes: 3000 });
    drop(whole);
    let kept: Vec<Bytes> = std::iter::from_fn(|| receiver.take())
        .map(|piece| piece.bytes)
        .collect();
    assert!(kept.iter().all(Bytes::is_unique), "the pieces keep no packet in memory");
    assert!(kept.concat().iter().enumerate().all(|(at, byte)| *byte == at as u8));
}

#[test]
fn a_repeated_packet_is_delivered_once() {
    let (mut sender, mut receiver) = pair();
    sender.write(Channel::Body, body("once"), Some(Status::Ok));
    let packet = packet(&mut sender);
    for _ in 0..3 {
        receiver.on_packet(NOW, &packet).expect("within credit");
    }
    assert_eq!(texts(&mut receiver).len(), 1);
}

#[test]
fn only_the_new_bytes_of_a_packet_are_delivered() {
    let (mut sender, mut receiver) = pair();
    sender.write(Channel::Body, body("ab"), None);
    receiver.on_packet(NOW, &packet(&mut sender)).expect("within credit");
    assert_eq!(texts(&mut receiver), [(1, b"ab".to_vec(), false)]);
    let whole = Packet {
        seq: 1,
        segments: vec![Segment {
            channel: Channel::Body,
            length: 4,
            end: Some(Status::Ok),
        }],
        body: body("abcd"),
        ..Packet::default()
    };
    receiver.on_packet(NOW, &whole).expect("within credit");
    assert_eq!(texts(&mut receiver), [(1, b"cd".to_vec(), true)]);
}

#[test]
fn a_gap_is_reported_and_repaired_once() {
    let (mut sender, mut receiver) = pair();
    let big = Bytes::from(vec![7; INLINE_BYTES_MAX + 1]);
    for _ in 0..3 {
        sender.write(Channel::Body, big.clone(), None);
    }
    let (first, _lost, third) = (packet(&mut sender), packet(&mut sender), packet(&mut sender));
    receiver.on_packet(NOW, &first).expect("within credit");
    receiver.on_packet(NOW, &third).expect("a gap is allowed");
    assert_eq!(receiver.ack_due(NOW), Some(true));
    let ack = receiver.ack();
    sender.on_ack(NOW, ack, true).expect("valid");
    let again = packet(&mut sender);
    assert_eq!(again.offset, big.len() as u64);
    sender.on_ack(NOW, ack, true).expect("valid");
    assert_eq!(
        packet(&mut sender).offset,
        2 * big.len() as u64,
        "one loss rewinds once"
    );
}

#[test]
fn data_without_progress_is_sent_again() {
    let (mut sender, mut receiver) = pair();
    sender.write(Channel::Body, body("lost"), Some(Status::Ok));
    let _lost = packet(&mut sender);
    sender.on_ack(NOW, receiver.ack(), false).expect("valid");
    assert!(!sender.has_unsent(), "too early to tell");
    sender.on_ack(NOW + RESEND_AFTER, receiver.ack(), false).expect("valid");
    assert!(sender.has_unsent());
}

/// A sender and its receiver, with as many packets of a long body in flight as possible.
fn under_way() -> (Sender, Receiver, Vec<Packet>) {
    let (mut sender, receiver) = pair();
    sender.write(Channel::Body, Bytes::from(vec![7; 1 << 20]), Some(Status::Ok));
    let packets = std::iter::from_fn(|| sender.next_packet(NOW, AckPoint::default())).collect();
    (sender, receiver, packets)
}

#[test]
fn little_data_is_under_way_until_the_route_is_measured() {
    let (sender, _, packets) = under_way();
    let bytes: usize = packets.iter().map(|packet| packet.body.len()).sum();
    assert_eq!(bytes as u64, UNDER_WAY_BYTES_FIRST);
    assert!(sender.has_unsent());
}

#[test]
fn data_is_not_sent_again_while_acknowledgements_make_progress() {
    let (mut sender, mut receiver, packets) = under_way();
    let mut now = NOW;
    let mut sent: VecDeque<Packet> = packets.into();
    let mut bytes = 0;
    while let Some(packet) = sent.pop_front() {
        // On this very slow route, each packet arrives just before the limit.
        now += RESEND_AFTER.saturating_sub(Duration::from_millis(1));
        bytes += packet.body.len();
        receiver.on_packet(now, &packet).expect("within credit");
        sender.on_ack(now, receiver.ack(), false).expect("valid");
        sent.extend(std::iter::from_fn(|| sender.next_packet(now, AckPoint::default())));
    }
    assert!(sender.is_all_acked());
    assert_eq!(bytes, 1 << 20);
}

#[test]
fn late_data_is_not_sent_again_completely() {
    let (mut sender, mut receiver, packets) = under_way();
    let late = NOW + RESEND_AFTER;
    sender.on_ack(late, receiver.ack(), false).expect("valid");
    let again = std::iter::from_fn(|| sender.next_packet(late, AckPoint::default()));
    let bytes: usize = again.map(|packet| packet.body.len()).sum();
    assert_eq!(bytes as u64, UNDER_WAY_BYTES_MIN);
    for packet in &packets {
        receiver.on_packet(late, packet).expect("within credit");
    }
    sender.on_ack(late, receiver.ack(), false).expect("valid");
    let next = sender.next_packet(late, AckPoint::default()).expect("the rest");
    assert_eq!(next.offset, UNDER_WAY_BYTES_FIRST);
}

/// The slot or the next broker has answered late.
#[test]
fn the_silence_of_a_lost_route_does_not_slow_down_the_next_one() {
    let (mut sender, mut receiver, packets) = under_way();
    let late = NOW + RESEND_AFTER * 5;
    sender.on_new_route(late, receiver.ack(), false).expect("valid");
    let again = std::iter::from_fn(|| sender.next_packet(late, AckPoint::default()));
    assert_eq!(again.count(), packets.len());
}

#[test]
fn the_first_bytes_are_acknowledged_at_once() {
    let (_, mut receiver, packets) = under_way();
    receiver.on_packet(NOW, &packets[0]).expect("within credit");
    assert_eq!(receiver.ack_due(NOW), Some(false));
}

#[test]
fn acknowledgements_move_only_forward() {
    let (mut sender, mut receiver) = pair();
    let old = receiver.ack();
    sender.write(Channel::Body, body("x"), Some(Status::Ok));
    receiver.on_packet(NOW, &packet(&mut sender)).expect("within credit");
    receiver.consumed(1, true);
    sender.on_ack(NOW, receiver.ack(), false).expect("valid");
    assert!(sender.is_all_acked());
    let room = sender.room();
    sender.on_ack(NOW, old, false).expect("old, but valid");
    assert_eq!(sender.room(), room);
}

#[test]
fn acknowledging_unsent_data_is_a_violation() {
    let (mut sender, _) = pair();
    sender.write(Channel::Body, body("x"), Some(Status::Ok));
    let ahead = AckPoint {
        seq: 2,
        offset: 0,
        limit: 0,
    };
    assert_eq!(sender.on_ack(NOW, ahead, false), Err(Violation::AckAhead(2, 0)));
}

#[test]
fn acknowledging_bytes_behind_the_end_of_a_message_is_a_violation() {
    for pieces in [&["x"][..], &["x", "y"], &["x", ""]] {
        let (mut sender, _) = pair();
        for (at, piece) in pieces.iter().enumerate() {
            let is_last = at + 1 == pieces.len();
            sender.write(Channel::Body, body(piece), is_last.then_some(Status::Ok));
        }
        while sender.next_packet(NOW, AckPoint::default()).is_some() {}
        let behind = AckPoint {
            seq: 1,
            offset: 1000,
            limit: 0,
        };
        assert_eq!(sender.on_ack(NOW, behind, false), Err(Violation::AckAhead(1, 1000)));
    }
}

#[test]
fn a_sender_that_keeps_its_beginning_restarts_until_too_much_is_acknowledged() {
    let carry = |sender: &mut Sender, receiver: &mut Receiver| {
        while !sender.is_all_acked() {
            receiver.on_packet(NOW, &packet(sender)).expect("within credit");
            sender.on_ack(NOW, receiver.ack(), false).expect("it was sent");
        }
    };
    for (length, restarts) in [(1000, true), (200_000, true), (REPEATABLE_BYTES_MAX as usize, false)] {
        let (mut sender, mut receiver) = pair();
        sender.keep_beginning(true);
        let body: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
        sender.write(Channel::Body, body.clone().into(), Some(Status::Ok));
        carry(&mut sender, &mut receiver);
        assert_eq!(sender.restart(), restarts);
        if restarts {
            let (_, mut next) = pair();
            carry(&mut sender, &mut next);
            let bytes: Vec<u8> = texts(&mut next).into_iter().flat_map(|(_, bytes, _)| bytes).collect();
            assert!(bytes == body && next.next() == (2, 0), "{} bytes", bytes.len());
        }
    }
}

#[test]
fn empty_messages_cost_credit_too() {
    let mut sender = Sender::new(1, FIRST_CREDIT_BYTES);
    let mut count = 0;
    while sender.room().is_some() {
        sender.write(Channel::Body, Bytes::new(), Some(Status::Ok));
        count += 1;
    }
    assert_eq!(count, FIRST_CREDIT_BYTES / MESSAGE_COST_BYTES);
}

#[test]
fn bytes_beyond_the_credit_end_the_hit() {
    let mut sender = Sender::new(1, 10_000);
    let mut receiver = Receiver::new(1, 100, false);
    sender.write(Channel::Body, Bytes::from(vec![0; 37]), Some(Status::Ok));
    assert_eq!(receiver.on_packet(NOW, &packet(&mut sender)), Err(Violation::Credit(1)));
}

#[test]
fn credit_grows_only_when_the_reader_takes_bytes() {
    let mut sender = Sender::new(1, 1000);
    let mut receiver = Receiver::new(1, 1000, false);
    sender.write(Channel::Body, Bytes::from(vec![0; 936]), None);
    receiver.on_packet(NOW, &packet(&mut sender)).expect("within credit");
    sender.on_ack(NOW, receiver.ack(), false).expect("valid");
    assert_eq!(sender.room(), Some(0));
    assert_eq!(receiver.ack_due(NOW), None);
    receiver.take();
    receiver.consumed(936, false);
    assert_eq!(
        receiver.ack_due(NOW),
        Some(false),
        "credit has opened by more than a quarter"
    );
    sender.on_ack(NOW, receiver.ack(), false).expect("valid");
    assert_eq!(sender.room(), Some(936));
}

#[test]
fn an_acknowledgement_is_due_after_its_delay() {
    let (mut sender, mut receiver) = pair();
    sender.write(Channel::Body, body("x"), Some(Status::Ok));
    receiver.on_packet(NOW, &packet(&mut sender)).expect("within credit");
    assert_eq!(receiver.ack_due(NOW), None);
    assert_eq!(receiver.next_deadline(), Some(NOW + ACK_DELAY));
    assert_eq!(receiver.ack_due(NOW + ACK_DELAY), Some(false));
    receiver.ack();
    assert_eq!(receiver.next_deadline(), None);
}

#[test]
fn requests_carry_only_bodies() {
    for (channel, end) in [(Channel::Stderr, None), (Channel::Body, Some(Status::Exit(1)))] {
        let mut sender = Sender::new(1, 1000);
        let mut receiver = Receiver::new(1, 1000, true);
        sender.write(channel, body("x"), end);
        assert_eq!(receiver.on_packet(NOW, &packet(&mut sender)), Err(Violation::Channel));
    }
}

#[test]
fn large_write_is_cut_into_chunks_without_a_copy() {
    let (mut sender, mut receiver) = pair();
    let bytes = Bytes::from(vec![1; 4 * CHUNK_BYTES_MAX + 5]);
    sender.write(Channel::Body, bytes.clone(), Some(Status::Ok));
    let mut lengths = Vec::new();
    while let Some(packet) = sender.next_packet(NOW, AckPoint::default()) {
        assert!(bytes.as_ptr_range().contains(&packet.body.as_ptr()));
        lengths.push(packet.body.len());
        receiver.on_packet(NOW, &packet).expect("within credit");
        sender.on_ack(NOW, receiver.ack(), false).expect("valid");
    }
    assert_eq!(lengths.iter().sum::<usize>(), bytes.len());
    assert!(lengths.contains(&CHUNK_BYTES_MAX), "{lengths:?}");
    assert_eq!(receiver.next(), (2, 0));
    assert_eq!(sender.last_sent(), 1);
}
