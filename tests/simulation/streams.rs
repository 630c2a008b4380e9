//! Tests both ends of a stream against a peer that sends nonsense. They may report a violation, but must not panic or
//! buffer more than one window.

use std::time::Duration;

use bytes::Bytes;
use support::rng::Rng;
use zhit_core::protocol::limits::WINDOW_BYTES;
use zhit_core::protocol::message::{AckPoint, Channel, Packet, Segment};
use zhit_core::protocol::stream::{Receiver, Sender};
use zhit_core::protocol::{Moment, Status};

const SEEDS: u64 = 3000;
const STEPS: u32 = 60;

/// Returns a random number that is usually small, so that it is often a valid position in the stream.
fn number(rng: &mut Rng) -> u64 {
    match rng.within(0..10) {
        0 => u64::MAX - rng.within(0..3),
        1 | 2 => rng.within(0..100_000),
        _ => rng.within(0..6),
    }
}

fn bytes(rng: &mut Rng, most: usize) -> Bytes {
    static ZEROS: [u8; 100_000] = [0; 100_000];
    Bytes::from_static(&ZEROS[..(number(rng) % 100_000).min(most as u64) as usize])
}

#[test]
fn a_sender_survives_any_acknowledgement() {
    let (mut accepted, mut refused) = (0, 0);
    for seed in 0..SEEDS {
        let (mut rng, mut now) = (Rng::new(seed), Moment::ZERO);
        let mut sender = Sender::new(1, WINDOW_BYTES);
        sender.keep_beginning(rng.chance(50.0));
        for _ in 0..STEPS {
            if rng.chance(5.0) {
                sender.restart();
            }
            now += rng.millis(0..700);
            if let Some(room) = sender.room() {
                sender.write(
                    Channel::Body,
                    bytes(&mut rng, room),
                    rng.chance(50.0).then_some(Status::Ok),
                );
            }
            while rng.chance(80.0) && sender.next_packet(now, AckPoint::default()).is_some() {}
            let [seq, offset, limit] = [(); 3].map(|()| number(&mut rng));
            let (ack, flag) = (AckPoint { seq, offset, limit }, rng.chance(20.0));
            let result = match rng.within(0..5) {
                0 => sender.on_new_route(now, ack, flag),
                _ => sender.on_ack(now, ack, flag),
            };
            *(if result.is_ok() { &mut accepted } else { &mut refused }) += 1;
            assert!(sender.kept_bytes() as u64 <= WINDOW_BYTES, "seed {seed}");
        }
    }
    assert!(
        accepted > SEEDS && refused > SEEDS,
        "{accepted} accepted, {refused} refused"
    );
}

#[test]
fn a_receiver_survives_any_packet() {
    const WINDOW: u64 = 200_000;
    let mut refused = 0;
    for seed in 0..SEEDS {
        let (mut rng, mut now) = (Rng::new(seed), Moment::ZERO);
        let mut receiver = Receiver::new(1, WINDOW, false);
        for _ in 0..STEPS {
            now += Duration::from_millis(1);
            let (body, (seq, offset)) = (bytes(&mut rng, usize::MAX), receiver.next());
            let first = rng.within(0..body.len() as u64 + 1) as u32;
            let segments = [first, body.len() as u32 - first].map(|length| Segment {
                channel: Channel::Body,
                length,
                end: rng.chance(30.0).then_some(Status::Ok),
            });
            let packet = Packet {
                seq: (seq + 1).saturating_sub(rng.within(0..3)),
                offset: offset.saturating_sub(number(&mut rng)),
                segments: segments.into(),
                body,
                ..Packet::default()
            };
            refused += u64::from(receiver.on_packet(now, &packet).is_err());
            assert!(receiver.unread().bytes <= WINDOW, "seed {seed}");
        }
    }
    assert!(refused > 0, "no packet exceeded the credit");
}
