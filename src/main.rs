//! Parses the command line, runs the command on a new thread, and exits. The main thread handles signals.

use std::process::ExitCode;

use zhit::cli::{self, roles};
use zhit::os::signals;
use zhit::os::signals::Unfinished;
use zhit::term;
use zhit_core::Exit;

fn main() -> ExitCode {
    let exit = match roles::run(cli::parse()) {
        Ok(exit) => exit,
        // The command's thread did not stop in time; it ends with the process.
        Err(Unfinished::Signalled(signal)) => Exit::of_signal(signal),
        Err(error) => {
            term::error(&error);
            Exit::Usage
        }
    };
    if let Exit::Signal(signal) = exit {
        term::log::flush(term::log::HURRIED_FLUSH_MAX);
        signals::end_by_signal(signal);
    } else {
        term::log::flush(term::log::FLUSH_MAX);
    }
    exit.code().into()
}
