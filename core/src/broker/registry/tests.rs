use super::*;
use crate::broker::testing::{peer, register};

#[test]
fn a_removed_worker_leaves_no_entries() {
    let mut registry = Registry::default();
    for incarnation in 1..=100 {
        let register = Register {
            incarnation: Incarnation(incarnation),
            ..register(1, 1)
        };
        registry.register(Moment::ZERO, peer("slot"), &register);
        registry.free_slot((register.member(), 1));
        assert!(registry.remove_worker(register.member()));
    }
    assert!(registry.pools.is_empty() && registry.peers.is_empty());
}

/// A pool of workers with one slot each. Every second one is silent.
fn pool(workers: u32) -> Registry {
    let mut registry = Registry::default();
    for number in 1..=workers {
        let register = register(number, 1);
        let heard_at = Moment::ZERO + Duration::from_secs(u64::from(number % 2) * 10);
        registry.register(heard_at, peer(&number.to_string()), &register);
        registry.free_slot((register.member(), 1));
    }
    registry
}

/// One broker serves thousands of slots, so a lease must not look at all workers.
#[test]
fn a_lease_costs_the_same_in_pools_of_all_sizes() {
    let now = Moment::ZERO + Duration::from_secs(10);
    let cost = |workers| {
        let mut registry = pool(workers);
        let take = |registry: &mut Registry| registry.take_idle(now, "default", Among::All, Duration::from_secs(3));
        let key = HitKey::from_bytes([1; 16]);
        // The first lease puts silent workers aside.
        let first = take(&mut registry).expect("an idle slot");
        registry.occupy(first, key);
        CHANGES.set(0);
        for _ in 0..10 {
            let slot = take(&mut registry).expect("an idle slot");
            registry.occupy(slot, key);
            registry.free_slot(slot);
        }
        CHANGES.get()
    };
    assert_eq!(cost(10_000), cost(40));
}

/// The slots keep their place, and need not register again.
#[test]
fn a_worker_gets_hits_only_while_its_server_works() {
    const POOL: &str = "default";
    let mut registry = Registry::default();
    let mut register = |number: u32, server, trouble: &str| {
        let register = Register {
            server,
            trouble: trouble.to_owned(),
            ..register(1, number)
        };
        registry.register(Moment::ZERO, peer(&number.to_string()), &register);
        if number > 0 {
            registry.free_slot((register.member(), number));
        }
        let idle = registry.pools(Moment::ZERO, Duration::MAX)[POOL].idle;
        let slot = registry.take_idle(Moment::ZERO, POOL, Among::All, Duration::MAX);
        if let Some(slot) = slot {
            registry.free_slot(slot);
        }
        (
            idle,
            slot.is_some(),
            registry.count(POOL).slots,
            registry.trouble_of(POOL),
        )
    };
    let (working, starting, failed) = (ServerState::Working, ServerState::Starting, ServerState::Failed);
    register(0, starting, "");
    assert_eq!(
        register(1, working, ""),
        (0, false, 1, String::new()),
        "only the control thread knows the server"
    );
    assert_eq!(register(0, working, ""), (1, true, 1, String::new()));
    assert_eq!(
        register(0, failed, "exit 1"),
        (0, false, 0, "exit 1".to_owned()),
        "clients do not wait for it"
    );
    assert_eq!(
        register(0, working, "the old server stays in use"),
        (1, true, 1, String::new())
    );
}

/// Clients that wait for a pool without a working server repeatedly ask for the reason.
#[test]
fn a_pool_names_a_failed_server_as_long_as_there_is_one() {
    let mut registry = Registry::default();
    let register = |number, server| Register {
        server,
        trouble: format!("problem {number}"),
        ..register(number, 0)
    };
    for number in 1..=3 {
        let failed = register(number, ServerState::Failed);
        registry.register(Moment::ZERO, peer(&number.to_string()), &failed);
    }
    assert_eq!(registry.trouble_of("default"), "problem 1");
    registry.remove_worker(register(1, ServerState::Failed).member());
    assert_eq!(registry.trouble_of("default"), "problem 2");
    registry.register(Moment::ZERO, peer("2"), &register(2, ServerState::Working));
    assert_eq!(registry.trouble_of("default"), "problem 3");
    registry.remove_worker(register(3, ServerState::Failed).member());
    assert_eq!(registry.trouble_of("default"), "");
    registry.remove_worker(register(2, ServerState::Failed).member());
    assert!(registry.pools.is_empty());
}

#[test]
fn ready_slots_come_first_and_resetting_ones_last() {
    use Readiness::{Ready, Resetting, Starting, Usual};
    let order = |all: [Readiness; 5]| {
        let mut registry = Registry::default();
        for (number, readiness) in (1..).zip(all) {
            let register = Register {
                readiness,
                ..register(1, number)
            };
            registry.register(Moment::ZERO, peer(&number.to_string()), &register);
            registry.free_slot((register.member(), number));
        }
        all.map(|_| {
            let slot = registry.take_idle(Moment::ZERO, "default", Among::All, Duration::from_secs(3));
            slot.expect("an idle slot").1
        })
    };
    assert_eq!(order([Usual; 5]), [1, 2, 3, 4, 5]);
    assert_eq!(order([Resetting, Ready, Starting, Ready, Usual]), [4, 2, 5, 3, 1]);
}
