//! Sends messages and connections directly to the listeners of this host.

use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};

use zhit_core::protocol::message::{Opened, Released};
use zhit_core::protocol::{HitKey, Message};

use crate::net::{Interest, Poll};
use crate::sockets::handover::{self, Teller};

/// How many ends of Hits to remember for listeners that do not read. Usually, such a listener is stopped.
const UNTOLD_MAX: usize = 64;

/// The listeners, by their process ids.
pub(crate) struct Listeners {
    /// The directory with their sockets.
    members: PathBuf,
    teller: Teller,
    /// Ends of Hits that their listeners do not know yet.
    untold: Vec<(u32, Message)>,
    /// Whether the listener of the last message had no room.
    had_no_room: bool,
}

impl Listeners {
    /// The listeners of the host on which a slot has this socket.
    pub(crate) fn beside(socket: &Path) -> Self {
        Self {
            members: socket.parent().unwrap_or(socket).to_owned(),
            teller: Teller::default(),
            untold: Vec::new(),
            had_no_room: false,
        }
    }

    /// Sends a message. If the process does not listen, it gets the same message from the broker. Returns false if the process must
    /// first read others.
    pub(crate) fn tell(&mut self, pid: u32, message: &Message) -> bool {
        self.had_no_room = !self.teller.tell(&self.members, pid, &message.encode().header);
        !self.had_no_room
    }

    /// Sends an offer, like [`tell`](Self::tell). It also reports the end of the process's last Hit, because few messages fit into the
    /// socket of a busy listener (`net.unix.max_dgram_qlen`).
    pub(crate) fn offer(&mut self, pid: u32, mut message: Message) -> bool {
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

    /// Remembers the end of a Hit that the broker may not know. The next [`offer`](Self::offer) or [`tell_ends`](Self::tell_ends)
    /// reports it.
    pub(crate) fn add_end(&mut self, pid: u32, end: Message) {
        if self.untold.len() < UNTOLD_MAX {
            self.untold.push((pid, end));
        }
    }

    /// Reports the ends of Hits to the listeners that have room.
    pub(crate) fn tell_ends(&mut self) {
        for (pid, end) in std::mem::take(&mut self.untold) {
            if !self.tell(pid, &end) {
                self.untold.push((pid, end));
            }
        }
    }

    /// Whether a message has found no room since the last call.
    pub(crate) const fn take_no_room(&mut self) -> bool {
        std::mem::replace(&mut self.had_no_room, false)
    }

    /// Ends the wait when the listener of the last message has room.
    pub(crate) fn wait_for_room<'a>(&'a self, poll: &mut Poll<'a>) {
        if let Some(socket) = self.teller.socket() {
            poll.fd(socket, Interest::WRITE);
        }
    }

    /// Returns a client's connection, with all that was read from it. Returns whether the process has got it.
    pub(crate) fn give_back(&self, pid: u32, connection: BorrowedFd<'_>, hit: HitKey, read: &[u8]) -> bool {
        handover::hand_back(&self.members, pid, connection, hit, read).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use zhit_core::protocol::message::Offer;

    use super::*;
    use crate::sockets::handover::Answers;

    #[test]
    fn an_offer_reports_the_last_end_as_soon_as_the_listener_has_room() {
        let (dir, pid, hit) = (
            tempfile::tempdir().unwrap(),
            std::process::id(),
            HitKey::from_bytes([7; 16]),
        );
        let answers = Answers::new(dir.path()).unwrap();
        let mut listeners = Listeners::beside(&dir.path().join("slot"));
        let offer = |ended| {
            let offer = Offer {
                pool: "default".to_owned(),
                timeout_ms: 0,
                ended,
            };
            Message::Opened(Opened {
                hit: HitKey::from_bytes([8; 16]),
                host: "alpha".to_owned(),
                offer: Some(offer),
                ..Opened::default()
            })
        };
        let has_room = |listeners: &Listeners| {
            let mut poll = Poll::new();
            listeners.wait_for_room(&mut poll);
            !poll.wait(Some(Duration::ZERO)).unwrap().is_empty()
        };
        while listeners.offer(pid, offer(None)) {}
        listeners.add_end(pid, Message::Released(Released { hit }));
        assert!(!listeners.offer(pid, offer(None)) && listeners.take_no_room() && !has_room(&listeners));
        while answers.take().is_some() {}
        assert!(has_room(&listeners) && listeners.offer(pid, offer(None)));
        listeners.tell_ends();
        assert_eq!(answers.take(), Some(offer(Some(hit)).encode().header));
        assert_eq!(answers.take(), None);
    }
}
