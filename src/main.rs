//! Parses the command line, runs the command on a new thread, and exits. The main thread handles signals.

use std::process::ExitCode;

use zhit::cli::{self, failed_start, roles};
use zhit::client::tally;
use zhit::os::signals::Unfinished;
use zhit::os::{clock, signals};
use zhit::term;
use zhit_core::Exit;

fn main() -> ExitCode {
    let command = cli::parse();
    let started_at = clock::now();
    let callers = failed_start::callers_of(&command);
    let exit = match roles::run(command) {
        Ok(exit) => exit,
        // The command's thread did not stop in time; it ends with the process.
        Err(Unfinished::Signalled(signal)) => Exit::of_signal(signal),
        Err(error) => {
            term::error(&error);
            Exit::Usage
        }
    };
    // A signal during the start means a stop or a restart, which is no failure.
    if let Some(callers) = callers
        && !matches!(exit, Exit::Success | Exit::Signal(_))
    {
        failed_start::refuse(callers, started_at);
    }
    tally::end_call(exit);
    if let Exit::Signal(signal) = exit {
        term::log::flush(term::log::HURRIED_FLUSH_MAX);
        signals::end_by_signal(signal);
    } else {
        term::log::flush(term::log::FLUSH_MAX);
    }
    exit.code().into()
}
