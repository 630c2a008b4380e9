//! Processes are killed, stopped or ended during a request. The others must not hang, and the client must report what ran.

mod ending_clients;
mod ending_servers;
mod hung;
mod killed;
mod one_broker;
mod reconnections;
mod removed_files;
mod stopped;
mod storm;

use std::time::Duration;

use rustix::process::Signal;
use support::cluster::short_silence;

const SECOND: Duration = Duration::from_secs(1);

/// Answers the first request, and hangs in the second.
const HANGS_IN_THE_SECOND: &str = "[ $ZHIT_SEQ = 2 ] || exec cat; echo $$ > $ROOM/hangs; exec sleep 1000";

/// Creates the file `started`, waits for the file `go`, then answers with its request.
const WAITS_FOR_GO: &str = "echo $$ > $ROOM/started; until [ -e $ROOM/go ]; do sleep 0.01; done; cat";

/// Ignores SIGTERM, and never ends by itself.
const IGNORES_SIGTERM: &str = "trap '' TERM; echo $$ > $ROOM/started; while :; do sleep 0.05; done";

/// For the tests that wait until a silent process is noticed.
const SHORT_SILENCE: [&str; 4] = short_silence("500ms");

/// The signals that ask a process to end, with the exit codes that belong to them.
const END_SIGNALS: [(Signal, i32); 2] = [(Signal::INT, 130), (Signal::TERM, 143)];
