//! Once faults stop and a supervisor has restarted what exited, a host returns to the state of a fresh start. These
//! tests kill every kind of process in every kind of surroundings, and then look again.

mod causes;
mod site;
mod state;

use harness::Test;
use support::rng::Rng;

use self::site::{Site, Surroundings, Victim};
use crate::{named, test};

const NEEDS: [&str; 5] = ["containers", "landlock", "cc", "hostname", "mount"];

const SURROUNDINGS: [(&str, Surroundings); 5] = [
    ("on_a_plain_host", Surroundings::PlainHost),
    ("in_a_container", Surroundings::Container),
    ("in_two_containers", Surroundings::TwoContainers),
    ("with_reboots", Surroundings::Reboot),
    ("with_new_host_names", Surroundings::NewHostName),
];

/// The broker comes last, so that its successor has to judge the remains of all the others.
const VICTIMS: [Victim; 6] = [
    Victim::Callers,
    Victim::Handlers,
    Victim::Listener,
    Victim::Workers,
    Victim::Everything,
    Victim::Broker,
];

const RANDOM_ROUNDS: usize = 8;

pub(crate) fn trials() -> Vec<Test> {
    let mut trials = causes::trials();
    trials.push(
        test(
            &["landlock", "cc"],
            a_plain_host_serves_again_after_everything_was_killed,
        )
        .default_tier(),
    );
    for (seed, (place, surroundings)) in (1..).zip(SURROUNDINGS) {
        let name = |test: &str| format!("healing::{test}_{place}");
        trials.push(named(name("after_each_kill"), &NEEDS, move || {
            after_each_kill(surroundings);
        }));
        let random = named(name("after_random_kills"), &NEEDS, move || {
            after_random_kills(surroundings, seed);
        });
        trials.push(random.release("larger storms"));
    }
    trials
}

fn a_plain_host_serves_again_after_everything_was_killed() {
    let mut site = Site::start(Surroundings::PlainHost);
    let callers = site.start_callers();
    site.kill(Victim::Everything, callers);
    site.assert_healed();
}

/// Files take most of a minute to go, so they are compared once, after the last kill.
fn after_each_kill(surroundings: Surroundings) {
    let mut site = Site::start(surroundings);
    for victim in VICTIMS {
        let callers = site.start_callers();
        site.kill(victim, callers);
        site.assert_healed();
    }
    site.assert_no_leftovers();
}

/// Later kills of a round strike while the host is still recovering from the earlier ones.
fn after_random_kills(surroundings: Surroundings, seed: u64) {
    let mut rng = Rng::new(seed);
    let mut site = Site::start(surroundings);
    for _ in 0..RANDOM_ROUNDS {
        let mut callers = site.start_callers();
        for _ in 0..rng.within(1..5) {
            site.kill(
                rng.pick(&VICTIMS.map(|victim| (1, victim))),
                std::mem::take(&mut callers),
            );
            site.run_for(rng.millis(0..600));
        }
        site.assert_healed();
    }
    site.assert_no_leftovers();
}
