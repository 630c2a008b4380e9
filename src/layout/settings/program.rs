//! The settings for a program that is not a server.

use std::time::Duration;

use zhit_core::protocol::limits::WARM_MAX;

use super::declaration::{Change, Group, Key, Listing, Role, Setting};
use super::field::{negatable, switch, value};
use crate::layout::lifecycle::{ExitWait, HiddenText};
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
    /// Whether a request fails if the program writes to stderr, if the user has chosen.
    pub fails_on_stderr: Option<bool>,
    /// The hidden request that is sent at each start.
    pub init: Option<String>,
    /// Whether the user explicitly asked for `reuse`; see [`keeps_program`](Self::keeps_program).
    pub reuses: bool,
    /// Whether the user accepts reuse although nothing ties a reply to its request.
    pub may_reuse_without_marks: bool,
    /// The hidden request between two Hits.
    pub reset: Option<String>,
    /// Whether a deadline or a cancel first sends SIGINT.
    pub interrupts: bool,
    /// How long the program may run after the end of its input.
    pub exit_wait: Option<Duration>,
}

const GROUP: Group = Group {
    heading: Some("Interactive programs"),
    roles: &[Role::Worker, Role::Serve, Role::Local],
    key: Key::Pool,
    belongs_to_handler: true,
};

pub(super) fn declarations() -> Vec<Setting> {
    let mut all = of_requests();
    all.extend(of_lifecycle());
    all
}

fn of_requests() -> Vec<Setting> {
    vec![
        GROUP
            .setting("warm", Change::Reload, value::<Count<0, WARM_MAX>>("N", |all| &mut all.program.warm))
            .roles(&[Role::Worker, Role::Serve])
            .heading(None)
            .requires(&["ends"])
            .help("With --framing, --request-end or --reply-end: keep N processes ready for each slot, so that no Hit waits for a start"),
        GROUP
            .setting("request_end", Change::Reload, value::<EndText>("TEXT", |all| &mut all.program.request_end))
            .listing(Listing::Short)
            .conflicts_with("framing")
            .help("Command after each request, such as 'echo {mark}'")
            .details(
                "One program serves all requests of a Hit. zhit writes the request, a newline if it lacks one, and then TEXT and a \
                 newline. {mark} is a new random number of 15 digits each time. TEXT must make the program print the --reply-end. If the \
                 latter contains {mark}, zhit also sends TEXT once at startup, to skip a banner; otherwise, use --init. See \
                 docs/programs.md.\n\n\
                 Requests to an interpreter can run code, so consider --sandbox.",
            ),
        GROUP
            .setting("reply_end", Change::Reload, value::<EndText>("TEXT", |all| &mut all.program.reply_end))
            .conflicts_with("framing")
            .help("What the program prints after each reply [default: {mark}]")
            .details(
                "The reply is everything on stdout before TEXT and its newline. {status} matches the request's exit code; numbers outside \
                 0 to 255 count as 255. Without {mark}, TEXT must be a whole line, such as EOS, and any output after it fails the \
                 request. Without --request-end, zhit refuses a request of several lines, because the program might answer each; if it \
                 answers only once, add --request-end ''.",
            ),
        GROUP
            .setting("fail_on_stderr", Change::Reload, negatable(|all| &mut all.program.fails_on_stderr))
            .help("Fail a request if the program writes to stderr during it")
            .details(
                "This is the default with --request-end or --reply-end, unless there is a {status}, because most interpreters report \
                 errors only on stderr. It covers --init and --reset too. The Hit continues. The flag also works for a program that starts \
                 for each request.",
            )
            .negation("no-fail-on-stderr", "Let a request succeed even if the program writes to stderr"),
    ]
}

fn of_lifecycle() -> Vec<Setting> {
    vec![
        GROUP
            .setting("init", Change::Reload, value::<HiddenText>("TEXT", |all| &mut all.program.init))
            .help("Hidden request at startup, to set modes, load libraries or discard a banner")
            .details(
                "zhit drops its stdout and any banner, and logs its stderr. If the request fails, the program has failed to start. With \
                 --framing, zhit cannot tell a banner from a reply, so the program must not print one.",
            ),
        GROUP
            .setting("reuse", Change::Reload, switch(|all| &mut all.program.reuses))
            .roles(&[Role::Worker, Role::Serve])
            .listing(Listing::Short)
            .help("Keep the program, and its state, for later Hits")
            .details(
                "Hits share the program's state, $ZHIT_DIR, background jobs and sandbox. A background job's late output can land in a \
                 later Hit's reply.\n\n\
                 Each slot keeps its own program, which counts towards --warm and is used first. zhit replaces it after a deadline, a \
                 cancel, an interrupt, a client that left during a request, or any output between requests, but not after a request that \
                 merely failed. --max-hits, --max-memory and --shrink-after limit its lifetime.\n\n\
                 With a {mark} but no {status}, this flag requires --reset, or one caller's writes could join another's open \
                 transaction. With --framing lines or a fixed --reply-end, it requires --reuse-without-marks. Neither applies with \
                 --max-hits 1.",
            ),
        GROUP
            .setting("reuse_without_marks", Change::Reload, switch(|all| &mut all.program.may_reuse_without_marks))
            .roles(&[Role::Worker, Role::Serve])
            .help("Permit --reuse with --framing lines or a fixed --reply-end")
            .details(
                "If the program ever answers a request twice, later callers can receive each other's replies. Prefer a {mark}, \
                 --framing netstring or u32, or --warm instead of --reuse.",
            ),
        GROUP
            .setting("reset", Change::Reload, value::<HiddenText>("TEXT", |all| &mut all.program.reset))
            .roles(&[Role::Worker, Role::Serve])
            .help("Hidden request between two Hits; implies --reuse")
            .details(
                "zhit sends it once a Hit has ended, drops its stdout and logs its stderr. If the request fails or takes longer than \
                 --grace, the next Hit gets a new program. With a {mark}, --reset '' sends nothing, and declares that the \
                 program needs no reset.",
            ),
        GROUP
            .setting("interrupt", Change::Reload, switch(|all| &mut all.program.interrupts))
            .help("At a deadline or a cancel, send SIGINT and keep the Hit if the program recovers")
            .details(
                "The signal goes to the program's process group. If the reply ends within --grace, only that request fails, and the Hit \
                 continues with its state. Otherwise zhit stops the program. If the caller leaves during a request, the program also \
                 gets SIGINT, and SIGTERM after its reply or --grace. This flag needs a {mark}.",
            ),
        GROUP
            .setting("exit_wait", Change::Reload, value::<ExitWait>("TIME", |all| &mut all.program.exit_wait))
            .help("How long the program may run after the end of its input [default: --grace]")
            .details(
                "zhit closes the program's stdin when it is no longer needed, and sends SIGTERM this long afterwards. Use 0 for a program \
                 that saves nothing and either ignores the end of its input, like exiftool, or fails there, like PlantUML. Otherwise \
                 zhit client and the libraries wait for the exit, and report a failure.",
            ),
    ]
}

impl ProgramSettings {
    /// Whether the program stays alive for later Hits.
    pub const fn keeps_program(&self) -> bool {
        self.reuses || self.reset.is_some()
    }

    /// How requests and replies end, or `None` if the program is not interactive.
    ///
    /// # Errors
    /// If the end of a reply could never be found, or would be ambiguous.
    pub fn marks(&self) -> Result<Option<Marks>, String> {
        Marks::new(self.request_end.clone(), self.reply_end.clone())
    }

    pub(super) fn normalize(&mut self) {
        let fails_by_default = matches!(self.marks(), Ok(Some(marks)) if !marks.has_status());
        if self.fails_on_stderr == Some(false) && !fails_by_default {
            self.fails_on_stderr = None;
        }
        self.reuses = self.keeps_program();
        if self.warm == Some(0) {
            self.warm = None;
        }
        if self.reply_end.as_deref() == Some(Marks::MARK) {
            self.reply_end = None;
        }
    }
}
