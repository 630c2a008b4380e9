//! Recomputes the indexes of the leases, for tests.

use super::Leases;
use crate::broker::owners::HitsPerOwner;

impl Leases {
    pub(in crate::broker) fn check_invariants(&self) {
        let mut owners = HitsPerOwner::default();
        for (hit, lease) in &self.all {
            assert!(
                self.by_slot.contains(&(lease.slot, *hit)),
                "Leases::by_slot lacks {}",
                hit.id()
            );
            owners.add(&lease.owner);
        }
        assert_eq!(self.by_slot.len(), self.all.len(), "Leases::by_slot");
        assert_eq!(self.owners, owners, "Leases::owners");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::lease::Lease;
    use crate::broker::queue::PendingOpen;
    use crate::broker::testing::{peer, register};
    use crate::corruption::{Corruption, assert_noticed};
    use crate::protocol::Moment;
    use crate::protocol::limits::TTL;
    use crate::protocol::message::Open;

    fn one_lease() -> Leases {
        let open = Open::default();
        let pending = PendingOpen::new(Moment::ZERO, peer("client"), &open);
        let slot = (register(1, 1).member(), 1);
        let mut leases = Leases::default();
        leases.insert(open.hit, Lease::new(Moment::ZERO, slot, TTL, pending));
        leases
    }

    #[test]
    fn corruption_is_noticed() {
        let corruptions: &[Corruption<Leases>] = &[
            ("Leases::by_slot", |leases| leases.by_slot.clear()),
            ("Leases::by_slot", |leases| leases.all.clear()),
            ("Leases::owners", |leases| leases.owners.add("guest")),
        ];
        assert_noticed(one_lease, Leases::check_invariants, corruptions);
    }
}
