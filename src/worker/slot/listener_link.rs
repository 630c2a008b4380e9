//! The link of a slot to the listener whose page it has served last: offers (rule O7), the ends of Hits, and connections that return.

use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use zhit_core::protocol::message::{ClosedReason, Opened, ProcessIdentity, Released};
use zhit_core::protocol::{HitKey, Message, Moment};
use zhit_core::slot::{Offering, Slot};

use crate::net::{Interest, Poll};
use crate::os::{WatchedProcess, clock, random_key};
use crate::sockets::handover::{self, ListenerSender};

/// How many ends of Hits to remember for listeners that do not read. Usually, such a listener is stopped.
const UNTOLD_MAX: usize = 64;

/// The end of a Hit waits so long for the next offer, while the server cleans up. One message then wakes the listener, instead of two.
const END_WAITS_FOR: Duration = Duration::from_millis(5);

/// The link. It names listeners by their process ids.
pub(super) struct ListenerLink {
    /// The process that opened the last Hit, or passed the current page. Its next Hit may come soon, and opening a pidfd takes longer than
    /// a small request.
    process: Option<WatchedProcess>,
    /// The next offer to this process.
    pub(super) offering: Offering,
    /// The last leased Hit, and the process that opened it. Its page may have to go back before that process is [kept](Self::remember).
    pub(super) leased: Option<(HitKey, u32)>,
    /// The directory with the sockets of all listeners.
    members: PathBuf,
    sender: ListenerSender,
    /// Ends of Hits that their listeners do not know yet.
    untold: Vec<(u32, Message)>,
    /// Until when they wait for the next offer.
    ends_wait_until: Option<Moment>,
    /// Whether the listener of the last message had no room.
    had_no_room: bool,
}

impl ListenerLink {
    /// The link of the slot that has this socket.
    pub(super) fn beside(socket: &Path) -> Self {
        Self {
            process: None,
            offering: Offering::No,
            leased: None,
            members: socket.parent().unwrap_or(socket).to_owned(),
            sender: ListenerSender::default(),
            untold: Vec::new(),
            ends_wait_until: None,
            had_no_room: false,
        }
    }

    /// Keeps the process that has opened a Hit, if it is known.
    pub(super) fn remember(&mut self, opener: Option<WatchedProcess>) {
        self.process = opener.or(self.process.take());
    }

    /// Forgets the last process, and returns it if it has opened the next Hit, too.
    pub(super) fn take_if_it_is(&mut self, opener: &ProcessIdentity) -> Option<WatchedProcess> {
        self.process
            .take()
            .filter(|known| known.is(opener.pid, opener.start_ticks))
    }

    /// Offers the slot if that is due and it `has_room` for another page, and reports the ends of Hits.
    pub(super) fn turn(&mut self, now: Moment, slot: &mut Slot, has_room: bool) {
        let (mut offering, pid) = (self.offering, self.process.as_ref().map(WatchedProcess::pid));
        let send = |offer| pid.is_none_or(|pid| self.offer(pid, offer));
        let is_made = !has_room || offering.make(now, slot, || random_key().ok(), send);
        self.ends_wait_until
            .take_if(|until| *until <= now || offering != Offering::Due);
        if is_made && self.ends_wait_until.is_none() {
            self.tell_ends();
        }
        self.offering = offering;
    }

    /// When the next turn is due without an event.
    pub(super) const fn next_deadline(&self) -> Option<Moment> {
        self.ends_wait_until
    }

    /// Sends a message. If the process does not listen, it gets the same message from the broker. Returns false if the process must
    /// first read others.
    pub(super) fn tell(&mut self, pid: u32, message: &Message) -> bool {
        self.had_no_room = !self.sender.tell(&self.members, pid, &message.encode().header);
        !self.had_no_room
    }

    /// Sends an offer, like [`tell`](Self::tell). It also reports the end of the process's last Hit, because few messages fit into the
    /// socket of a busy listener (`net.unix.max_dgram_qlen`).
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

    /// Remembers the end of a Hit, which the broker may not know, for the next [`turn`](Self::turn). `closed`: why the slot has ended it.
    /// That message is enough then, and few fit into the socket of a busy listener.
    pub(super) fn add_end(&mut self, hit: HitKey, closed: Option<Message>) {
        let closed =
            closed.filter(|closed| !matches!(closed, Message::Closed(end) if end.reason == ClosedReason::Done));
        self.ends_wait_until = (closed.is_none() && self.untold.is_empty()).then(|| clock::now() + END_WAITS_FOR);
        if let Some(process) = self.process.as_ref().filter(|_| self.untold.len() < UNTOLD_MAX) {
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

    /// Whether a message has found no room since the last call.
    pub(super) const fn take_no_room(&mut self) -> bool {
        std::mem::replace(&mut self.had_no_room, false)
    }

    /// Ends the wait when the listener of the last message has room.
    pub(super) fn wait_for_room<'a>(&'a self, poll: &mut Poll<'a>) {
        if let Some(socket) = self.sender.socket() {
            poll.fd(socket, Interest::WRITE);
        }
    }

    /// Hands a page's connection back, with all that was read from it. Returns whether the listener has got it.
    pub(super) fn hand_back(&self, connection: BorrowedFd<'_>, hit: HitKey, read: &[u8]) -> bool {
        let listener = match self.leased {
            Some((leased, opener)) if leased == hit => Some(opener),
            _ => self.process.as_ref().map(WatchedProcess::pid),
        };
        listener.is_some_and(|pid| handover::hand_back(&self.members, pid, connection, hit, read).is_ok())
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
