//! How many TCP clients a listener has, and whether it takes more.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// The listener's loop and the TCP thread share this, because each of them lets clients in: the loop accepts new
/// connections, and the thread resumes kept ones. An idle connection is no client.
#[derive(Debug)]
pub(super) struct Occupancy {
    clients: AtomicUsize,
    clients_max: usize,
    /// Whether kept connections may begin another Hit.
    keeps: AtomicBool,
}

impl Occupancy {
    pub(super) const fn new(clients_max: usize) -> Self {
        Self {
            clients: AtomicUsize::new(0),
            clients_max,
            keeps: AtomicBool::new(true),
        }
    }

    pub(super) fn clients(&self) -> usize {
        self.clients.load(Ordering::SeqCst)
    }

    pub(super) const fn clients_max(&self) -> usize {
        self.clients_max
    }

    pub(super) fn keeps_connections(&self) -> bool {
        self.keeps.load(Ordering::SeqCst)
    }

    /// Counts a new connection, and returns the number of clients.
    pub(super) fn on_accepted(&self) -> usize {
        self.clients.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Counts a kept connection that asks for another Hit, and returns whether it may have one. It counts either way,
    /// until [`on_left`](Self::on_left).
    pub(super) fn on_asked_again(&self) -> bool {
        // Count first: a listener that exits then either sees this client, or has already stopped keeping.
        self.on_accepted() <= self.clients_max && self.keeps_connections()
    }

    /// Notes that a client has closed its connection, or has become idle. Returns whether the listener may be waiting
    /// for that, because it is full or closing.
    pub(super) fn on_left(&self) -> bool {
        self.clients.fetch_sub(1, Ordering::SeqCst) >= self.clients_max || !self.keeps_connections()
    }

    /// Notes that the listener exits or was replaced. From now on, [`clients`](Self::clients) misses no Hit.
    pub(super) fn on_closing(&self) {
        self.keeps.store(false, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_departure_matters_only_to_a_full_or_closing_listener() {
        let occupancy = Occupancy::new(3);
        for _ in 0..3 {
            occupancy.on_accepted();
        }
        assert_eq!([occupancy.on_left(), occupancy.on_left()], [true, false]);
        occupancy.on_closing();
        assert!(occupancy.on_left());
    }
}
