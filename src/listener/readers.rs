//! Counts the bytes that a listener holds for clients whose Hits are over. The connections stay with the listener.

use std::collections::BTreeMap;

use super::table::Id;

/// If the listener holds so many bytes, new Hits wait. A client can leave up to 4 MiB unread.
const UNREAD_BYTES_MAX: usize = 256 << 20;

/// The clients that have not read all of their last replies.
#[derive(Debug, Default)]
pub(super) struct Readers {
    unread: BTreeMap<Id, usize>,
    total: usize,
    has_freed: bool,
}

impl Readers {
    /// The listener holds this many bytes for a client.
    pub(super) fn set(&mut self, id: Id, bytes: usize) {
        let was_full = self.is_full();
        self.total = self.total + bytes - self.unread.remove(&id).unwrap_or(0);
        if bytes > 0 {
            self.unread.insert(id, bytes);
        }
        self.has_freed |= was_full && !self.is_full();
    }

    /// Whether new Hits must wait.
    pub(super) const fn is_full(&self) -> bool {
        self.total >= UNREAD_BYTES_MAX
    }

    /// Whether there is room again since the last call.
    pub(super) const fn take_freed(&mut self) -> bool {
        std::mem::replace(&mut self.has_freed, false)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = Id> {
        self.unread.keys().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_hits_wait_until_a_client_has_read_on() {
        let mut readers = Readers::default();
        readers.set(Id(1), UNREAD_BYTES_MAX - 10);
        readers.set(Id(2), 10);
        assert!(readers.is_full() && !readers.take_freed());
        readers.set(Id(2), 0);
        assert!(!readers.is_full() && readers.take_freed());
        assert_eq!(readers.ids().collect::<Vec<_>>(), [Id(1)]);
    }
}
