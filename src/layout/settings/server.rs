//! The settings for the processes of a server that the worker starts.

use std::time::Duration;

use zhit_core::text::human::count;

use super::declaration::{Change, Group, Key, Listing, Role, Setting};
use super::field::{negatable, switch, value};
use crate::layout::handler::SLOTS_MAX;
use crate::layout::scalars::{AtLeastOne, Count, MemoryBytes, Span, SpanOrZero};
use crate::layout::size::PoolSize;

/// How many processes of a server a worker keeps, when it replaces them, and how it passes on their output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct ServerSettings {
    /// The number of processes. `None` means a single process.
    pub processes: Option<PoolSize>,
    /// The number of processes that keep running, while the rest start on demand. With `None`, all keep running.
    pub min_processes: Option<u32>,
    /// An on-demand process is stopped after this long without a Hit.
    pub shrink_after: Option<Duration>,
    /// The worker replaces a process after this many Hits.
    pub max_hits: Option<u32>,
    /// The worker replaces a process whose resident memory exceeds this many bytes.
    pub max_memory: Option<u64>,
    /// The worker kills a process that allocates more than this many bytes.
    pub kill_memory: Option<u64>,
    /// Whether the old process stops before the new one starts, because the two cannot run at the same time.
    pub stops_first: bool,
    /// Whether a trial takes its full time even if callers must wait for it.
    pub wants_full_trial: bool,
    /// How long a process that is dedicated to one Hit may keep running after a deadline.
    pub kill_after: Option<Duration>,
    /// Whether the processes' output reaches stderr unchanged rather than as log lines.
    pub has_plain_output: bool,
    /// Whether the error of a lost Hit quotes what its process has printed.
    pub has_output_in_errors: bool,
    /// See [`has_live_stacks`](Self::has_live_stacks).
    pub live_stacks: Option<bool>,
    /// A template loads the code once, and each process is a copy of it.
    pub preloads: bool,
}

const GROUP: Group = Group {
    heading: Some("Server processes"),
    roles: &[Role::Worker, Role::Serve],
    key: Key::Server,
    belongs_to_handler: true,
};

pub(super) fn declarations() -> Vec<Setting> {
    vec![
        GROUP
            .setting("processes", Change::Restart, value::<PoolSize>("N", |all| &mut all.server.processes))
            .shown_default(1.to_string())
            .listing(Listing::Short)
            .help("Keep N processes of CMD, with one slot each by default")
            .details(
                "Each process gets its index in $ZHIT_PROCESS and its slot count in $ZHIT_SLOTS. With one slot per process, a \
                 crash or hang affects only one Hit. Write auto for one process per core; it cannot be combined with --slots, and \
                 caps --min-processes.",
            ),
        GROUP
            .setting("min_processes", Change::Reload, value::<Count<0, SLOTS_MAX>>("N", |all| &mut all.server.min_processes))
            .listing(Listing::ShortForServe)
            .help("Keep N processes, even 0; start the rest on demand")
            .details(
                "The worker begins with at least one. A process's startup time counts towards --wait, but never towards a deadline.",
            ),
        GROUP
            .setting("shrink_after", Change::Reload, value::<Span>("TIME", |all| &mut all.server.shrink_after))
            .key(Key::PoolOrServer)
            .help("With --min-processes or --reuse: end a process after this time without a Hit [default: 5m]"),
        GROUP
            .setting("max_memory", Change::Reload, value::<MemoryBytes>("SIZE", |all| &mut all.server.max_memory))
            .key(Key::PoolOrServer)
            .listing(Listing::ShortForServe)
            .help("Replace a process whose resident memory exceeds this, such as 500MiB")
            .details(
                "Its descendants count towards the limit. Running Hits finish on the old process. With --reuse, zhit measures the program \
                 after each Hit.",
            ),
        GROUP
            .setting("kill_memory", Change::Reload, value::<MemoryBytes>("SIZE", |all| &mut all.server.kill_memory))
            .key(Key::PoolOrServer)
            .for_any_handler()
            .listing(Listing::ShortForServe)
            .help("Kill a process at once if its memory exceeds this, such as 2GiB; its Hits are lost")
            .details(
                "This also works for programs that are not servers. A process's descendants count towards the limit and are killed with \
                 it. Named files do not count, and memory shared between forks counts once.",
            ),
        GROUP
            .setting("max_hits", Change::Reload, value::<AtLeastOne>("N", |all| &mut all.server.max_hits))
            .key(Key::PoolOrServer)
            .listing(Listing::ShortForServe)
            .help("Replace a process after N Hits, to contain leaks")
            .details(
                "Running Hits finish on the old process. It keeps accepting Hits until its replacement is ready, unless --processes \
                 gives each one slot. With 1, every Hit gets its own process, so each process must have one slot. With --reuse, the program ends with its Nth Hit.",
            ),
        GROUP
            .setting("kill_after", Change::Reload, value::<SpanOrZero>("TIME", |all| &mut all.server.kill_after))
            .help("If each process has one slot: kill it this long after a deadline, losing its Hit [default: 500ms]"),
        GROUP
            .setting("preload", Change::Reload, switch(|all| &mut all.server.preloads))
            .listing(Listing::ShortForServe)
            .help("Load the code once, and fork each process from it")
            .details(
                "The server must use zhit.h, zhit.hpp, zhit.serve or zhit.host. See docs/preload.md.",
            ),
        GROUP
            .setting("stop_first", Change::Reload, switch(|all| &mut all.server.stops_first))
            .help("Stop the old server before starting a new one, if two cannot run at the same time")
            .details(
                "Use this if the server needs exclusive use of a lock, a port or a licence. New Hits wait in the meantime, or use another \
                 worker. Running Hits may finish within --grace.",
            ),
        GROUP
            .setting("full_trial", Change::Reload, switch(|all| &mut all.server.wants_full_trial))
            .help("Never shorten a new release's trial, even if callers must wait for it"),
        GROUP
            .setting("plain_output", Change::Reload, switch(|all| &mut all.server.has_plain_output))
            .help("Pass the output of the server to stderr unchanged, for example lines of JSON")
            .details(
                "zhit's own lines then begin with \"zhit: \", and the log level affects only those. Without this flag, zhit adds the time \
                 and process id to each line from the server, escapes control characters, redacts zhit's secret keys and truncates lines \
                 at 256 KiB.",
            ),
        GROUP
            .setting("output_in_errors", Change::Reload, switch(|all| &mut all.server.has_output_in_errors))
            .help("If the server exits during a Hit, add its last output to the caller's error")
            .details(
                "The error quotes the last 2.5 KB that the process printed since the Hit began, provided that it served nothing else \
                 meanwhile, as with --processes. Every caller sees this text, even a guest, and exit() can flush text that an earlier Hit \
                 left in a buffer.",
            ),
        GROUP
            .setting("live_stacks", Change::Reload, negatable(|all| &mut all.server.live_stacks))
            .help("Hold a crashed server for a snapshot of its stacks; this is the default")
            .details(
                "This takes a few milliseconds. Without it, the stacks of a crash need a core file. A hung server gets its snapshot \
                 in either case.",
            )
            .negation("no-live-stacks", "Do not hold a crashed server, and install no signal handlers in C or C++"),
    ]
}

impl ServerSettings {
    /// Whether a crashed process is held for a snapshot of its stacks.
    pub fn has_live_stacks(&self) -> bool {
        self.live_stacks.unwrap_or(true)
    }

    /// Whether a process with a single slot belongs to that slot's Hit.
    pub fn dedicates_processes(&self) -> bool {
        self.processes.is_some() || self.max_hits == Some(1)
    }

    /// Checks that a worker with this many slots can give each Hit its own process, if `max_hits` promises that. A
    /// layout stays valid without this, so that its other pools can start.
    ///
    /// # Errors
    /// If a process has several slots.
    pub fn check_separation(&self, slots: PoolSize) -> Result<(), String> {
        if self.max_hits != Some(1) || slots == self.processes.unwrap_or(PoolSize::ONE) {
            return Ok(());
        }
        Err(format!(
            "cannot give each Hit its own process (--max-hits 1), because a process has several slots; write --processes {slots} \
             instead of --slots (processes and slots in the layout)"
        ))
    }

    /// The number of slots in a worker, given the `slots` that the user asked for.
    ///
    /// # Errors
    /// If the processes cannot share them equally, the minimum exceeds them, or `kill_after` or `shrink_after` would
    /// have no effect. No error depends on this host's cores.
    pub fn slots(&self, slots: Option<PoolSize>) -> Result<PoolSize, String> {
        if let (Some(processes), Some(slots)) = (self.processes, slots)
            && [processes, slots].contains(&PoolSize::Auto)
        {
            let other = if processes == PoolSize::Auto {
                "slots"
            } else {
                "processes"
            };
            return Err(format!(
                "cannot combine processes {processes} with slots {slots}: auto sets the size of the whole worker; remove --{other} \
                 ({other} in the layout)"
            ));
        }
        let processes = self.processes.unwrap_or(PoolSize::ONE);
        let slots = slots.unwrap_or(processes);
        if let (PoolSize::Fixed(processes), PoolSize::Fixed(slots)) = (processes, slots) {
            self.check_numbers(processes, slots)?;
        }
        if self.kill_after.is_some() && !(self.dedicates_processes() && processes == slots) {
            let instead = if slots == PoolSize::Auto {
                " instead of slots"
            } else {
                ""
            };
            return Err(format!(
                "cannot kill a process after a deadline, because it may serve other Hits; set processes to {slots}{instead}, or remove \
                 --kill-after (kill_after in the layout)"
            ));
        }
        if self.shrink_after.is_some() && self.min_processes.is_none() {
            return Err(
                "cannot shrink the pool, because it has no minimum; add --min-processes (min_processes in the layout), or remove \
                 --shrink-after"
                    .to_owned(),
            );
        }
        Ok(slots)
    }

    fn check_numbers(&self, processes: u32, slots: u32) -> Result<(), String> {
        if !slots.is_multiple_of(processes) {
            let next = slots.next_multiple_of(processes).min(SLOTS_MAX / processes * processes);
            return Err(format!(
                "cannot divide {} among {processes} processes: slots is the total; write {next}, or remove slots",
                count(slots.into(), "slot")
            ));
        }
        if let Some(minimum) = self.min_processes.filter(|minimum| *minimum > processes) {
            return Err(format!(
                "cannot keep {minimum} processes, because the pool has at most {processes}; raise --processes, or lower \
                 --min-processes (min_processes in the layout)"
            ));
        }
        Ok(())
    }
}
