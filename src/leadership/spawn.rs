//! Starts a broker process in its own session, so that it outlives this worker and its terminal.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use rustix::io::Errno;
use zhit_core::protocol::Timing;

use crate::layout;
use crate::layout::PlaceInCluster;
use crate::os::family::KEEP;
use crate::os::{WatchedProcess, signals, spawn};
use crate::runtime::{HostLog, RuntimeDir};
use crate::term::shell;

/// Starts a broker. The new process exits immediately if the host already has one. The caller must reap it with
/// [`WatchedProcess::exited`], or a zombie remains.
///
/// # Errors
/// A message with the cause and the fix.
pub(super) fn start_broker(dir: &RuntimeDir, place: &PlaceInCluster, timing: Timing) -> Result<WatchedProcess, String> {
    let failed = |error: io::Error| {
        let limit = match error.raw_os_error().map(Errno::from_raw_os_error) {
            Some(Errno::MFILE | Errno::NFILE) => "open files (ulimit -n)",
            _ => "processes (ulimit -u)",
        };
        format!(
            "cannot start a broker: {error}; raise the limit of {limit}, or start one by hand: {} broker",
            shell::zhit()
        )
    };
    let log = HostLog::open(dir).map_err(|error| error.to_string())?;
    let mut command = Command::new(spawn::own_program());
    command
        .arg0("zhit")
        .args(["broker", "--elected", "--host", &place.dir])
        .args(["--cluster", &place.cluster])
        .args(["--interval", &format!("{}ms", timing.interval.as_millis())])
        .args(["--patience", &format!("{}ms", timing.patience.as_millis())])
        .args(["--liveness", &timing.liveness.to_string()])
        .env("ZHIT_RUNTIME_DIR", dir.base())
        // Even if a handler started this worker, the broker must outlive both, because other workers use it.
        .env(KEEP, "1")
        // Only this worker reports to its service manager.
        .env_remove("NOTIFY_SOCKET")
        // Do not inherit the worker's directory, so that it can still be deleted or unmounted.
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log);
    // The broker reads the same layout and key as this worker.
    if let Some(file) = &place.layout {
        command.arg("--layout");
        match layout::copy_of_stream(file) {
            None => command.arg(file),
            Some(copy) => command.arg(layout::STDIN).stdin(copy.map_err(failed)?),
        };
    }
    if let Some((file, _)) = &place.key {
        command.arg("--key").arg(file);
    }
    spawn::in_own_session(&mut command);
    let mut child = signals::unblocked(|| command.spawn()).map_err(failed)?;
    WatchedProcess::of_child(&child).map_err(|error| {
        // Without a descriptor, this worker could not collect the exit status.
        let _ = child.kill().and_then(|()| child.wait());
        failed(error)
    })
}
