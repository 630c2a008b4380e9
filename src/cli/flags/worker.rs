//! The flags of a worker besides its handler, for `zhit worker` and `zhit serve`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use zhit_core::protocol::{Timing, limits};

use super::SandboxArgs;
use crate::cli::values::shell_text;
use crate::layout::{
    AtLeastOne, Count, Handler, Journals, Kept, Kind as _, Layout, MemoryBytes, Place, Pool, RecordBytes, Recording,
    SLOTS_MAX, Span, SpanOrZero, Upkeep,
};
use crate::os::{descriptors_max, memory};
use crate::worker::{OnBroadcast, WorkerOptions, slots_max};

/// Heading in help for the flags about a server that the worker starts.
const SERVER: &str = "Server processes";

/// Heading in help for the flags that log requests and record Hits.
const RECORDS: &str = "Records";

#[derive(Debug, Args)]
pub(in crate::cli) struct SlotArgs {
    /// Number of Hits to serve at the same time, each on its own thread [default: the layout's, or 1]
    #[arg(long, value_name = "N", value_parser = Count::<1, SLOTS_MAX>::read)]
    slots: Option<u32>,
    /// Time for running Hits to finish after SIGTERM [default: the layout's, or 10s]
    ///
    /// The grace period also applies in two other cases. A program that zhit stops, for example at a deadline, receives SIGKILL this long
    /// after SIGTERM. A server counts as hung if it has not ended a Hit this long after a deadline passed or the client disconnected.
    #[arg(hide_short_help = true, long, value_name = "TIME", value_parser = SpanOrZero::read)]
    grace: Option<Duration>,
    /// Shell command that answers zhit broadcast [default: answer with statistics]
    #[arg(hide_short_help = true, long, value_name = "TEXT", value_parser = shell_text())]
    on_broadcast: Option<OsString>,
    /// Let the server itself answer zhit broadcast
    ///
    /// Each server process receives a connection that begins with the option broadcast (docs/sockets.md). Use this
    /// only if your server supports that option. Otherwise, it would treat the broadcast as an ordinary request.
    #[arg(hide_short_help = true, long, conflicts_with = "on_broadcast")]
    broadcast_to_server: bool,
    /// Wait for the server indefinitely while you debug it
    ///
    /// zhit automatically detects gdb and other debuggers that use ptrace(2). It cannot detect valgrind, pdb or jdb.
    #[arg(hide_short_help = true, long)]
    no_deadlines: bool,
    #[command(flatten)]
    upkeep: UpkeepArgs,
    #[command(flatten)]
    journals: JournalArgs,
    #[command(flatten)]
    sandbox: SandboxArgs,
}

#[derive(Debug, Args)]
struct UpkeepArgs {
    #[arg(
        help = "Keep N processes of CMD, which share the slots [default slots: N]",
        long_help = "Keep N processes of CMD, which share the slots [default slots: N]\n\nEach process finds its number in $ZHIT_PROCESS, \
                     and its number of slots in $ZHIT_SLOTS. A process with one slot belongs to its \
                     Hit: a crash or a hang costs only this Hit."
    )]
    #[arg(long, value_name = "N", value_parser = Count::<1, SLOTS_MAX>::read, help_heading = SERVER)]
    processes: Option<u32>,
    /// Keep N processes, even 0; start the rest on demand
    ///
    /// The worker begins with N processes, and at least one. A process's start-up time counts towards --wait, but never towards a
    /// deadline.
    #[arg(long, value_name = "N", value_parser = Count::<0, SLOTS_MAX>::read, help_heading = SERVER)]
    min_processes: Option<u32>,
    /// With --min-processes: end a process after this time without a Hit [default: 5m]
    #[arg(hide_short_help = true, long, value_name = "TIME", value_parser = Span::read, help_heading = SERVER)]
    shrink_after: Option<Duration>,
    /// Replace a process whose resident memory exceeds this, such as 500MiB
    ///
    /// Its descendants count towards the limit. zhit measures ten times a second, and running Hits finish on the old process.
    #[arg(long, value_name = "SIZE", value_parser = MemoryBytes::read, help_heading = SERVER)]
    max_memory: Option<u64>,
    /// Kill a process at once if it allocates more memory, such as 2GiB; its Hits are lost
    ///
    /// This also works for programs that are not servers. A process's descendants count towards the limit and are killed with it. Named
    /// files do not count, and memory shared between forks counts once. A server that exceeds the limit during start-up fails to start.
    #[arg(long, value_name = "SIZE", value_parser = MemoryBytes::read, help_heading = SERVER)]
    kill_memory: Option<u64>,
    /// Replace a process after N Hits, to contain leaks
    ///
    /// Running Hits finish on the old process. It keeps accepting Hits until the new one works, except with one slot in each of
    /// --processes.
    #[arg(long, value_name = "N", value_parser = AtLeastOne::read, help_heading = SERVER)]
    max_hits: Option<u32>,
    /// With one slot in each of --processes: kill a process this long after its deadline [default: 500ms]
    #[arg(hide_short_help = true, long, value_name = "TIME", value_parser = SpanOrZero::read, help_heading = SERVER)]
    kill_after: Option<Duration>,
    /// Load the code once, and fork each process from it
    ///
    /// The process that loads the code is the template.
    /// A new process then costs milliseconds, and all processes share the loaded data. The server must use zhit.h, zhit.hpp, zhit.serve or
    /// zhit.host. Start-up fails if the template holds something that the processes cannot share, such as a connection. A reload
    /// starts a new template.
    #[arg(long, help_heading = SERVER)]
    preload: bool,
    /// Stop the old server before starting a new one, for when two cannot run at the same time
    ///
    /// Use this if the server needs exclusive use of a lock, a port or a licence. New Hits wait in the meantime, or use another
    /// worker. Running Hits may finish within --grace.
    #[arg(hide_short_help = true, long, help_heading = SERVER)]
    stop_first: bool,
    /// Pass the output of the server to stderr unchanged, for example lines of JSON
    ///
    /// zhit's own lines then begin with "zhit: ", and the log level affects only those. Without this flag, zhit adds the time and process
    /// id to each line from the server, escapes control characters, redacts zhit's secret keys and truncates lines at 256 KiB.
    #[arg(hide_short_help = true, long, help_heading = SERVER)]
    plain_output: bool,
}

#[derive(Debug, Args)]
struct JournalArgs {
    /// Log each request as a line of JSON; - means stdout
    ///
    /// Each line records the request's client, sizes, timings and status, plus the end of its stderr if it failed. zhit reopens the file
    /// after logrotate renames it.
    #[arg(long, value_name = "FILE", help_heading = RECORDS)]
    access_log: Option<PathBuf>,
    /// Record the requests and replies of each Hit in this directory, for zhit client --replay
    ///
    /// The files contain all of your users' data, and only you can read them. zhit keeps up to 10,000 files, 1 GiB in total, for 7 days.
    /// Replies are truncated at 1 MiB.
    #[arg(hide_short_help = true, long, value_name = "DIR", conflicts_with = "record_failed", help_heading = RECORDS)]
    record: Option<PathBuf>,
    /// Like --record, but keep only Hits that were lost or had a failed request
    #[arg(hide_short_help = true, long, value_name = "DIR", help_heading = RECORDS)]
    record_failed: Option<PathBuf>,
    /// With --record-failed, also keep Hits in which a method raised an error
    #[arg(hide_short_help = true, long, help_heading = RECORDS)]
    record_raised: bool,
    /// Largest document that a record keeps whole [default: 64MiB]
    ///
    /// A request may be 1 MiB larger to fit its other arguments, and a Hit may be twice this size plus 16 MiB. If four such Hits exceed
    /// 1 GiB, zhit keeps that much instead.
    #[arg(hide_short_help = true, long, value_name = "SIZE", value_parser = RecordBytes::read, help_heading = RECORDS)]
    record_max: Option<u64>,
    /// Directory for reports about a server that crashes or hangs [default: crashes in the runtime directory]
    ///
    /// A report lists the stacks of all threads and the Hits that the server served. It can contain user data. zhit keeps
    /// 100 reports for 90 days. Under systemd, the default is crashes in the unit's state directory, if it has one.
    #[arg(hide_short_help = true, long, value_name = "DIR", help_heading = RECORDS)]
    crashes: Option<PathBuf>,
}

impl SlotArgs {
    /// The options of a worker with this handler. These flags come first, then the keys of its pool, then the defaults.
    pub(in crate::cli) fn options(
        self,
        place: Place,
        name: String,
        mut handler: Handler,
        timing: Timing,
        layout: &Layout,
    ) -> Result<WorkerOptions, String> {
        let pool = layout.pools.get(&name);
        let on_broadcast = self.on_broadcast(&handler, pool)?;
        if let Some((flag, upkeep)) = self.upkeep.given()
            && !handler.override_upkeep(upkeep)
        {
            return Err(format!("{flag} works only with --server -- CMD"));
        }
        let kill_memory = self.upkeep.kill_memory(&mut handler, pool)?;
        if self.no_deadlines && !matches!(handler, Handler::Server(_)) {
            return Err("--no-deadlines needs --server or --connect".to_owned());
        }
        let slots = handler
            .upkeep()
            .slots(self.slots.or(pool.and_then(|pool| pool.slots)))?;
        let used_slots = slots.min(slots_max(&handler, descriptors_max()));
        let keys = pool.map(|pool| pool.journals.clone()).unwrap_or_default();
        let journals = self.journals.or(keys.below(place.layout_directory()))?;
        let here = layout.hosts.get(&place.host);
        let mut guests = layout.principals();
        guests.retain(|_, guest| guest.may_use(&name));
        Ok(WorkerOptions {
            direct: here.and_then(|host| Some((host.remote_here(&place.host)?, host.direct_ports.clone()?))),
            guests: guests.into_keys().collect(),
            place,
            timing,
            pool: name,
            slots: used_slots,
            unused_slots: slots - used_slots,
            grace: self.grace.or(pool.and_then(|pool| pool.grace)).unwrap_or(limits::GRACE),
            has_no_deadlines: self.no_deadlines,
            sandbox: self.sandbox.or(pool.and_then(|pool| pool.sandbox.as_ref()), &handler)?,
            handler,
            lacks_handler: false,
            timeout_max: pool.and_then(|pool| pool.timeout),
            client_wait: pool.and_then(|pool| pool.listen.as_ref()?.wait).or(layout.client.wait),
            kill_memory,
            record: journals.record,
            access_log: journals.access_log,
            crashes: journals.crashes.or_else(crashes_of_service),
            on_broadcast,
            elects: true,
        })
    }

    fn on_broadcast(&self, handler: &Handler, pool: Option<&Pool>) -> Result<OnBroadcast, String> {
        if let Some(command) = &self.on_broadcast {
            return Ok(OnBroadcast::Command(command.clone()));
        }
        if let Some(pool) = pool.filter(|_| !self.broadcast_to_server) {
            // Another server than the layout's may not know broadcasts, and would run them as requests.
            if pool.broadcast_to_server && pool.handler.is_same_server(handler) {
                return Ok(OnBroadcast::Servers);
            }
            return Ok(pool
                .on_broadcast
                .clone()
                .map_or(OnBroadcast::Stats, OnBroadcast::Command));
        }
        if !self.broadcast_to_server {
            return Ok(OnBroadcast::Stats);
        }
        if handler.takes_broadcasts() {
            return Ok(OnBroadcast::Servers);
        }
        let text = "--broadcast-to-server works only with a server that the worker starts, and with its framing zhit: add \
                    --server -- CMD";
        Err(text.to_owned())
    }
}

impl UpkeepArgs {
    /// The limit of the flag, or else of the layout. A server gets it, too.
    fn kill_memory(&self, handler: &mut Handler, pool: Option<&Pool>) -> Result<Option<u64>, String> {
        // A builtin may stand in for the pool's handler in a test.
        let pool = pool.filter(|_| !matches!(handler, Handler::Builtin(_)));
        let limit = self.kill_memory.or(pool.and_then(|pool| pool.kill_memory));
        handler.limit_memory(limit)?;
        if limit.is_some() && !memory::can_measure() {
            let text = "cannot limit the memory: /proc does not show the memory and the children of processes here, as in gVisor; \
                        remove --kill-memory (kill_memory in the layout)";
            return Err(text.to_owned());
        }
        Ok(limit)
    }

    /// The flags about the processes of a server, and the name of one of them; `None`: there are none.
    fn given(&self) -> Option<(&'static str, Upkeep)> {
        let flags = [
            ("--processes", self.processes.is_some()),
            ("--min-processes", self.min_processes.is_some()),
            ("--shrink-after", self.shrink_after.is_some()),
            ("--max-hits", self.max_hits.is_some()),
            ("--max-memory", self.max_memory.is_some()),
            ("--stop-first", self.stop_first),
            ("--kill-after", self.kill_after.is_some()),
            ("--plain-output", self.plain_output),
            ("--preload", self.preload),
        ];
        let upkeep = Upkeep {
            processes: self.processes,
            min_processes: self.min_processes,
            shrink_after: self.shrink_after,
            max_hits: self.max_hits,
            max_memory: self.max_memory,
            kill_memory: None,
            stops_first: self.stop_first,
            kill_after: self.kill_after,
            has_plain_output: self.plain_output,
            preloads: self.preload,
        };
        let (flag, _) = flags.into_iter().find(|(_, is_given)| *is_given)?;
        Some((flag, upkeep))
    }
}

impl JournalArgs {
    /// The absolute paths of these flags, and of the layout's `keys` where there is no flag.
    fn or(self, keys: Journals) -> Result<Journals, String> {
        let keeps_raised = self.record_raised
            || keys
                .record
                .as_ref()
                .is_some_and(|keys| keys.kept == Kept::FailedOrRaised);
        let record_max = self.record_max.or(keys.record.as_ref().map(|keys| keys.document_bytes));
        let record = Recording::of(self.record, self.record_failed).or(keys.record);
        Ok(Journals {
            access_log: match self.access_log.or(keys.access_log) {
                Some(file) if file != Path::new(Journals::STDOUT) => Some(absolute(&file)?),
                stdout => stdout,
            },
            record: match record {
                Some(record) => Some(Recording {
                    dir: absolute(&record.dir)?,
                    ..record.with(keeps_raised, record_max)
                }),
                None if keeps_raised || record_max.is_some() => {
                    return Err("--record-raised and --record-max need records: add --record-failed DIR".to_owned());
                }
                None => None,
            },
            crashes: self.crashes.or(keys.crashes).map(|dir| absolute(&dir)).transpose()?,
        })
    }
}

/// The absolute path, for messages to people who are elsewhere.
pub(in crate::cli) fn absolute(path: &Path) -> Result<PathBuf, String> {
    std::path::absolute(path).map_err(|error| format!("cannot use the path {}: {error}", path.display()))
}

/// systemd names the directories of `StateDirectory=`, which survive a reboot.
fn crashes_of_service() -> Option<PathBuf> {
    let state = std::env::split_paths(&std::env::var_os("STATE_DIRECTORY")?).next()?;
    let is_writable = rustix::fs::access(&state, rustix::fs::Access::WRITE_OK).is_ok();
    is_writable.then(|| state.join("crashes"))
}
