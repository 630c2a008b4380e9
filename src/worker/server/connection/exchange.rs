//! The start of a `raw` Hit. Often that is the whole Hit: the client sends a few bytes, and the server replies and closes the connection.
//! These bytes need no streams. If anything else happens, the Hit goes on like one whose loan has ended in the middle of a request.

use std::os::fd::OwnedFd;
use std::time::Duration;

use bytes::Bytes;
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::net::SendFlags;
use zhit_core::frame::Frame;
use zhit_core::lender::{End, Next};
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::CALLER_BYTES_MAX;

use super::{Connection, Phase};
use crate::sockets::{handover, take_first_bytes};
use crate::worker::handler::Done;
use crate::worker::server::lend::{Answered, Line, Returned, Terms};

/// An exchange ends after this time at the latest. Only then does the slot check whether the server hangs.
const EXCHANGE_MAX: Duration = Duration::from_millis(100);

/// A client whose first bytes the server has got.
pub(super) struct Exchange {
    pub(super) client: OwnedFd,
    began_at: Moment,
    /// When the exchange ends at the latest.
    pub(super) until: Moment,
    /// Bytes of the request, and of the reply so far.
    moved: [u64; 2],
    /// When the last ones moved.
    active_at: Moment,
}

impl Connection {
    /// Sends the client's first bytes to the server. Returns the connection if there are none.
    pub(super) fn begin_exchange(&mut self, now: Moment, client: OwnedFd, terms: Terms) -> Result<(), OwnedFd> {
        handover::set_begun(&client, true);
        let first = take_first_bytes(&client);
        if first.is_empty() {
            handover::set_begun(&client, false);
            return Err(client);
        }
        let moved = [first.len() as u64, 0];
        self.claim.report_request(now, self.grace);
        self.write(first);
        self.stream.flush();
        let limits = [
            terms.timeout,
            terms.idle_max,
            (!self.stream.is_quiet()).then_some(Duration::ZERO),
        ];
        self.phase = Phase::Exchange(Exchange {
            client,
            began_at: now,
            until: now + limits.into_iter().flatten().fold(EXCHANGE_MAX, Duration::min),
            moved,
            active_at: now,
        });
        Ok(())
    }

    /// A turn during an exchange. Returns the next phase.
    pub(super) fn turn_exchange(&mut self, mut exchange: Exchange, now: Moment, done: &mut Done) -> Phase {
        if self.stream.is_quiet() && self.pass_reply(&mut exchange, now) {
            return Phase::Exchange(exchange);
        }
        done.returned = Some(self.end_exchange(exchange, now));
        Phase::Idle
    }

    /// Passes what the server has sent to the client. Returns whether the exchange goes on.
    fn pass_reply(&mut self, exchange: &mut Exchange, now: Moment) -> bool {
        let before = exchange.moved;
        // The end of the connection often follows the reply at once. The stream needs two reads to notice it.
        for _ in 0..3 {
            if let Ok(Some(Frame::Body { bytes, .. })) = self.next(CALLER_BYTES_MAX) {
                let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
                // After an error, the slot tries again, and learns the reason.
                let sent = rustix::net::send(&exchange.client, &bytes, flags).unwrap_or(0);
                (exchange.moved[1], exchange.active_at) = (exchange.moved[1] + sent as u64, now);
                if sent < bytes.len() {
                    self.input = bytes.slice(sent..);
                    return false;
                }
            } else if exchange.moved == before {
                break;
            }
        }
        let is_short = now < exchange.until && exchange.moved[1] < CALLER_BYTES_MAX as u64;
        is_short && !self.stream.has_ended() && (exchange.moved != before || is_silent(&exchange.client))
    }

    /// Ends an exchange. Its request goes on, unless the client has got the whole reply.
    pub(super) fn end_exchange(&mut self, exchange: Exchange, now: Moment) -> Returned {
        let is_finished = self.stream.has_ended() && self.has_replied && self.input.is_empty();
        self.has_next = !is_finished;
        let line = is_finished.then(|| Line {
            seq: 1,
            ended_at: now,
            took: now.since(exchange.began_at),
            bytes: exchange.moved,
            code: 0,
        });
        Returned {
            client: exchange.client,
            cause: None,
            end: End {
                answered: is_finished.into(),
                begun: (!is_finished).then_some(false),
                next: if is_finished { Next::Done } else { Next::GoesOn },
            },
            answered: line.map(Answered::from).unwrap_or_default(),
            since: exchange.began_at,
            asked_at: None,
            moved: exchange.moved,
            active_at: exchange.active_at,
            unread: Bytes::new(),
            output_at: None,
            is_taken: true,
            is_finished,
            why_lost: None,
        }
    }
}

/// Whether the client has neither sent anything nor closed its connection.
fn is_silent(client: &OwnedFd) -> bool {
    rustix::event::poll(&mut [PollFd::new(client, PollFlags::IN)], Some(&Timespec::default())) == Ok(0)
}
