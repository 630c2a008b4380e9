//! Decides what dead processes have left behind, and removes it.
//!
//! # The rule
//!
//! - **An owner has ended if its lock is free, or its pidfd says so.** Nothing else counts as evidence: pids and
//!   namespace numbers are reused, and any process can sleep for longer than a timer. A later worker with the same
//!   number proves nothing either, because the lock file may have been replaced.
//! - **A process that still runs vetoes a free lock.** It must have the same container, pid and start time, which
//!   a worker's state file records. Temporary directories have no such file, but nothing recreates them without a lock.
//!   A directory that does not look like zhit's may be a script's, so the pid in its name is enough to keep it.
//! - **The lock is the last of an owner's traces to go.** Without it, nobody could tell that the others are leftovers.
//! - **Whatever cannot be removed or bound now is tried again later.** Daemons *sweep* every [`SWEEP_EVERY`].
//!
//! When in doubt, a leftover stays, and `man/source/notes/broker.txt` tells users so. In particular, no sweep trusts
//! the locks of a network file system, and no removal enters a mount point.
//!
//! # What zhit creates
//!
//! An owner that exits cleanly removes its own things, unless they are *kept*. Paths are relative to the
//! [host's directory](super).
//!
//! | what | owner, and the sign of its life | who removes it after the owner was killed |
//! |---|---|---|
//! | the directory, `members/`, `scratch/`, `host.lock`, `BASE/.starting` | all of the host's daemons: locks | kept, because replacing a lock file would hide their locks |
//! | `broker.state` | the host: its roles and the directory's lock | the next broker takes it over; another host's broker removes it ([`hosts`]) |
//! | `broker.sock`, `layout`, `hosts`; the first and last also for the group in `BASE` | the broker: its role | the next broker replaces them |
//! | `broker.log`, `broker.log.1`, `crashes/`, `drained` | the host | kept; their size is limited |
//! | `.unfinished-…`, a file that has no name yet | its writer: the file's lock | a sweep of this or another host's broker |
//! | `BASE/.failed-start-…` | a socket unit's service | the next start that works |
//! | `BASE/.this-host-…` | the daemons of the directory that it names: their roles | the next daemon, before it takes a role |
//! | `members/w3.INCARNATION`, a worker's state | the worker: the lock on its directory | the broker, after two ttls (rule O4), even after a clean exit |
//! | `scratch/w3.INCARNATION/` | the worker: this lock | the broker empties it, and removes it after the state file; a start without space, or another host's broker, empties it |
//! | a Hit's directory in there | the worker | as above. The living worker sweeps those that it failed to remove ([`FailedRemovals`]) |
//! | `members/w3.2…` and `scratch/w3.s1`, the sockets of slots and servers | the worker: its number, and a listening socket | the broker, or the next worker with that number |
//! | `members/c.PID…`, a listener's inboxes | the listener: a bound socket | the next listener |
//! | a listener's socket, and `.zhit-lock-NAME` beside it | the listener: a listening socket, and that file's lock | the next listener at that path. The living one touches its socket, so that cleaners spare it |
//! | `zhit-sandbox-…/` in a temporary directory | the worker: its lock | a start or a sweep of a worker with a sandbox |
//! | a private directory in there | the worker | as above. The living worker sweeps those that it failed to remove |
//! | `zhit-local-…/` in a temporary directory | `client --local`: its lock | the next such client, once no handler uses it |
//! | a Python pool's folder, and `failed-starts/…` | the keeper or the application: their locks | the next keeper (`python/zhit/_keeper/`) |
//! | ports | a broker, listener or slot | the kernel. A slot that found no direct port tries again at a lease |
//! | a handler, server or template; the command of `--hold` or `listen` | its parent | the kernel |
//! | the processes that a handler or server started | the worker | a broker in its container, or the next worker there ([`groups`]) |
//! | a broker that a worker started | the host | it exits once it is unused |
//! | recordings, access logs, job logs, keys and core files | the user | kept |
//! | `.zhit-….new` beside a socket, `.zhit-….part` beside the file of `--into`, and the empty control group `zhit-kill.…` | a process in the middle of that step, which has no lock | nobody, because the owner may be alive |

mod failed_removals;
mod groups;
mod hosts;
mod sweeper;
mod workers;

use std::fs::{File, TryLockError};
use std::io;

use zhit_core::protocol::WorkerInstance;

pub use failed_removals::FailedRemovals;
pub use groups::{has_groups, kill_handlers_of, kill_handlers_of_ended_workers};
pub use hosts::{AbandonedHost, MayLackSpace, with_space};
pub use sweeper::{SWEEP_EVERY, Sweeper};
pub(super) use workers::clean_up_number;
pub use workers::{clean_up_after, dead_workers_without_file, remove_state_file, remove_unfinished_files};

use super::state::WorkerFile;
use super::{HostLock, Role, RuntimeDir};
use crate::os::Life;

/// Whether a worker is alive. Its locks show this even if it runs in another container.
///
/// A free byte in the lock file does not prove that the worker has exited: another program may have removed the file,
/// leaving the lock on the removed one. The lock on the worker's own directory therefore takes precedence.
pub fn life_of_worker(dir: &RuntimeDir, member: WorkerInstance) -> Life {
    let error = match File::open(workers::directory_of(dir, member)) {
        Ok(scratch) => {
            return match scratch.try_lock_shared() {
                // The directory may have been replaced.
                Ok(()) if WorkerFile::process(dir, member) == Some(Life::Runs) => Life::Runs,
                Ok(()) => Life::Ended,
                Err(TryLockError::WouldBlock) => Life::Runs,
                Err(TryLockError::Error(error)) => Life::Unknown(error.to_string()),
            };
        }
        Err(error) => error,
    };
    let role = Role::worker(member.worker);
    let holder = HostLock::find(dir).and_then(|lock| lock.map(|lock| lock.process_with(role)).transpose());
    match holder {
        Ok(Some(None)) if may_have_process(dir, member) => Life::Runs,
        Ok(Some(None)) if error.kind() == io::ErrorKind::NotFound => Life::Ended,
        // A worker removes its directory when it exits.
        _ if WorkerFile::has_left(dir, member) => Life::Ended,
        Err(error) => Life::Unknown(error.to_string()),
        // A worker with this number is alive, but it may be a later one.
        Ok(_) => Life::Unknown(format!("its scratch directory cannot be opened: {error}")),
    }
}

/// Whether the worker's process runs in this container, or `/proc` hides a process that has its pid.
fn may_have_process(dir: &RuntimeDir, member: WorkerInstance) -> bool {
    WorkerFile::process(dir, member).is_some_and(|life| life != Life::Ended)
}

#[cfg(test)]
mod tests;
