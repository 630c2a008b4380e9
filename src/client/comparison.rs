//! Checks `--pool` and `--ttl` against a Hit that another client opened. The slot reports the ttl, and its broker
//! reports the pool.

use std::time::Duration;

use humantime::format_duration;
use zhit_core::protocol::message::{Message, Ping, Pong};
use zhit_core::protocol::{Moment, Timing};
use zhit_core::session::{Leave, Session};

use super::ExpectedSettings;
use crate::net::broker_client::BrokerClient;
use crate::net::{NetError, Sent};
use crate::term::note;

/// The result of a comparison.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ComparisonResult {
    /// The requests may run.
    Send,
    /// The requests must not run, for this reason.
    Refuse(String),
}

/// A comparison in progress. The client sends no requests until it finishes.
pub(super) struct Comparison {
    expected: ExpectedSettings,
    timing: Timing,
    /// When the client first and last asked the broker.
    asked_at: Option<(Moment, Moment)>,
    pong: Option<Pong>,
}

impl Comparison {
    /// Returns `None` if there is nothing to compare.
    pub(super) fn new(expected: ExpectedSettings, timing: Timing) -> Option<Self> {
        (expected != ExpectedSettings::default()).then_some(Self {
            expected,
            timing,
            asked_at: None,
            pong: None,
        })
    }

    /// Handles a message from the connected broker.
    pub(super) fn on_message(&mut self, message: &Message) {
        match message {
            Message::Pong(pong) => self.pong = Some(pong.clone()),
            Message::Relay(relay) => {
                if let Some(Ok(Message::Pong(pong))) = relay.message() {
                    self.pong = Some(pong);
                }
            }
            _ => {}
        }
    }

    /// Asks the broker once the Hit is open, and prints warnings. Returns `None` until there is a result.
    pub(super) fn turn(
        &mut self,
        now: Moment,
        session: &Session,
        broker: &mut BrokerClient,
    ) -> Result<Option<ComparisonResult>, NetError> {
        let Some(opened) = session.last_opened() else {
            return Ok(None);
        };
        let ttl = Duration::from_millis(opened.ttl_ms.into());
        if self.expected.ttl.take().is_some_and(|typed| {
            typed.max(self.timing.interval).as_millis() != ttl.max(self.timing.interval).as_millis()
        }) {
            let ttl = format_duration(ttl);
            let when = match session.config.leave {
                Leave::Close => "with --close",
                _ if opened.has_holder => "under --hold",
                // Needed by: 0.18.0, which ignores the ttl in ATTACH.
                _ => "with a worker of an older release",
            };
            note(&format_args!(
                "client: --ttl has no effect {when}; the Hit keeps its ttl of {ttl}"
            ));
        }
        let Some(typed) = &self.expected.pool else {
            return Ok(Some(ComparisonResult::Send));
        };
        let mut workers = self.pong.iter().flat_map(|pong| &pong.workers);
        let worker = workers.find(|worker| worker.worker == opened.slot.worker);
        let (first, last) = self.asked_at.unzip();
        let socket = self.expected.socket.as_ref();
        match worker.map(|worker| &worker.pool) {
            Some(pool) if pool == typed || socket.is_some_and(|socket| socket.has_pool(pool)) => {}
            Some(pool) if session.config.leave == Leave::Close => {
                note(&format_args!(
                    "client: --pool has no effect with --close; the Hit belongs to pool {pool}"
                ));
            }
            Some(pool) => {
                return Ok(Some(ComparisonResult::Refuse(format!(
                    "cannot send requests to pool {typed}: --hit or $ZHIT_HIT names a Hit of pool {pool}; to use this Hit, omit --pool; to \
                     open a new one, omit --hit, and write ZHIT_HIT= before the command"
                ))));
            }
            None if self.pong.is_some() || first.is_some_and(|first| now.since(first) >= self.timing.patience) => {
                let slot = session.slot_name();
                note(&format_args!(
                    "client: cannot check --pool {typed}: the broker does not report the pool of {slot}, which serves this Hit regardless"
                ));
            }
            None => {
                // Ask again, because the question is lost if the broker dies.
                if last.is_none_or(|last| now.since(last) >= self.timing.interval) {
                    let (Sent::Done | Sent::NoRoute) = broker.ask_broker(&Message::Ping(Ping { nonce: 0 }))?;
                    self.asked_at = Some((first.unwrap_or(now), now));
                }
                return Ok(None);
            }
        }
        Ok(Some(ComparisonResult::Send))
    }
}
