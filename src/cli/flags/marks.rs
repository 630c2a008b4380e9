//! The flags for interactive programs, for `zhit worker` and `zhit client --local`.

use clap::Args;

use crate::layout::{EndText, Kind as _, Marks};

/// Heading in help for these flags.
const HEADING: &str = "Interactive programs";

#[derive(Debug, Args)]
pub(in crate::cli) struct MarkArgs {
    /// Command after each request, such as 'echo {mark}'
    ///
    /// The program starts once for each Hit. zhit writes the request, a newline if it lacks one, and then TEXT and a newline. {mark} is a
    /// new random number each time. TEXT must make the program print the --reply-end. zhit also sends TEXT once at start-up, to skip a
    /// banner. docs/shell.md lists the settings for sqlite3, bash, Python and others.
    ///
    /// Anyone who may send requests to an interpreter can run code as the worker's user, so consider --sandbox.
    #[arg(long, value_name = "TEXT", value_parser = EndText::read, allow_hyphen_values = true, conflicts_with = "framing", help_heading = HEADING)]
    request_end: Option<String>,
    /// What the program prints after each reply [default: {mark}]
    ///
    /// The reply is everything on stdout before TEXT and its newline. {status} matches the request's exit code; numbers outside 0 to 255
    /// count as 255. Without {mark}, TEXT must be a whole line, such as EOS, and needs no --request-end.
    #[arg(hide_short_help = true, long, value_name = "TEXT", value_parser = EndText::read, allow_hyphen_values = true, conflicts_with = "framing", help_heading = HEADING)]
    reply_end: Option<String>,
    /// Fail a request if the program writes to stderr during it
    ///
    /// Most interpreters report errors only there. The Hit continues, and the program keeps its state.
    #[arg(hide_short_help = true, long, help_heading = HEADING)]
    fail_on_stderr: bool,
}

impl MarkArgs {
    /// The settings; `None`: no flag is given.
    pub(in crate::cli) fn marks(&self) -> Result<Option<Marks>, String> {
        Marks::new(self.request_end.clone(), self.reply_end.clone(), self.fail_on_stderr)
    }
}
