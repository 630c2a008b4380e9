//! The exit codes of `--exit-status`, which keeps the program's failures apart from zhit's own.

use zhit_core::Exit;
use zhit_core::protocol::Status;

/// The code for all of zhit's own failures, as in ssh.
pub const OWN_FAILURE: Exit = Exit::Command(255);

/// The code for a failed request.
pub(super) const fn of_request(status: Status) -> Exit {
    match status {
        Status::Exit(code @ 1..) => Exit::Command(code),
        Status::Signal(signal) => Exit::Command(Exit::Signal(signal).code()),
        _ => OWN_FAILURE,
    }
}

/// The code for a client that would otherwise end with `exit`.
pub const fn of_client(exit: Exit) -> Exit {
    match exit {
        Exit::Success | Exit::Command(_) | Exit::Signal(_) => exit,
        _ => OWN_FAILURE,
    }
}
