//! Describes a message in one line, for `-vv`.
//!
//! A summary contains only numbers, fixed words and validated names. Never add a body, a note, a label or a
//! [`HitKey`](super::HitKey): the first three hold users' data, and the key gives access to the Hit.

use std::fmt;

use super::head::Command;
use super::message::{Packet, Placement};
use super::{HitId, Message};

/// Displays a message's command and its most important fields.
#[derive(Clone, Copy, Debug)]
pub struct MessageSummary<'a>(pub &'a Message);

impl MessageSummary<'_> {
    /// The public id of the Hit that the message concerns, if any.
    pub fn hit(self) -> Option<HitId> {
        let id = match self.0 {
            Message::EndHit(end) => end.hit,
            Message::Ending(ending) => ending.hit,
            Message::Relay(relay) if matches!(relay.command(), Some(Ok(Command::EndHit | Command::Ending))) => {
                return MessageSummary(&relay.message()?.ok()?).hit();
            }
            message => message.head().hit.id(),
        };
        if id.is_none() { None } else { Some(id) }
    }
}

impl fmt::Display for MessageSummary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let head = self.0.head();
        f.write_str(&name_of(head.command))?;
        if head.attach.0 > 0 {
            write!(f, " attach={}", head.attach.0)?;
        }
        if head.attempt.0 > 0 {
            write!(f, " attempt={}", head.attempt.0)?;
        }
        match self.0 {
            Message::Register(register) => write!(f, " slot={}", register.slot),
            Message::Disconnect(reason) => write!(f, " reason={reason:?}"),
            Message::Open(open) => {
                write!(f, " pool={}", open.terms.pool)?;
                if open.resume {
                    f.write_str(" resume")?;
                }
                write_packet(f, &open.packet)
            }
            Message::Placement(placement) => write_placement(f, placement),
            Message::Declined(declined) => write!(f, " reason={:?}", declined.reason),
            Message::Opened(opened) if opened.offer.is_some() => write!(f, " offer={}/{}", opened.host, opened.slot),
            Message::Opened(opened) => write!(f, " slot={}/{}", opened.host, opened.slot),
            Message::Data(data) => write_packet(f, &data.packet),
            Message::Working(working) => write!(f, " seq={} state={:?}", working.seq, working.state),
            Message::Close(close) => write!(f, " reason={:?}", close.reason),
            Message::Closed(closed) => write!(f, " reason={:?}", closed.reason),
            Message::Manage(manage) => write!(f, " order={:?}", manage.order),
            Message::Roster(roster) => write!(f, " workers={}", roster.total),
            Message::Ask(ask) => write!(f, " workers={} bytes={}", ask.members.len(), ask.body.len()),
            Message::Answer(answer) => write!(f, " worker={} bytes={}", answer.member.worker, answer.body.len()),
            Message::Greet(greeting) => write!(f, " host={} term={}", greeting.host, greeting.term),
            Message::Want(want) => write!(f, " pool={}", want.pool),
            Message::Room(room) => write!(f, " pool={} slots={}", room.pool, room.slots),
            Message::Relay(relay) => match relay.command() {
                Some(Ok(command)) => write!(f, " host={} {}", relay.host, name_of(command)),
                Some(Err(_)) => write!(f, " host={} unreadable", relay.host),
                None => write!(f, " host={} undelivered", relay.host),
            },
            _ => Ok(()),
        }
    }
}

fn name_of(command: Command) -> String {
    format!("{command:?}").to_uppercase()
}

fn write_packet(f: &mut fmt::Formatter<'_>, packet: &Packet) -> fmt::Result {
    if packet.segments.is_empty() {
        return Ok(());
    }
    write!(
        f,
        " seq={} offset={} bytes={}",
        packet.seq,
        packet.offset,
        packet.body.len()
    )
}

fn write_placement(f: &mut fmt::Formatter<'_>, placement: &Placement) -> fmt::Result {
    match (placement.refusal, placement.ahead) {
        (Some(reason), _) => write!(f, " refusal={reason:?} hints={}", placement.hints.len()),
        (None, Some(ahead)) => write!(f, " ahead={ahead}"),
        (None, None) => f.write_str(" leased"),
    }
}
