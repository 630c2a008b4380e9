use std::assert_matches;
use std::process::Command;

use nix::sys::signal::kill;
use nix::unistd::Pid;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::*;

fn woken(waker: &Waker) -> bool {
    let limit = Timespec::try_from(Duration::from_secs(20)).unwrap();
    let woken = poll(&mut [PollFd::new(waker, PollFlags::IN)], Some(&limit)) == Ok(1);
    waker.drain();
    woken
}

#[test]
fn each_signal_raises_the_stage_and_wakes_the_threads() {
    let (stop, early, late) = (Stop::default(), Waker::new().unwrap(), Waker::new().unwrap());
    stop.register(&early);
    assert_eq!((stop.stage(), stop.signal()), (0, 0));
    stop.raise(SIGTERM);
    assert_eq!((stop.stage(), stop.signal()), (1, SIGTERM));
    assert!(woken(&early));
    stop.register(&late);
    assert!(woken(&late), "a waker that registers later is woken at once");
    stop.raise(SIGINT);
    stop.raise(SIGINT);
    assert_eq!((stop.stage(), stop.signal()), (2, SIGTERM));
    assert!(woken(&early));
}

#[test]
fn the_same_signal_within_50_ms_counts_once() {
    let mut last = LastSignal::NONE;
    let mut is_another = |ms: u64, signal| is_another(&mut last, Moment::from_micros(ms * 1000), signal);
    assert!(is_another(0, SIGTERM));
    assert!(!is_another(1, SIGTERM));
    assert!(is_another(1, SIGINT), "another signal");
    assert!(!is_another(40, SIGINT));
    assert!(is_another(60, SIGINT), "a key that is held down");
}

#[test]
fn signals_reach_the_role_and_its_result_is_returned() {
    // Two signals of one kind would merge while they are blocked. So wait until this thread handles them.
    let status = format!("/proc/self/task/{}/status", rustix::thread::gettid());
    let is_blocked = move || {
        let status = std::fs::read_to_string(&status).unwrap();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigBlk:")).unwrap();
        u64::from_str_radix(mask.trim(), 16).unwrap() >> (SIGTERM - 1) & 1 == 1
    };
    let send = move |signal| {
        while is_blocked() {
            thread::yield_now();
        }
        kill(Pid::this(), signal).unwrap();
    };
    let send_polite = send.clone();
    let ended = run_role("polite", Hangup::Reload, move |stop| {
        let waker = Waker::new().unwrap();
        stop.register(&waker);
        send_polite(Signal::SIGHUP);
        assert!(woken(&waker));
        let after_hangup = (stop.take_reload(), stop.stage());
        send_polite(Signal::SIGTERM);
        assert!(woken(&waker));
        (after_hangup, (stop.stage(), stop.signal()))
    });
    assert_eq!(ended.unwrap(), ((true, 0), (1, SIGTERM)));

    let (hold, wait) = mpsc::channel::<()>();
    let stuck = run_role("stuck", Hangup::End, move |stop| {
        let waker = Waker::new().unwrap();
        stop.register(&waker);
        send(Signal::SIGTERM);
        assert!(woken(&waker));
        send(Signal::SIGINT);
        wait.recv().ok()
    });
    assert_matches!(stuck, Err(Unfinished::Signalled(SIGTERM)));
    drop(hold);

    assert_eq!(run_role("quiet", Hangup::End, |_| 7).unwrap(), 7);
    let panicked = panic::catch_unwind(|| run_role("broken", Hangup::End, |_| panic!("on purpose")));
    assert!(panicked.is_err());
}

#[test]
fn threads_block_signals_and_their_child_processes_do_not() {
    let thread = spawn("blocked", move || {
        let mask = SigSet::thread_get_mask().unwrap();
        assert!(mask.contains(Signal::SIGTERM) && mask.contains(Signal::SIGINT) && !mask.contains(Signal::SIGSEGV));
        let output = unblocked(|| Command::new("grep").args(["SigBlk", "/proc/self/status"]).output());
        assert_eq!(output.unwrap().stdout, b"SigBlk:\t0000000000000000\n");
        assert!(SigSet::thread_get_mask().unwrap().contains(Signal::SIGTERM));
    });
    thread.unwrap().join().unwrap();
}
