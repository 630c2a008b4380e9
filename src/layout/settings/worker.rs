//! The settings for the worker itself: its slots, how long it waits for programs, and how it answers broadcasts.

use std::ffi::OsString;
use std::time::Duration;

use super::Source;
use super::declaration::{Change, Group, Key, Listing, Role, Setting};
use super::field::{switch, value};
use crate::layout::commands::ShellText;
use crate::layout::handler::Handler;
use crate::layout::scalars::{Span, SpanOrZero};
use crate::layout::size::PoolSize;

/// The settings that apply whatever the handler is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorkerSettings {
    /// Number of slots of each worker.
    pub slots: Option<PoolSize>,
    /// Time for running Hits to finish after SIGTERM, and for a handler between SIGTERM and SIGKILL.
    pub grace: Option<Duration>,
    /// Whether programs that start for each request or broadcast get a final newline.
    pub adds_newline: bool,
    /// The shell command that answers broadcasts.
    pub on_broadcast: Option<OsString>,
    /// Whether the server answers broadcasts.
    pub broadcast_to_server: bool,
    /// Whether deadlines are disabled for servers.
    pub has_no_deadlines: bool,
    /// How long the worker waits for its server's first start before it tells the service manager that it is ready.
    pub server_wait: Option<Duration>,
}

const GROUP: Group = Group {
    heading: None,
    roles: &[Role::Worker, Role::Serve],
    key: Key::Pool,
    belongs_to_handler: false,
};

pub(super) fn declarations() -> Vec<Setting> {
    vec![
        GROUP
            .setting("slots", Change::Restart, value::<PoolSize>("N", |all| &mut all.worker.slots))
            .listing(Listing::Short)
            .help("Number of Hits to serve at the same time [default: the layout's, or 1]")
            .details("Write auto for one slot per core that the worker's CPU affinity and cgroup quota allow when it starts."),
        GROUP
            .setting("grace", Change::Reload, value::<SpanOrZero>("TIME", |all| &mut all.worker.grace))
            .help("Time for running Hits to finish after SIGTERM [default: the layout's, or 10s]")
            .details(
                "A program that zhit stops, for example at a deadline, receives SIGKILL this long after SIGTERM. When an exiting worker's \
                 grace ends, its programs get only half a second. docs/failures.md lists the other time limits.",
            ),
        GROUP
            .setting("add_newline", Change::Reload, switch(|all| &mut all.worker.adds_newline))
            .roles(&[Role::Worker, Role::Serve, Role::Local])
            .help("End each request with a newline if it lacks one, for scripts that use read")
            .details(
                "The flag applies to a program that starts for each request, and to --on-broadcast.",
            ),
        GROUP
            .setting("on_broadcast", Change::Restart, value::<ShellText>("TEXT", |all| &mut all.worker.on_broadcast))
            .listing(Listing::Short)
            .help("Shell command that answers zhit broadcast")
            .details(
                "The command reads the request from stdin; see --add-newline.",
            ),
        GROUP
            .setting("broadcast_to_server", Change::Restart, switch(|all| &mut all.worker.broadcast_to_server))
            .conflicts_with("on_broadcast")
            .listing(Listing::ShortForServe)
            .help("Let the server itself answer zhit broadcast")
            .details(
                "Each server process receives a connection that begins with the option broadcast (docs/sockets.md). A server that ignores \
                 this option treats it as an ordinary request.",
            ),
        GROUP
            .setting("no_deadlines", Change::Restart, switch(|all| &mut all.worker.has_no_deadlines))
            .key(Key::Nowhere)
            .help("Wait for the server indefinitely while you debug it")
            .details(
                "zhit automatically detects gdb and other debuggers that use ptrace(2). It cannot detect valgrind, pdb or jdb.",
            ),
        GROUP
            .setting("wait_for_server", Change::Restart, value::<Span>("TIME", |all| &mut all.worker.server_wait))
            .roles(&[Role::Worker])
            .key(Key::Nowhere)
            .help("Tell systemd that the worker is ready only once its server works, or after this time")
            .details(
                "The worker is also ready once the server's first start has failed, and at once if it starts no server. TIME may exceed \
                 TimeoutStartSec.",
            ),
    ]
}

impl WorkerSettings {
    /// # Errors
    /// If a newline is to be added to requests, but no program would receive it.
    pub fn check_newline(&self, handler: &Handler) -> Result<(), &'static str> {
        let starts_per_request = matches!(handler, Handler::Command(_) | Handler::Shell(_));
        if !self.adds_newline || starts_per_request || self.on_broadcast.is_some() {
            return Ok(());
        }
        Err(
            "cannot use --add-newline (add_newline in the layout): it works only with a program that starts for each request, or with \
             --on-broadcast; remove it",
        )
    }

    /// # Errors
    /// If the settings disagree about what answers broadcasts, or if this handler is supposed to answer them but
    /// cannot.
    pub fn check_broadcasts(&self, handler: &Handler, source: Source) -> Result<(), &'static str> {
        if !self.broadcast_to_server {
            return Ok(());
        }
        if self.on_broadcast.is_some() {
            return Err("only one of them can answer broadcasts: remove \"on_broadcast\" or \"broadcast_to_server\"");
        }
        if handler.takes_broadcasts() {
            return Ok(());
        }
        Err(match source {
            Source::Flags => {
                "--broadcast-to-server works only with a server that the worker starts, and with its framing zhit: add --server -- CMD"
            }
            Source::Layout => {
                "\"broadcast_to_server\" needs handler: {server: [PROGRAM]} with the framing zhit: use \"on_broadcast\" instead"
            }
        })
    }
}
