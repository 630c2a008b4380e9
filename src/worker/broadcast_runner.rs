//! Runs broadcasts one at a time on the control thread, so that busy slots do not delay the answers.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tracing::{debug, warn};
use zhit_core::broadcast::answers::{RunningBroadcast, expired};
use zhit_core::protocol::ids::{BroadcastId, Peer, Side};
use zhit_core::protocol::limits::{BROADCAST_BYTES_MAX, LAST_GRACE};
use zhit_core::protocol::message::{Answer, Ask, Channel, WorkState};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, SlotId, Status};
use zhit_core::slot::Reply;
use zhit_core::text::human::span;

use super::handler::{self, RequestContext, RunningHandler, TurnResult};
use super::scratch::Scratch;
use super::server::ServerBroadcast;
use super::shared::WorkerShared;
use super::stall::Stall;
use super::stats;
use crate::layout::{Handler, OnBroadcast};
use crate::net::Poll;
use crate::os::fault::Point;
use crate::os::{clock, fault};
use crate::sandbox::explain;
use crate::sockets::keep_tail;

/// How many bytes from the end of a handler's stderr the answer includes.
const STDERR_SHOWN_BYTES: usize = 1000;

const NOT_FOR_COMMANDS: &str = "it answers with --on-broadcast, which cannot take a call, so nothing ran; start it with \
                                --broadcast-to-server instead";

const SIGKILL: u8 = 9;

/// Answers broadcasts by running the `--on-broadcast` program or asking the worker's servers. If neither is configured,
/// the builtin `stats` answers.
pub(super) struct BroadcastRunner {
    worker: Arc<WorkerShared>,
    started_at: Moment,
    running: Option<Running>,
    /// Output to stream. The caller takes it after each turn, before it passes on the answer.
    pub(super) output: Output,
}

type Output = Vec<(BroadcastId, Channel, Bytes)>;

/// The limit on the output of the running handler.
#[derive(Clone, Copy)]
pub(super) enum OutputLimit {
    /// The output must fit in one reply.
    ReplySize,
    /// The output may have any length, but the stream accepts only `room` more bytes for now.
    Stream { room: usize },
}

/// The broadcast in progress.
struct Running {
    id: BroadcastId,
    handler: Box<dyn RunningHandler>,
    /// The reply. It stops growing once it exceeds `reply_max`.
    reply: Vec<u8>,
    reply_max: usize,
    is_streamed: bool,
    /// The end of the handler's standard error.
    stderr: BytesMut,
    /// zhit's own warning about the command.
    warning: String,
    stall: Stall,
    state: WorkState,
    /// How many servers were asleep when the broadcast started.
    asleep: Option<u32>,
    began_at: Moment,
    /// Where the request came from, for the log.
    origin: &'static str,
    /// When the command is killed. Set once the worker's grace period has expired.
    last_grace_until: Option<Moment>,
}

impl BroadcastRunner {
    pub(super) fn new(worker: Arc<WorkerShared>) -> Self {
        Self {
            worker,
            started_at: clock::now(),
            running: None,
            output: Vec::new(),
        }
    }

    /// Starts a broadcast; no other may be running. Returns the answer if it is available immediately.
    pub(super) fn run(&mut self, now: Moment, ask: Ask, received_at: Moment, limit: OutputLimit) -> Option<Answer> {
        let worker = &self.worker;
        let id = ask.id;
        let file = worker.presence.file();
        let asleep = worker.servers.asleep();
        if worker.fixed.settings.on_broadcast() == OnBroadcast::Stats {
            let is_wanted = matches!(ask.body.trim_ascii(), b"" | b"stats");
            let warning = "sent statistics instead of running the request: the worker has neither --on-broadcast nor \
                           --broadcast-to-server";
            return Some(Answer {
                id,
                status: Some(Status::Ok),
                note: if is_wanted { String::new() } else { warning.to_owned() },
                is_without_command: !is_wanted,
                body: stats::stats(worker, now.since(self.started_at)).into(),
                asleep,
                ..Answer::default()
            });
        }
        if ask.is_call && self.has_command() {
            return Some(Answer {
                id,
                status: Some(Status::Refused),
                note: NOT_FOR_COMMANDS.to_owned(),
                is_from_command: true,
                asleep,
                ..Answer::default()
            });
        }
        file.begin_broadcast(id);
        fault::at(Point::BroadcastBegun);
        let slot = SlotId {
            worker: worker.presence.member().worker,
            number: 0,
        };
        let scratch = Arc::new(Scratch::new(worker.presence.scratch(), slot, "broadcast-", &id));
        let context = RequestContext {
            broadcast: Some(id),
            timeout: (ask.timeout_ms > 0).then(|| Duration::from_millis(ask.timeout_ms.into())),
            kill_memory: worker.reloadable().kill_memory,
            adds_newline: worker.reloadable().adds_newline,
            group_record: Some(file.broadcast_group()),
            ..worker.request_context(slot, &scratch, worker.reloadable().grace)
        };
        // Rule B6: this thread may have been delayed since the decision to run.
        if let Some(answer) = expired(clock::now(), &ask) {
            file.end_broadcast();
            return Some(answer);
        }
        let mut handler: Box<dyn RunningHandler> = match worker.fixed.settings.on_broadcast() {
            OnBroadcast::Command(program) => handler::start(
                &Handler::Shell(program.to_owned()),
                &worker.reloadable().dir,
                &context,
                now,
            ),
            _ => Box::new(ServerBroadcast::new(
                Arc::clone(&worker.servers),
                id,
                &context,
                received_at,
                now,
            )),
        };
        let origin = origin_of(&ask);
        handler.feed(ask.body, true);
        self.running = Some(Running {
            id,
            handler,
            reply: Vec::new(),
            is_streamed: ask.pull.is_some() && self.has_command(),
            reply_max: ask
                .reply_max
                .map_or(BROADCAST_BYTES_MAX, |max| BROADCAST_BYTES_MAX.min(max as usize)),
            stderr: BytesMut::new(),
            warning: String::new(),
            stall: Stall::new(now, worker.fixed.timing.patience),
            state: WorkState::Running,
            asleep,
            began_at: now,
            origin,
            last_grace_until: None,
        });
        self.turn(now, limit)
    }

    fn has_command(&self) -> bool {
        matches!(self.worker.fixed.settings.on_broadcast(), OnBroadcast::Command(_))
    }

    /// Advances the broadcast, and returns its answer once it has finished.
    pub(super) fn turn(&mut self, now: Moment, limit: OutputLimit) -> Option<Answer> {
        let running = self.running.as_mut()?;
        let ended = running.turn(now, limit, self.worker.reloadable().grace, &mut self.output);
        if running.is_cut_off(now, ended.as_ref()) {
            // Without an answer, the issuer reports that this worker left. An answer "cancelled" would make it skip the
            // remaining batches.
            running.log_end(now, Status::Cancelled, &self.worker);
            self.running = None;
            return None;
        }
        let (status, note) = ended?;
        let running = self.running.take()?;
        Some(self.finish(now, running, status, note, limit))
    }

    /// Logs the end of a broadcast whose handler has finished, and builds its answer.
    fn finish(&self, now: Moment, mut running: Running, status: Status, note: String, limit: OutputLimit) -> Answer {
        if running.is_unlimited(limit) && running.is_reply_too_long() {
            // The whole reply was already streamed.
            running.reply = Vec::new();
        }
        let is_too_long = running.is_reply_too_long();
        running.log_end(now, if is_too_long { Status::Refused } else { status }, &self.worker);
        let replier = match self.worker.fixed.settings.on_broadcast() {
            OnBroadcast::Command(_) if running.is_streamed => Replier::StreamedCommand,
            OnBroadcast::Command(_) => Replier::Command,
            _ => Replier::Servers,
        };
        let is_cut = running.stderr.len() >= STDERR_SHOWN_BYTES;
        let stderr = if is_cut { "…" } else { "" }.to_owned() + &String::from_utf8_lossy(&running.stderr);
        // If a server did not answer in time, the state reports it as hung.
        let state = running.handler.state();
        let may_have_missed_request = running.handler.may_have_missed_request();
        let mut failed_servers = running.handler.failed_servers();
        // An oversized reply counts as a failure of the whole worker, not of individual servers.
        if is_too_long {
            failed_servers.clear();
        }
        // Rule O9: do not send the answer until all of the handler's processes have exited.
        drop(running.handler);
        self.worker.presence.file().end_broadcast();
        fault::at(Point::BroadcastOver);
        // Keep the note about a signal only if it may concern the memory limit. Other such notes merely repeat the
        // status.
        let has_memory_limit = self.worker.reloadable().kill_memory.is_some();
        let memory_note = if has_memory_limit && status == Status::Signal(SIGKILL) {
            Some(note.clone())
        } else {
            None
        };
        let (status, note, body) = conclude(status, note, running.reply, running.reply_max, stderr.trim(), replier);
        let has_failed = matches!(status, Status::Exit(_) | Status::Signal(_)) && failed_servers.is_empty();
        let sandbox = if has_failed { self.worker.sandbox.as_ref() } else { None };
        let mut note = match memory_note {
            Some(memory_note) => memory_note,
            None => explain(sandbox, note),
        };
        if !note.is_empty() && !running.warning.is_empty() {
            // The issuer prints a warning line by line, but the reason for a failure on one line.
            note += if status.is_ok() { "\n" } else { "; " };
        }
        note += &running.warning;
        Answer {
            id: running.id,
            status: Some(status),
            state,
            note,
            failed_servers: Some(failed_servers),
            asleep: running.asleep,
            may_have_missed_request,
            is_from_command: self.has_command(),
            body,
            ..Answer::default()
        }
    }

    /// Sends the running command SIGTERM, because the worker's grace period has expired. Servers stop separately.
    pub(super) fn abandon(&mut self, now: Moment) {
        if self.has_command()
            && let Some(running) = &mut self.running
        {
            running.handler.stop(now, Status::Cancelled, LAST_GRACE);
            running.last_grace_until = Some(now + LAST_GRACE);
        }
    }

    /// Whether an [abandoned](Self::abandon) command is still cleaning up.
    pub(super) fn is_in_last_grace(&self) -> bool {
        self.running
            .as_ref()
            .is_some_and(|running| running.last_grace_until.is_some())
    }

    /// Stops this broadcast's command with SIGTERM, followed by SIGKILL after the grace period.
    pub(super) fn stop(&mut self, now: Moment, id: BroadcastId) {
        if let Some(running) = self.running.as_mut().filter(|running| running.id == id) {
            running
                .handler
                .stop(now, Status::Cancelled, self.worker.reloadable().grace);
        }
    }

    /// The running broadcast, and the state of its handler.
    pub(super) fn state(&self) -> Option<RunningBroadcast> {
        self.running.as_ref().map(|running| RunningBroadcast {
            id: running.id,
            state: running.state,
        })
    }

    /// Adds the handler's events to `poll`.
    pub(super) fn wait_for<'a>(&'a self, limit: OutputLimit, poll: &mut Poll<'a>) {
        if let Some(running) = &self.running {
            running.handler.wait_for(running.readable(limit), poll);
        }
    }

    /// When the next turn is due if no event arrives.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        let running = self.running.as_ref()?;
        earliest(running.handler.next_deadline(), running.last_grace_until)
    }
}

impl Running {
    /// Whether the worker's exit has ended the command, or must end it now.
    fn is_cut_off(&self, now: Moment, ended: Option<&Reply>) -> bool {
        let Some(until) = self.last_grace_until else {
            return false;
        };
        match ended {
            Some((status, _)) => *status == Status::Cancelled,
            None => now >= until,
        }
    }

    /// The request may contain secrets, and so may the command's output. Neither is logged.
    fn log_end(&self, now: Moment, status: Status, worker: &WorkerShared) {
        let id = self.id.short();
        let took = span(now.since(self.began_at));
        let result = if status.is_ok() { "succeeded" } else { "failed" };
        let line = format!("broadcast {id} {} {result} after {took}: {status}", self.origin);
        // A Python pool shares its log with the application, which already finds the failure among its answers.
        let is_python_pool = worker.foreground.as_ref().is_some_and(|one| one.is_python_pool());
        if status.is_ok() || is_python_pool {
            debug!("{line}");
        } else {
            warn!("{line}");
        }
    }

    /// Whether the output may exceed the size limit for replies.
    const fn is_unlimited(&self, limit: OutputLimit) -> bool {
        self.is_streamed && matches!(limit, OutputLimit::Stream { .. })
    }

    const fn is_reply_too_long(&self) -> bool {
        self.reply.len() > self.reply_max
    }

    /// How many bytes to read from the handler. A slow reader holds back the command only if its output is streamed.
    const fn readable(&self, limit: OutputLimit) -> usize {
        match limit {
            OutputLimit::Stream { room } if self.is_streamed => room,
            _ => usize::MAX,
        }
    }

    /// Advances the handler. Returns the reply's status and note once the handler has finished.
    fn turn(&mut self, now: Moment, limit: OutputLimit, grace: Duration, streamed: &mut Output) -> Option<Reply> {
        let mut done = TurnResult::default();
        let readable = self.readable(limit);
        self.handler.turn(now, readable, &mut done);
        for remark in &done.advice {
            self.warning += remark.text();
        }
        let read: usize = done.output.iter().map(|(_, bytes)| bytes.len()).sum();
        for (channel, bytes) in done.output {
            if self.is_streamed && channel != Channel::Note {
                streamed.push((self.id, channel, bytes.clone()));
            }
            match channel {
                Channel::Body if !self.is_reply_too_long() => self.reply.extend_from_slice(&bytes),
                Channel::Stderr if !self.is_streamed => keep_tail(&mut self.stderr, &bytes, STDERR_SHOWN_BYTES),
                // A reply that exceeds the limit is either streamed or refused, so there is no need to store the rest.
                Channel::Body | Channel::Stderr | Channel::Note => {}
            }
        }
        if let Some(end) = done.end {
            return end.reply;
        }
        if self.is_reply_too_long() && !self.is_unlimited(limit) {
            self.handler.stop(now, Status::Refused, grace);
        }
        // The handler already received all its input, so only the reader can hold it up.
        let is_blocked = read >= readable;
        let state = self.handler.state();
        let has_just_stopped = state == WorkState::Stopped && self.state != WorkState::Stopped;
        if has_just_stopped && let Some(hint) = self.handler.terminal_hint() {
            warn!(broadcast = %self.id, "{hint}");
        }
        let progress = self.handler.progress();
        self.state = self.stall.update(now, state, progress, is_blocked);
        None
    }
}

/// All that a worker knows about an issuer is how its request reached this host's broker.
fn origin_of(ask: &Ask) -> &'static str {
    match Peer::from_path(&ask.path) {
        Some(issuer) if issuer.side() == Side::Local => "from this host",
        Some(_) => "from the network",
        None => "of unknown origin",
    }
}

/// Who wrote a reply.
#[derive(Clone, Copy)]
enum Replier {
    Command,
    StreamedCommand,
    Servers,
}

/// Explains what became of an oversized reply. For servers, `stderr` lists those that failed for other reasons.
fn explain_long_reply(status: Status, reply_max: usize, stderr: &str, replier: Replier) -> String {
    let cause = format!("the reply is longer than {reply_max} bytes, the limit for broadcasts");
    let advice = match replier {
        Replier::Command => "use --stream, which has no limit, or a Hit (zhit client)",
        Replier::StreamedCommand => "for unlimited output, keep the pipe of --stream open",
        Replier::Servers => {
            let note =
                format!("the method ran, but {cause}, so it was dropped; return less, or use a Hit (zhit client)");
            return if stderr.is_empty() {
                note
            } else {
                format!("{note}; {stderr}")
            };
        }
    };
    let effect = if status == Status::Refused {
        "the command was stopped"
    } else {
        "it was dropped"
    };
    format!("{cause}, so {effect}; {advice}")
}

/// Builds the answer's status, note and body after the handler has finished. An oversized reply is refused even if the
/// handler succeeded.
fn conclude(
    status: Status,
    note: String,
    reply: Vec<u8>,
    reply_max: usize,
    stderr: &str,
    replier: Replier,
) -> (Status, String, Bytes) {
    if reply.len() > reply_max {
        let note = explain_long_reply(status, reply_max, stderr, replier);
        return (Status::Refused, note, Bytes::new());
    }
    let note = match status {
        // For these statuses, the note would only repeat the status, such as `exit 3`.
        Status::Ok | Status::Exit(_) | Status::Signal(_) | Status::Cancelled => stderr.to_owned(),
        _ if stderr.is_empty() => note,
        _ if note.is_empty() => stderr.to_owned(),
        _ => format!("{note}; {stderr}"),
    };
    (status, note, reply.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn concluded(status: Status, body: &[u8], stderr: &str) -> (Status, String, Bytes) {
        conclude(status, "why".to_owned(), body.to_vec(), 4, stderr, Replier::Command)
    }

    #[test]
    fn a_reply_that_is_too_long_is_refused_whatever_the_status() {
        for status in [Status::Ok, Status::Exit(3), Status::Refused] {
            let (status, note, body) = concluded(status, b"12345", "");
            assert_eq!((status, body.len()), (Status::Refused, 0));
            assert!(note.starts_with("the reply is longer than 4 bytes"), "{note}");
        }
        assert_eq!(concluded(Status::Ok, b"1234", "").2, "1234");
    }

    #[test]
    fn a_broadcast_shows_the_handlers_standard_error() {
        let note = |status, stderr| concluded(status, b"", stderr).1;
        assert_eq!(note(Status::Ok, "said"), "said");
        assert_eq!(note(Status::Ok, ""), "");
        assert_eq!(note(Status::Exit(1), "said"), "said");
        assert_eq!(note(Status::Deadline, ""), "why");
        assert_eq!(note(Status::Deadline, "said"), "why; said");
    }
}
