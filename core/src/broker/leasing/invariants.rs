//! Checks that the leases, the queue and the registry agree, for tests.

use super::Leasing;
use crate::broker::registry::Registry;

impl Leasing {
    pub(in crate::broker) fn check_invariants(&self, registry: &Registry) {
        self.leases.check_invariants();
        self.queue.check_invariants();
        for (hit, lease) in self.leases.iter() {
            assert!(self.queue.get(hit).is_none(), "{} is both leased and queued", hit.id());
            assert!(
                registry.peer_of(lease.slot()).is_some(),
                "{} is leased to an unregistered slot",
                hit.id()
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::broker::Machine;
    use crate::broker::queue::PendingOpen;
    use crate::broker::testing::{config, peer, receive, register};
    use crate::corruption::{Corruption, assert_noticed};
    use crate::protocol::message::{Open, Terms};
    use crate::protocol::{Attach, HitKey, Message, Moment};

    const NOW: Moment = Moment::from_micros(60_000_000);

    fn open() -> Open {
        Open {
            hit: HitKey::from_bytes([1; 16]),
            attach: Attach(1),
            terms: Terms {
                pool: "default".to_owned(),
                ..Terms::default()
            },
            ..Open::default()
        }
    }

    fn one_lease() -> Machine {
        let mut machine = Machine::new(NOW, config("alpha", 10));
        receive(&mut machine, NOW, peer("slot"), Message::Register(register(1, 1)));
        receive(&mut machine, NOW, peer("client"), Message::Open(open()));
        machine
    }

    #[test]
    fn corruption_is_noticed() {
        let corruptions: &[Corruption<Machine>] = &[
            ("both leased and queued", |machine| {
                let pending = PendingOpen::new(NOW, peer("client"), &open());
                machine.leasing.queue.enqueue(pending, false);
            }),
            ("unregistered slot", |machine| {
                machine.shared.registry.remove_worker(register(1, 1).member());
            }),
        ];
        assert_noticed(one_lease, Machine::check_invariants, corruptions);
    }
}
