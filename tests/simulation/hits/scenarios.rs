//! Fixed plans for cases that seeds rarely reach.

use std::time::Duration;

use zhit_core::protocol::Moment;
use zhit_core::protocol::route::Routing;
use zhit_core::session::Outcome;

use super::plan::{ClientPlan, Cut, Node, Plan, WorkerPlan};
use super::world::World;

/// The opener misses OPENED, and is cut off for longer than the broker remembers a key. If the second client could use
/// the Hit meanwhile, the opener would later open a second Hit under the same key.
#[test]
fn a_hit_is_taken_over_only_after_its_opener_has_revealed_the_key() {
    let starts_at = Moment::ZERO + Duration::from_millis(100);
    let heals_at = starts_at + Duration::from_secs(20);
    let opener = ClientPlan {
        hit: 0,
        attaches: false,
        detaches: true,
        is_caller: false,
        pool: 0,
        starts_at,
        wait: Duration::from_secs(60),
        ttl: Duration::from_secs(5),
        timeout: None,
        requests: vec![100],
        chunk_max: u64::MAX,
        chunk_pause: Duration::ZERO,
        request_pause: Duration::ZERO,
        slow_reads: None,
        crashes_at: None,
        abandons_at: None,
        routing: Routing::Direct,
    };
    let second = ClientPlan {
        attaches: true,
        detaches: false,
        starts_at: starts_at + Duration::from_secs(1),
        ..opener.clone()
    };
    let plan = Plan {
        heals_at,
        workers: vec![WorkerPlan {
            id: 1,
            pool: 0,
            slots: 2,
            starts_at: Moment::ZERO,
            dies_at: None,
            drains_at: None,
            grace: Duration::from_secs(1),
            server_fails: None,
        }],
        clients: vec![opener, second],
        cuts: vec![Cut {
            node: Node::Client(0),
            from: starts_at + Duration::from_micros(1),
            until: heals_at,
        }],
        ..Plan::default()
    };
    let mut world = World::new(plan, false);
    world.run().unwrap();
    assert!(world.clients[1].plan.starts_at >= heals_at);
    for client in &world.clients {
        assert_eq!(client.outcome, Some(Outcome::Done), "client {}", client.index);
    }
}
