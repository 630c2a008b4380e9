//! A slot's link to the listener whose caller it served last. It carries offers (rule O7), the ends of Hits, and
//! returned connections.

use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use zhit_core::protocol::message::{ClosedReason, Opened, ProcessIdentity, Released};
use zhit_core::protocol::{HitKey, Message, Moment};
use zhit_core::slot::Slot;
use zhit_core::slot::admission::Admission;

use crate::net::{Interest, Poll, trace};
use crate::os::{WatchedProcess, clock, random_key};
use crate::sockets::handover::{self, ListenerSender};

/// The maximum number of Hit endings to queue for listeners that are not reading, usually because they are stopped.
const UNTOLD_MAX: usize = 64;

/// How long the report of a Hit's end waits for the next offer while the server cleans up, so that one message wakes
/// the listener instead of two.
const END_WAITS_FOR: Duration = Duration::from_millis(5);

/// The link, which identifies listeners by their process ids.
pub(super) struct ListenerLink {
    /// The process that opened the last Hit or passed the current caller's connection. It is cached because its next
    /// Hit may come soon, and opening a pidfd takes longer than a small request.
    process: Option<WatchedProcess>,
    /// The last leased Hit, and the process that opened it. Its connection may have to be handed back before that
    /// process is [remembered](Self::remember).
    pub(super) leased: Option<(HitKey, u32)>,
    /// The directory with the sockets of all listeners.
    members_dir: PathBuf,
    sender: ListenerSender,
    /// Hit endings that have not been reported to their listeners yet.
    untold: Vec<(u32, Message)>,
    /// The time until which those reports are held back, so that they can be sent with the next offer.
    ends_wait_until: Option<Moment>,
    /// Whether the last send failed because the listener's socket was full.
    had_no_room: bool,
}

impl ListenerLink {
    /// Creates the link for the slot that owns this socket.
    pub(super) fn beside(socket: &Path) -> Self {
        Self {
            process: None,
            leased: None,
            members_dir: socket.parent().unwrap_or(socket).to_owned(),
            sender: ListenerSender::default(),
            untold: Vec::new(),
            ends_wait_until: None,
            had_no_room: false,
        }
    }

    /// Remembers the process that opened a Hit, if it is known.
    pub(super) fn remember(&mut self, opener: Option<WatchedProcess>) {
        self.process = opener.or(self.process.take());
    }

    /// Forgets the last process, and returns it if it also opened the next Hit.
    pub(super) fn take_if_it_is(&mut self, opener: &ProcessIdentity) -> Option<WatchedProcess> {
        self.process
            .take()
            .filter(|known| known.is(opener.pid, opener.start_ticks))
    }

    /// Offers the slot if an offer is due and it `has_room` for another caller, and reports the Hits that have ended.
    pub(super) fn turn(&mut self, now: Moment, slot: &mut Slot, admission: &mut Admission, has_room: bool) {
        let pid = self.process.as_ref().map(WatchedProcess::pid);
        let send = |offer| pid.is_none_or(|pid| self.offer(pid, offer));
        let is_made = admission.offer(now, slot, has_room, || random_key().ok(), send);
        self.ends_wait_until
            .take_if(|until| *until <= now || !admission.is_offer_due());
        if is_made && self.ends_wait_until.is_none() {
            self.tell_ends();
        }
    }

    /// When the next turn is due if no event arrives.
    pub(super) const fn next_deadline(&self) -> Option<Moment> {
        self.ends_wait_until
    }

    /// Sends a message to a listener. If the process is not listening, it receives the same message from the broker.
    /// Returns false if the listener's socket is full.
    pub(super) fn tell(&mut self, pid: u32, message: &Message) -> bool {
        self.had_no_room = !self.sender.send(&self.members_dir, pid, &message.encode().header);
        if !self.had_no_room && trace::is_enabled() {
            trace::message(format_args!("to listener {pid}"), message);
        }
        !self.had_no_room
    }

    /// Sends an offer, like [`tell`](Self::tell). It also reports the end of the process's last Hit, because few
    /// messages fit into the socket of a busy listener (`net.unix.max_dgram_qlen`).
    fn offer(&mut self, pid: u32, mut message: Message) -> bool {
        let ended = match self.untold.last() {
            Some((to, Message::Released(Released { hit }))) if *to == pid => Some(*hit),
            _ => None,
        };
        if let Message::Opened(Opened { offer: Some(offer), .. }) = &mut message {
            offer.ended = ended;
        }
        let is_told = self.tell(pid, &message);
        if is_told && ended.is_some() {
            self.untold.pop();
        }
        is_told
    }

    /// Queues the end of a Hit, which the broker may not know about, for the next [`turn`](Self::turn). If the slot
    /// ended the Hit, `closed` says why and is the only message sent, because few messages fit into a busy listener's
    /// socket.
    pub(super) fn add_end(&mut self, hit: HitKey, closed: Option<Message>) {
        let closed =
            closed.filter(|closed| !matches!(closed, Message::Closed(end) if end.reason == ClosedReason::Done));
        self.ends_wait_until = (closed.is_none() && self.untold.is_empty()).then(|| clock::now() + END_WAITS_FOR);
        if let Some(process) = &self.process
            && self.untold.len() < UNTOLD_MAX
        {
            self.untold
                .push((process.pid(), closed.unwrap_or(Message::Released(Released { hit }))));
        }
    }

    /// Reports the ends of Hits to the listeners that have room.
    fn tell_ends(&mut self) {
        for (pid, end) in std::mem::take(&mut self.untold) {
            if !self.tell(pid, &end) {
                self.untold.push((pid, end));
            }
        }
    }

    /// Whether a message was held up by a full socket since the last call.
    pub(super) const fn take_no_room(&mut self) -> bool {
        std::mem::replace(&mut self.had_no_room, false)
    }

    /// Makes `poll` return when the recipient of the last message has room.
    pub(super) fn wait_for_room<'a>(&'a self, poll: &mut Poll<'a>) {
        if let Some(socket) = self.sender.socket() {
            poll.fd(socket, Interest::WRITE);
        }
    }

    /// Hands a caller's connection back, along with everything that was read from it. Returns whether the listener
    /// received it.
    pub(super) fn hand_back(&self, connection: BorrowedFd<'_>, hit: HitKey, read: &[u8]) -> bool {
        let listener = match self.leased {
            Some((leased, opener)) if leased == hit => Some(opener),
            _ => self.process.as_ref().map(WatchedProcess::pid),
        };
        listener.is_some_and(|pid| handover::hand_back(&self.members_dir, pid, connection, hit, read).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::message::Offer;

    use super::*;
    use crate::sockets::handover::ListenerInbox;

    #[test]
    fn an_offer_reports_the_last_end_as_soon_as_the_listener_has_room() {
        let (dir, pid, hit) = (
            tempfile::tempdir().unwrap(),
            std::process::id(),
            HitKey::from_bytes([7; 16]),
        );
        let answers = ListenerInbox::new(dir.path()).unwrap();
        let mut listeners = ListenerLink::beside(&dir.path().join("slot"));
        let offer = |ended| {
            let offer = Offer {
                pool: "default".to_owned(),
                ended,
                ..Offer::default()
            };
            Message::Opened(Opened {
                hit: HitKey::from_bytes([8; 16]),
                host: "alpha".to_owned(),
                offer: Some(offer),
                ..Opened::default()
            })
        };
        let has_room = |listeners: &ListenerLink| {
            let mut poll = Poll::new();
            listeners.wait_for_room(&mut poll);
            !poll.wait(Some(Duration::ZERO)).unwrap().is_empty()
        };
        while listeners.offer(pid, offer(None)) {}
        listeners.untold.push((pid, Message::Released(Released { hit })));
        assert!(!listeners.offer(pid, offer(None)) && listeners.take_no_room() && !has_room(&listeners));
        while answers.take().is_some() {}
        assert!(has_room(&listeners) && listeners.offer(pid, offer(None)));
        listeners.tell_ends();
        assert_eq!(answers.take(), Some(offer(Some(hit)).encode().header));
        assert_eq!(answers.take(), None);
    }
}
