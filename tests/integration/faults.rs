//! Kills, stops or shuts down processes during a request. The remaining processes must not hang, and the client must
//! report what ran.

mod ending_clients;
mod ending_servers;
mod hung;
mod killed;
mod lost_holds;
mod one_broker;
mod reconnections;
mod removed_files;
mod returning_resources;
mod stopped;
mod storm;

use std::time::Duration;

use rustix::process::Signal;
use support::cluster::short_silence;

const SECOND: Duration = Duration::from_secs(1);

/// A handler that answers the first request and hangs on the second.
const HANGS_IN_THE_SECOND: &str = "[ $ZHIT_SEQ = 2 ] || exec cat; echo $$ > $ROOM/hangs; exec sleep 1000";

/// A handler that creates the file `started`, waits for the file `go`, then echoes its request.
const WAITS_FOR_GO: &str = "echo $$ > $ROOM/started; until [ -e $ROOM/go ]; do sleep 0.01; done; cat";

/// A handler that ignores SIGTERM and never exits.
const IGNORES_SIGTERM: &str = "trap '' TERM; echo $$ > $ROOM/started; while :; do sleep 0.05; done";

/// A short silence limit, for tests that wait for a silent process to be noticed.
const SHORT_SILENCE: [&str; 4] = short_silence("500ms");

/// The signals that ask a process to exit, each with the exit code that a shell reports for it.
const END_SIGNALS: [(Signal, i32); 2] = [(Signal::INT, 130), (Signal::TERM, 143)];
