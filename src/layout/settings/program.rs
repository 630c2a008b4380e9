//! The settings for a program that is not a server.

use zhit_core::protocol::limits::WARM_MAX;

use super::declaration::{Change, Group, Key, Listing, Role, Setting};
use super::field::{switch, value};
use crate::layout::marks::{EndText, Marks};
use crate::layout::scalars::Count;

/// How a worker runs a program, and talks to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProgramSettings {
    /// Number of processes that each slot keeps ready.
    pub warm: Option<u32>,
    /// The command that follows each request.
    pub request_end: Option<String>,
    /// What the program prints after each reply.
    pub reply_end: Option<String>,
    /// Whether a request fails if the program writes to stderr.
    pub fails_on_stderr: bool,
}

const GROUP: Group = Group {
    heading: Some("Interactive programs"),
    roles: &[Role::Worker, Role::Local],
    key: Key::Pool,
    belongs_to_handler: true,
};

pub(super) fn declarations() -> Vec<Setting> {
    vec![
        GROUP
            .setting("warm", Change::Reload, value::<Count<0, WARM_MAX>>("N", |all| &mut all.program.warm))
            .roles(&[Role::Worker])
            .heading(None)
            .requires("ends")
            .conflicts_with("builtin")
            .help("With --framing, --request-end or --reply-end: keep N processes ready for each slot, so that no Hit waits for a start"),
        GROUP
            .setting("request_end", Change::Reload, value::<EndText>("TEXT", |all| &mut all.program.request_end))
            .listing(Listing::Short)
            .conflicts_with("framing")
            .help("Command after each request, such as 'echo {mark}'")
            .details(
                "The program starts once for each Hit. zhit writes the request, a newline if it lacks one, and then TEXT and a newline. \
                 {mark} is a new random number each time. TEXT must make the program print the --reply-end. zhit also sends TEXT once at \
                 start-up, to skip a banner. docs/shell.md lists the settings for sqlite3, bash, Python and others.\n\n\
                 Anyone who may send requests to an interpreter can run code as the worker's user, so consider --sandbox.",
            ),
        GROUP
            .setting("reply_end", Change::Reload, value::<EndText>("TEXT", |all| &mut all.program.reply_end))
            .conflicts_with("framing")
            .help("What the program prints after each reply [default: {mark}]")
            .details(
                "The reply is everything on stdout before TEXT and its newline. {status} matches the request's exit code; numbers outside \
                 0 to 255 count as 255. Without {mark}, TEXT must be a whole line, such as EOS, and needs no --request-end.",
            ),
        GROUP
            .setting("fail_on_stderr", Change::Reload, switch(|all| &mut all.program.fails_on_stderr))
            .help("Fail a request if the program writes to stderr during it")
            .details("Most interpreters report errors only there. The Hit continues, and the program keeps its state."),
    ]
}

impl ProgramSettings {
    /// How requests and replies end; `None`: the program is not interactive.
    ///
    /// # Errors
    /// If the end of a reply could never be found, or would be ambiguous.
    pub fn marks(&self) -> Result<Option<Marks>, String> {
        Marks::new(self.request_end.clone(), self.reply_end.clone(), self.fails_on_stderr)
    }

    pub(super) fn normalize(&mut self) {
        if self.warm == Some(0) {
            self.warm = None;
        }
        if self.reply_end.as_deref() == Some(Marks::MARK) {
            self.reply_end = None;
        }
    }
}
