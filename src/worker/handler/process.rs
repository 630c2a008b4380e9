//! The process of a handler, with its pipes. It serves one request: the request is its standard input, the reply its
//! standard output. A [`Coprocess`](super::Coprocess) uses it for a whole Hit.
//!
//! The request ends when the process exits. The pipes may stay open longer, because a daemon started by the process can
//! hold them. The worker therefore reads everything that was in the pipes at the exit, [drains](Drain) them, and then
//! kills the rest of the process group. It does so before reaping the leader, so the group's id cannot have been reused
//! yet.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rustix::process::Signal;
use tracing::{field, warn};
use zhit_core::health::Event;
use zhit_core::protocol::message::{Channel, Progress, WorkState};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{HitId, HitKey, Moment, SlotId, Status};
use zhit_core::slot::{End, Reply};

use super::Remark;
use super::control::Reported;
use super::drain::Drain;
use super::failed_start::{FailedStart, StartError};
use super::guard::MemoryGuard;
use super::leader::{Exit, GroupLeader};
use super::notes;
use super::pipes::{InputPipe, Lines, OutputPipe};
use super::running::{RequestContext, RunningHandler, TURN_BYTES_MAX, TurnResult};
use crate::layout::{BROADCAST_VARIABLE, Handler, Server, ServerSource, Spelling};
use crate::net::{Interest, Key, Poll};
use crate::os::spawn::{SpawnOptions, own_program};
use crate::os::{family, flood, start_dir};
use crate::sandbox::{Role, Sandbox, SandboxEntry, explain};
use crate::worker::scratch::Scratch;
use crate::worker::{FixedOptions, ProgramDir};

/// How long a process may take to die after SIGKILL. It takes longer only if it is waiting for a device, or if the
/// kernel refused the signal because the process belongs to another user.
const KILLED_WITHIN: Duration = Duration::from_secs(1);

/// How long a process keeps its wide pipes while no data flows. A few dozen wide pipes use up a user's whole budget.
const WIDE_IDLE_MAX: Duration = Duration::from_secs(1);

/// Appended to the stderr of a handler that wrote invalid lines to file descriptor 3.
const INVALID_LINES: &str = "zhit: invalid line on file descriptor 3; write progress DONE TOTAL [note], or fail CODE \
                             [message] with a code from 1 to 255\n";

/// The shell that runs a handler whose command is a single string.
const SHELL: &str = "/bin/sh";

/// A process with its pipes.
pub struct HandlerProcess {
    pub(super) name: String,
    pub(super) leader: GroupLeader,
    guard: Option<Arc<MemoryGuard>>,
    pub(super) stdin: InputPipe,
    /// Standard output and standard error. The order in which they are read alternates between turns, so that neither
    /// starves the other.
    output_pipes: [OutputPipe; 2],
    control: Lines,
    /// When to narrow the wide pipes.
    narrow_at: Option<Moment>,
    pub(super) reported: Reported,
    phase: Phase,
    stopping: Option<Stopping>,
    pub(super) grace: Duration,
    /// How long the [writers](super::drain) may keep running after a successful exit.
    pub(super) writers_wait: Duration,
    /// The writers that zhit had to kill, by name.
    killed_writers: Option<String>,
    pub(super) timeout: Option<Duration>,
    /// When to send it SIGTERM.
    pub(super) timeout_at: Option<Moment>,
    /// How long the next [`pump`](Self::pump) may wait for an event.
    pub(super) linger: Duration,
    #[expect(dead_code, reason = "the directory is removed when its last owner is dropped")]
    scratch: Arc<Scratch>,
    sandbox: Option<Arc<Sandbox>>,
    is_broadcast: bool,
    slot: SlotId,
    /// The Hit that it serves, or served last.
    pub(super) hit: Option<HitId>,
}

enum Phase {
    Running,
    /// The process has exited and is a zombie. Other processes may still write to its pipes.
    Draining(Exit, Drain),
    /// The whole process group is gone.
    Ended(Exit),
}

struct Stopping {
    why: Status,
    /// Whether the process itself was still running.
    was_running: bool,
    /// When to send SIGKILL; `None` once it was sent.
    kill_at: Option<Moment>,
    /// When to give up on a process that survives SIGKILL; `None` before SIGKILL is sent.
    give_up_at: Option<Moment>,
}

impl HandlerProcess {
    /// Starts the program of `handler`, or returns why it cannot be started.
    pub(super) fn start(
        handler: &Handler,
        dir: &ProgramDir,
        context: &RequestContext<'_>,
        now: Moment,
    ) -> Result<Self, String> {
        let mut command = command_of(handler)?;
        let sandbox_dir = context.sandbox.map_or_default(|_| dir.for_sandbox(handler));
        let dir = dir.path();
        if let Some(dir) = &dir {
            command.current_dir(dir);
        }
        let started = Self::prepare_and_spawn(&mut command, handler, &sandbox_dir, context, now);
        let report = |event| {
            if let Some(health) = context.health {
                health.on(now, event);
            }
        };
        match started.map_err(|error| error.classify(&dir.unwrap_or_default(), command.get_program(), context)) {
            Ok(process) => {
                report(Event::FailureOutdated);
                Ok(process)
            }
            Err(FailedStart::Shortage(cause)) => {
                report(Event::StartLacked(cause.clone()));
                Err(cause)
            }
            Err(FailedStart::Program(cause)) => {
                report(Event::StartFailed(cause.clone()));
                Err(cause)
            }
            Err(FailedStart::BeingWritten(cause)) => Err(cause),
        }
    }

    /// Returns why the host lacks the resources to start `handler`, if it does.
    ///
    /// This takes every step of a real start. The user's program may have side effects, so zhit stands in for it and is
    /// killed at once.
    pub fn find_shortage(handler: &Handler, context: &RequestContext<'_>, now: Moment) -> Option<String> {
        let program = program_of(handler)?;
        let mut command = Command::new(own_program());
        command.arg("--version");
        match Self::prepare_and_spawn(&mut command, handler, start_dir(), context, now) {
            Ok(mut process) => {
                process.leader.exclude_from_peak();
                None
            }
            Err(error) => match error.classify(Path::new(""), program, context) {
                FailedStart::Shortage(cause) => Some(cause),
                FailedStart::Program(_) | FailedStart::BeingWritten(_) => None,
            },
        }
    }

    /// A sandbox resolves relative paths against `sandbox_dir`.
    fn prepare_and_spawn(
        command: &mut Command,
        handler: &Handler,
        sandbox_dir: &Path,
        context: &RequestContext<'_>,
        now: Moment,
    ) -> Result<Self, StartError> {
        let dir = context.scratch.make().map_err(StartError::Preparation)?;
        let role = Role::Program {
            dir: sandbox_dir,
            scratch: dir,
            outlives_request: matches!(handler, Handler::Coprocess { .. }),
        };
        let sandbox_entry = context.sandbox.map(|sandbox| sandbox.enclose(command, role));
        let sandbox_entry = sandbox_entry.transpose().map_err(StartError::Preparation)?;
        command.env("ZHIT_DIR", dir);
        set_environment(command, context);
        Self::spawn(command, handler, sandbox_entry, context, now).map_err(StartError::Spawn)
    }

    fn spawn(
        command: &mut Command,
        handler: &Handler,
        sandbox_entry: Option<SandboxEntry>,
        context: &RequestContext<'_>,
        now: Moment,
    ) -> io::Result<Self> {
        let (stdin, input) = InputPipe::new()?;
        let (stdout, output) = OutputPipe::new(Channel::Body)?;
        let (stderr, errors) = OutputPipe::new(Channel::Stderr)?;
        let (control, lines) = Lines::new()?;
        let spawn_options = SpawnOptions {
            group_record: context.group_record.clone(),
            resets_sigint: matches!(handler, Handler::Coprocess { lifecycle, .. } if lifecycle.interrupts),
            ..SpawnOptions::of([input, output, errors, lines])
        };
        let leader = GroupLeader::start(command, spawn_options, sandbox_entry)?;
        Ok(Self {
            name: notes::name_of(handler),
            // Python pools have only servers.
            guard: leader.guard(context.kill_memory, Spelling::Flags)?,
            leader,
            stdin,
            output_pipes: [stdout, stderr],
            control,
            narrow_at: None,
            reported: Reported::default(),
            phase: Phase::Running,
            stopping: None,
            grace: context.grace,
            writers_wait: context.grace,
            killed_writers: None,
            timeout: context.timeout,
            timeout_at: context.timeout.map(|timeout| now + timeout),
            linger: Duration::ZERO,
            scratch: Arc::clone(context.scratch),
            sandbox: context.sandbox.cloned(),
            is_broadcast: context.broadcast.is_some(),
            slot: context.slot,
            hit: context.hit.map(HitKey::id),
        })
    }

    /// Whether it was still running in the last turn.
    pub(super) const fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running)
    }

    /// How the process exited, once its whole group is gone.
    pub(super) const fn exit(&self) -> Option<Exit> {
        match self.phase {
            Phase::Ended(exit) => Some(exit),
            Phase::Running | Phase::Draining(..) => None,
        }
    }

    /// How the process itself exited, even if the rest of its group still runs.
    pub(super) const fn leader_exit(&self) -> Option<Exit> {
        match self.phase {
            Phase::Draining(exit, _) | Phase::Ended(exit) => Some(exit),
            Phase::Running => None,
        }
    }

    /// Sends SIGINT to its process group.
    pub(super) fn interrupt(&self) {
        self.leader.signal_group(Signal::INT);
    }

    /// The resident memory of the process and everything it started.
    pub(super) fn resident_bytes(&self) -> u64 {
        self.leader.resident_bytes()
    }

    /// Whether it has written to file descriptor 3 since the last call.
    pub(super) fn take_control_activity(&mut self) -> bool {
        self.control.take_activity()
    }

    /// Whether [`stop`](RunningHandler::stop) was called, or the deadline has passed.
    pub(super) const fn is_stopping(&self) -> bool {
        self.stopping.is_some()
    }

    /// Whether zhit began to stop the process before it had exited by itself.
    pub(super) fn was_cut_short(&self) -> bool {
        self.stopping.as_ref().is_some_and(|stopping| stopping.was_running)
    }

    /// A note that the process succeeded, but zhit had to kill others that still held its output.
    pub(super) fn writers_note(&self) -> Option<String> {
        Some(format!(
            "zhit killed {}, which still held the output of {} after it had exited; wait for background programs, or \
             redirect their output with >/dev/null 2>&1",
            self.killed_writers.as_ref()?,
            self.name
        ))
    }

    /// Names the processes that may still be writing the output of a process that has succeeded.
    fn writers(&mut self) -> Option<String> {
        let has_succeeded = matches!(&self.phase, Phase::Draining(exit, _) if exit.status.is_ok());
        let pipes: Vec<_> = self.output_pipes.iter().filter_map(OutputPipe::fd).collect();
        if !has_succeeded || self.stopping.is_some() || pipes.is_empty() {
            return None;
        }
        self.leader.writers(&pipes)
    }

    fn is_killed(&self) -> bool {
        self.stopping
            .as_ref()
            .is_some_and(|stopping| stopping.kill_at.is_none())
    }

    /// The result of a request that ended with this exit.
    pub(super) fn reply_for(&self, exit: Exit) -> Reply {
        let status = self.stopping.as_ref().map_or(exit.status, |stopping| stopping.why);
        if let Some(note) = self.memory_note(exit) {
            return (status, note);
        }
        if let Some(note) = self.writers_note() {
            return match status {
                Status::Ok => (Status::Exit(1), note),
                _ => (status, format!("{status}: {note}")),
            };
        }
        let killed_after = self.is_killed().then_some(self.grace);
        let note = notes::end_note(&self.name, status, exit.has_core_file, self.timeout, killed_after);
        if let Some(cause) = notes::cause_of_sigsys(status, self.sandbox.is_some()) {
            return (status, format!("{note}: {cause}"));
        }
        let has_failed = matches!(status, Status::Exit(_) | Status::Signal(_));
        let sandbox = if has_failed { self.sandbox.as_ref() } else { None };
        (status, explain(sandbox, note))
    }

    /// A note that `--kill-memory` caused this exit, if it did.
    pub(super) fn memory_note(&self, exit: Exit) -> Option<String> {
        Some(format!("{} {}", self.name, self.excess(exit)?))
    }

    /// That note without the program's name.
    pub(super) fn excess(&self, exit: Exit) -> Option<String> {
        exit.excess(self.guard.as_deref()).map(|excess| excess.to_string())
    }

    /// Moves bytes between the process and `done`, and returns the number of output bytes, at most `room`. Once the
    /// process has exited and all its output has been read, this kills the rest of the group, after which
    /// [`exit`](Self::exit) returns `Some`.
    pub(super) fn pump(&mut self, now: Moment, room: usize, done: &mut TurnResult) -> usize {
        if self.exit().is_some() {
            return 0;
        }
        self.enforce_deadlines(now);
        self.output_pipes.swap(0, 1);
        let [stdin, first, second, control, exited] = self.poll_ready(room);
        if exited && let Some(exit) = self.leader.exit() {
            self.output_pipes.iter_mut().for_each(OutputPipe::count_unread);
            self.stdin.close();
            self.phase = Phase::Draining(exit, Drain::new(now));
        }
        let taken = self.stdin.write(stdin);
        done.taken += taken;
        // Once the process has exited, read everything, because the poll result is from before the exit.
        let is_draining = !self.is_running();
        let limit = room.min(TURN_BYTES_MAX);
        let mut left = limit;
        for (output_pipe, ready) in self.output_pipes.iter_mut().zip([first, second]) {
            if ready || is_draining {
                left -= output_pipe.pass_on(left, is_draining, &mut done.output);
            }
        }
        let mut read = limit - left;
        if control || is_draining {
            self.control.read(|line| self.reported.on_line(line));
        }
        if std::mem::take(&mut self.reported.invalid_lines) > 0 && room - read >= INVALID_LINES.len() {
            let remark = Bytes::from_static(INVALID_LINES.as_bytes());
            read += remark.len();
            done.output.push((Channel::Stderr, remark));
        }
        self.narrow_idle_pipes(now, taken > 0 || read > 0);
        self.end_if_drained(now, room, read, done);
        read
    }

    fn narrow_idle_pipes(&mut self, now: Moment, has_moved_data: bool) {
        if has_moved_data {
            self.narrow_at = None;
        } else if self.narrow_at.take_if(|at| *at <= now).is_some() {
            self.stdin.narrow();
            self.output_pipes.iter_mut().for_each(OutputPipe::narrow);
        }
        if self.stdin.is_wide() || self.output_pipes.iter().any(OutputPipe::is_wide) {
            self.narrow_at.get_or_insert(now + WIDE_IDLE_MAX);
        }
    }

    /// Call this when a co-process has finished a reply. Reads its control lines, and counts the output that still
    /// belongs to that request.
    pub(super) fn count_unread(&mut self) {
        let [_, first, second, control, _] = self.poll_ready(usize::MAX);
        for (output_pipe, ready) in self.output_pipes.iter_mut().zip([first, second]) {
            if ready {
                output_pipe.count_unread();
            }
        }
        if control {
            self.control.read(|line| self.reported.on_line(line));
        }
    }

    /// Whether some of the counted output is still in the pipes.
    pub(super) fn has_unread(&self) -> bool {
        self.output_pipes.iter().any(OutputPipe::has_unread)
    }

    /// Drops the rest of a co-process's failed reply.
    pub(super) fn drop_reply(&mut self) {
        for output_pipe in self
            .output_pipes
            .iter_mut()
            .filter(|output_pipe| output_pipe.channel == Channel::Body)
        {
            output_pipe.pass_on(TURN_BYTES_MAX, true, &mut Vec::new());
        }
    }

    /// Sends SIGTERM at the deadline, and SIGKILL when the grace period expires.
    fn enforce_deadlines(&mut self, now: Moment) {
        if self.timeout_at.take_if(|at| *at <= now).is_some() && (self.is_running() || self.writers().is_some()) {
            self.stop(now, Status::Deadline, self.grace);
        }
        let is_running = self.is_running();
        let Some(stopping) = &mut self.stopping else { return };
        if stopping.kill_at.take_if(|at| *at <= now).is_some() {
            self.leader.signal(Signal::KILL);
            stopping.give_up_at = Some(now + KILLED_WITHIN);
        }
        if is_running && stopping.give_up_at.is_some_and(|at| at <= now) {
            self.leader.give_up();
            self.phase = Phase::Ended(Exit::KILLED);
        }
    }

    /// Registers the input, the two outputs, the control lines and the exit with `poll`.
    fn add_to<'a>(&'a self, poll: &mut Poll<'a>, room: usize) -> [Option<Key>; 5] {
        let stdin = self.stdin.add_to(poll);
        let [first, second] = self
            .output_pipes
            .each_ref()
            .map(|output_pipe| output_pipe.add_to(poll, room > 0));
        // Once the process has exited, every turn reads the control lines anyway, and any new ones come from other
        // processes.
        let control = self.control.add_to(poll, self.is_running());
        let exit = poll.fd(&self.leader, Interest::READ.when(self.is_running()));
        [stdin, first, second, control, Some(exit)]
    }

    /// Returns which of the five sources from `add_to` are ready. Polling them together avoids a system call for each
    /// one that is not.
    fn poll_ready(&mut self, room: usize) -> [bool; 5] {
        let longest = std::mem::take(&mut self.linger);
        let mut poll = Poll::new();
        let keys = self.add_to(&mut poll, room);
        let Ok(ready) = poll.wait(Some(longest)) else {
            // Try all of them, since none blocks.
            return [true; 5];
        };
        keys.map(|key| key.is_some_and(|key| ready.readable(key) || ready.writable(key)))
    }

    /// When all output is read, kills the rest of the process group and reaps the leader.
    fn end_if_drained(&mut self, now: Moment, room: usize, read: usize, done: &mut TurnResult) {
        let has_unread = self.has_unread();
        let is_closed = !self.output_pipes.iter().any(OutputPipe::is_open);
        let is_killed = self.is_killed();
        let Phase::Draining(exit, drain) = &mut self.phase else {
            return;
        };
        let exit = *exit;
        drain.on_turn(now, room > 0, read > 0, has_unread);
        let is_over = drain.over_at().is_some_and(|at| now >= at);
        if !is_closed && !is_killed && (!is_over || (drain.may_have_writers() && self.awaits_writers(now))) {
            return;
        }
        let output_pipes = self.output_pipes.iter().chain([self.control.output_pipe()]);
        let pipes: Vec<_> = output_pipes.filter_map(OutputPipe::fd).collect();
        let has_ended_by_itself = self.stopping.is_none() && exit.excess(self.guard.as_deref()).is_none();
        if !has_ended_by_itself || self.killed_writers.is_some() {
            self.leader.kill_group_and_reap(&pipes);
        } else if self.is_broadcast {
            // The command often restarts a daemon, so its issuer must know.
            let killed = self.leader.kill_leftovers_and_reap(&pipes, None);
            done.advice.extend(killed.map(Remark::warning));
        } else if let Some(killed) = self.leader.kill_leftovers_and_reap(&pipes, Some(family::TIMER))
            && flood::may_log_program(now)
        {
            warn!(slot = %self.slot, hit = self.hit.map(field::display), "{killed}");
        }
        self.phase = Phase::Ended(exit);
    }

    /// Whether a drain that is over must continue for its writers, or for their last output.
    fn awaits_writers(&mut self, now: Moment) -> bool {
        let writers = self.writers();
        if writers.is_none() {
            self.output_pipes.iter_mut().for_each(OutputPipe::count_unread);
        }
        let has_unread = self.has_unread();
        let Phase::Draining(_, drain) = &mut self.phase else {
            return false;
        };
        if writers.is_none() {
            drain.on_writers_gone(has_unread);
            return has_unread;
        }
        if drain.on_writers_found(now, self.writers_wait) {
            return true;
        }
        self.killed_writers = writers;
        false
    }

    /// Whether the process has read all its input, and it or one of its children is blocked waiting for more.
    pub(super) fn waits_for_input(&self) -> bool {
        let leader = self.leader.pid();
        let blocks = |pid| self.stdin.blocks(pid);
        let sleeps = || blocks(leader) || family::started_by(leader).into_iter().any(blocks);
        self.is_running() && self.stdin.unread() == Some(0) && sleeps()
    }
}

impl RunningHandler for HandlerProcess {
    fn wants_input(&self) -> bool {
        self.stdin.wants_more()
    }

    fn feed(&mut self, bytes: Bytes, end: bool) {
        self.stdin.feed(bytes, end);
    }

    fn turn(&mut self, now: Moment, room: usize, done: &mut TurnResult) {
        self.pump(now, room, done);
        if let Some(exit) = self.exit() {
            let reply = match self.reported.failure.take() {
                Some((code, message)) if !self.is_stopping() && self.memory_note(exit).is_none() => {
                    (Status::Exit(code), message)
                }
                _ => self.reply_for(exit),
            };
            done.end = Some(End::replied(reply));
        }
    }

    fn remains(&mut self) -> Option<String> {
        if self.exit().is_some() {
            self.leader.remains()
        } else {
            None
        }
    }

    fn stop(&mut self, now: Moment, why: Status, grace: Duration) {
        if self.exit().is_some() {
            return;
        }
        let was_stopping = self.is_stopping();
        let was_running = self.is_running();
        if let Some(writers) = self.writers() {
            self.killed_writers = Some(writers);
        }
        // After the exit, no process is left that could use the grace period.
        let grace = if was_stopping || was_running {
            grace
        } else {
            Duration::ZERO
        };
        let kill_at = Some(now + grace);
        let stopping = self.stopping.get_or_insert(Stopping {
            why,
            was_running,
            kill_at,
            give_up_at: None,
        });
        stopping.kill_at = stopping.kill_at.min(kill_at);
        if !was_stopping && !grace.is_zero() {
            self.leader.terminate();
        }
        self.enforce_deadlines(now);
    }

    fn has_crashed(&self) -> bool {
        let Some(exit) = self.exit() else { return false };
        let is_crash = matches!(exit.status, Status::Signal(_)) || exit.status.cannot_run_code().is_some();
        is_crash && !self.is_stopping() && self.memory_note(exit).is_none()
    }

    fn next_deadline(&self) -> Option<Moment> {
        let kill_at = self
            .stopping
            .as_ref()
            .and_then(|stopping| stopping.kill_at.or(stopping.give_up_at));
        let timeout_at = if self.is_stopping() { None } else { self.timeout_at };
        let signal_at = earliest(kill_at, timeout_at);
        match &self.phase {
            Phase::Running => earliest(signal_at, self.narrow_at),
            Phase::Draining(..) if self.is_killed() => Some(Moment::ZERO),
            Phase::Draining(_, drain) => earliest(signal_at, drain.over_at()),
            Phase::Ended(_) => None,
        }
    }

    fn wait_for<'a>(&'a self, room: usize, poll: &mut Poll<'a>) {
        self.add_to(poll, room);
    }

    fn pid(&self) -> Option<u32> {
        Some(self.leader.pid())
    }

    fn state(&self) -> WorkState {
        if self.is_stopping() {
            WorkState::Ending
        } else if self.is_running() && self.leader.is_stopped() {
            WorkState::Stopped
        } else {
            WorkState::Running
        }
    }

    fn terminal_hint(&self) -> Option<String> {
        (self.is_running() && self.leader.wants_terminal()).then(|| {
            format!(
                "{} was stopped because it wants the worker's terminal, perhaps for a password; kill -CONT will not help, so make it \
                 run without prompts, as with sudo -n or ssh -o BatchMode=yes",
                self.name
            )
        })
    }

    fn progress(&self) -> Option<&Progress> {
        self.reported.progress.as_ref()
    }
}

/// Why this worker's handler program cannot be started, judging only by its file. Servers start immediately, and report
/// such problems themselves.
pub fn cannot_start_handler(options: &FixedOptions, handler: &Handler, dir: &ProgramDir) -> Option<String> {
    let (program, host) = (program_of(handler)?, &options.place.host);
    let is_in_start_dir = options.settings.sandbox().is_some() && program.as_encoded_bytes().contains(&b'/');
    let path = is_in_start_dir.then(|| std::path::absolute(dir.for_sandbox(handler).join(program)));
    let path = path.and_then(Result::ok);
    let program = path.as_ref().map_or(program, |path| path.as_os_str());
    check_file(&dir.path().unwrap_or_default(), program, host)
}

/// If this handler is a server that the worker starts, why it cannot be started, judging only by its file.
pub fn cannot_start_server(handler: &Handler, host: &str) -> Option<String> {
    let Handler::Server(Server {
        source: ServerSource::Started { program, .. },
        ..
    }) = handler
    else {
        return None;
    };
    check_file(start_dir(), program_of(program)?, host)
}

fn check_file(dir: &Path, program: &OsStr, host: &str) -> Option<String> {
    notes::cannot_start_in(dir, program, host).or_else(|| notes::lacks_interpreter(dir, program, host))
}

/// The program that a handler starts for a request or a Hit.
fn program_of(handler: &Handler) -> Option<&OsStr> {
    match handler {
        Handler::Command(words) => words.first().map(AsRef::as_ref),
        Handler::Shell(_) => Some(OsStr::new(SHELL)),
        Handler::Coprocess { program, .. } => program_of(program),
        Handler::Server(_) | Handler::Builtin(_) => None,
    }
}

/// The command that starts a handler.
pub fn command_of(handler: &Handler) -> Result<Command, String> {
    match handler {
        Handler::Command(words) => {
            let (program, arguments) = words.split_first().ok_or("no command given; write it after --")?;
            let mut command = Command::new(program);
            command.args(arguments);
            Ok(command)
        }
        Handler::Shell(text) => {
            let mut command = Command::new(SHELL);
            command.args([OsStr::new("-c"), text]);
            Ok(command)
        }
        Handler::Coprocess { program, .. }
        | Handler::Server(Server {
            source: ServerSource::Started { program, .. },
            ..
        }) => command_of(program),
        Handler::Server(_) | Handler::Builtin(_) => Err(format!("{} is not a program", notes::name_of(handler))),
    }
}

/// Sets the variables that describe the request.
fn set_environment(command: &mut Command, context: &RequestContext<'_>) {
    command
        .env("ZHIT_POOL", context.pool)
        .env("ZHIT_HOST", context.host)
        // Only the worker is a systemd service.
        .env_remove("NOTIFY_SOCKET");
    if let Some(id) = context.broadcast {
        command
            .env(BROADCAST_VARIABLE, id.to_string())
            .env("ZHIT_WORKER", context.slot.worker.to_string());
    } else {
        command.env("ZHIT_SLOT", context.slot.to_string());
    }
    if let Some(hit) = context.hit {
        command.env("ZHIT_HIT_ID", hit.id().to_string());
    }
    if context.seq > 0 {
        command.env("ZHIT_SEQ", context.seq.to_string());
    }
}
