//! `broker.log`, the log of a broker that was started by a worker.

use std::fs::{self, OpenOptions};
use std::io::Write as _;

use rustix::process::{Pid, Signal, kill_process};
use support::host::{Host, eventually};

/// Once its log exceeds this size, the broker renames it to `broker.log.1` and starts a new one.
const LOG_BYTES_MAX: usize = 1024 * 1024;

/// An upper bound on what the broker writes to a new log during this test.
const LINES_BYTES_MAX: usize = 64 * 1024;

#[test]
fn a_full_log_is_renamed_and_the_older_one_is_removed() {
    let mut host = Host::new();
    host.start_worker(&[]);
    host.wait_for_slots(1);
    let broker = host.elected_broker().and_then(|pid| Pid::from_raw(pid.cast_signed()));
    let broker = broker.expect("a broker");
    let log = host.runtime_dir().join("broker.log");
    let logs = || {
        let entries = fs::read_dir(host.runtime_dir()).expect("a directory").flatten();
        let logs = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("broker.log"));
        logs.map(|entry| entry.metadata().map_or(0, |found| found.len() as usize))
            .collect::<Vec<_>>()
    };
    for round in 1..=3 {
        // Pad the log, because a broker would take months to write this much.
        let mut full = OpenOptions::new().append(true).open(&log).expect("broker.log");
        full.write_all(&vec![b'.'; LOG_BYTES_MAX]).expect("space on the disk");
        eventually("a new log", || {
            // SIGHUP makes the broker reload its layout and write a log line.
            kill_process(broker, Signal::HUP).expect("the broker runs");
            let text = fs::read_to_string(&log).ok()?;
            (text.len() < LINES_BYTES_MAX && text.contains("the layout was read again")).then_some(())
        });
        let sizes = logs();
        assert_eq!(sizes.len(), 2, "round {round}: {sizes:?}");
        assert!(
            sizes.iter().sum::<usize>() < LOG_BYTES_MAX + 2 * LINES_BYTES_MAX,
            "{sizes:?}"
        );
    }
    host.stop();
}
