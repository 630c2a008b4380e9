use std::io::Read as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use rustix::process::Pid;
use zhit_core::state::SlotState;

use super::*;

fn dead(group: u32, started: u64) -> WorkerState {
    let group = Some((group, started));
    WorkerState {
        session: session(),
        slots: vec![SlotState { last: None, group }],
        ..WorkerState::default()
    }
}

fn session() -> u32 {
    Stat::of(std::process::id()).unwrap().session
}

fn pipeline(script: &str) -> Child {
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).stdout(Stdio::piped()).process_group(0);
    shell.spawn().unwrap()
}

/// Waits until the group has `count` living processes.
fn wait_for(group: u32, started: u64, count: usize) {
    let until = clock::now() + Duration::from_secs(20);
    let groups = groups_of(&dead(group, started)).collect();
    while all_processes().filter(|(pid, _)| is_in(&groups, *pid)).count() != count {
        assert!(clock::now() < until, "not {count} processes in group {group}");
        std::thread::yield_now();
    }
}

#[test]
fn all_processes_of_a_pipeline_are_killed_and_no_others() {
    let mut ours = pipeline("sleep 1000 | sleep 1000; :");
    let mut others = pipeline("exec sleep 1000");
    let (group, other) = (ours.id(), others.id());
    let started = Stat::of(group).unwrap().start_ticks;
    wait_for(group, started, 3);
    assert_eq!(
        kill_groups([&dead(group, started + 1)]),
        0,
        "another group has this number"
    );
    assert_eq!(kill_groups([&dead(group, started)]), 3);
    wait_for(group, started, 0);
    assert!(others.try_wait().unwrap().is_none());
    ours.wait().unwrap();
    assert_eq!(kill_groups([&dead(other, 0)]), 0);
    others.kill().unwrap();
    others.wait().unwrap();
}

#[test]
fn a_group_without_its_leader_is_killed() {
    let mut leader = pipeline("sleep 1000 & exec sleep 1000");
    let group = leader.id();
    let started = Stat::of(group).unwrap().start_ticks;
    wait_for(group, started, 2);
    leader.kill().unwrap();
    leader.wait().unwrap();
    let another = WorkerState {
        session: session() + 1,
        ..dead(group, started)
    };
    assert_eq!(kill_groups([&another]), 0, "a later group with the same number");
    assert_eq!(kill_groups([&dead(group, started)]), 1);
    wait_for(group, started, 0);
}

#[test]
fn a_process_that_outlives_its_handler_is_not_killed_with_the_group() {
    let mut leader = pipeline("ZHIT_KEEP=1 sh -c 'echo; exec sleep 1000' & exec sleep 1000");
    let group = leader.id();
    let started = Stat::of(group).unwrap().start_ticks;
    // The process writes a line when it has its own environment.
    leader.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    assert_eq!(kill_groups([&dead(group, started)]), 1);
    wait_for(group, started, 1);
    leader.wait().unwrap();
    rustix::process::kill_process_group(Pid::from_raw(group.cast_signed()).unwrap(), Signal::KILL).unwrap();
}
