//! A broadcast that the servers themselves answer (`--broadcast-to-server`).
//!
//! Each server process receives the request over its own connection, even one that is only finishing its last Hits. The
//! reply contains all their answers, oldest process first. If a process does not answer within the patience, the reply
//! says that it hangs, but the worker does not replace it. A later broadcast waits one more patience for that process.
//! Broadcasts that queue up behind it share that wait, because their delays would otherwise add up.
//!
//! This runs on the control thread, between the supervisor's turns, so the shared state already knows every process
//! that has started.
//!
//! The servers of a sandboxed `zhit.Pool` may lie, and the caller cannot see who wrote which part of the reply. The
//! worker therefore rejects an answer whose name, size or duration would spoil the others. Other servers may reply with
//! any text.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use humantime::format_duration;
use zhit_core::diagnosis::START_PATIENCES;
use zhit_core::fleet::ServerId;
use zhit_core::protocol::ids::BroadcastId;
use zhit_core::protocol::limits::{BROADCAST_BYTES_MAX, LISTED_PROCESSES_MAX};
use zhit_core::protocol::message::{Channel, FailedServer, Progress, WorkState};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, SlotId, SocketFraming, Status};
use zhit_core::slot::{End, NextHandler, Reply};

use crate::net::Poll;
use crate::os::family;
use crate::sockets::Stream;
use crate::worker::handler::{RequestContext, RunningHandler, TurnResult};
use crate::worker::process::info::ProcessInfo;
use crate::worker::scratch::Scratch;
use crate::worker::server::hit::claim::Claim;
use crate::worker::server::hit::connection::ServerConnection;
use crate::worker::server::shared::Servers;
use crate::worker::server::shared::endpoint::Endpoint;

/// How often to check whether a process can take the broadcast.
const PAUSE: Duration = Duration::from_millis(10);

/// The maximum size of one failed process's note, so that the notes of all processes fit in the answer.
const FAILURE_BYTES_MAX: usize = 1000;

/// How long to wait for an untrusted server that keeps reporting progress. The timeout of `ask_all` is longer
/// (`python/zhit/_caller/broadcasts.py`).
const LIAR_TIME_MAX: Duration = Duration::from_secs(600);

/// The handler of such a broadcast.
pub(in crate::worker) struct ServerBroadcast {
    question: Question,
    asked: Vec<AskedServer>,
    turned_at: Moment,
    /// Whether some servers are asleep and none has a problem. In that case, it is not an error if no server answers.
    has_sleepers: bool,
}

/// The request for each server process.
struct Question {
    servers: Arc<Servers>,
    id: BroadcastId,
    /// When the worker received the broadcast, which may then have been queued behind others.
    received_at: Moment,
    slot: SlotId,
    scratch: Arc<Scratch>,
    timeout: Option<Duration>,
    request: Bytes,
    /// Whether the servers belong to a sandboxed `zhit.Pool`, and are therefore untrusted.
    may_lie: bool,
    /// When to stop waiting for untrusted servers.
    ends_at: Option<Moment>,
}

impl Question {
    fn patience(&self) -> Duration {
        self.servers.context().timing.patience
    }

    fn context(&self) -> RequestContext<'_> {
        let worker = self.servers.context();
        RequestContext {
            hit: None,
            seq: 0,
            broadcast: Some(self.id),
            pool: &worker.pool,
            host: &worker.host,
            slot: self.slot,
            scratch: &self.scratch,
            sandbox: None,
            grace: self.patience(),
            timeout: self.timeout,
            kill_memory: None,
            adds_newline: false,
            fails_on_stderr: false,
            group_record: None,
            health: None,
            label: "",
        }
    }
}

/// A server process that must answer.
struct AskedServer {
    id: ServerId,
    name: String,
    /// 0 if this worker did not start the server.
    pid: u32,
    /// The process that received the request.
    info: Option<Arc<ProcessInfo>>,
    /// The socket of that process.
    endpoint: Option<Arc<Endpoint>>,
    phase: Phase,
    reply: Vec<u8>,
    progress: Option<Progress>,
    /// When it was asked, or last sent something.
    active_at: Moment,
}

enum Phase {
    /// The process cannot take the broadcast yet.
    Waiting(Box<Claim>),
    /// The process has received the request.
    Answering(Box<ServerConnection>),
    /// The process has answered or failed.
    Over(Reply),
    /// The process did not answer in time, and the text describes how. The state is `Held` if a debugger caused the
    /// delay.
    Late(WorkState, String),
    /// The process was replaced before it could take the broadcast.
    Replaced,
}

impl ServerBroadcast {
    /// A broadcast to all server processes that are currently running.
    pub(in crate::worker) fn new(
        servers: Arc<Servers>,
        id: BroadcastId,
        context: &RequestContext<'_>,
        received_at: Moment,
        now: Moment,
    ) -> Self {
        let claims = Claim::for_broadcast(&servers).into_iter();
        // After SIGHUP, the worker may have a different kind of server.
        let claims = claims.filter(|claim| claim.server.takes_broadcasts());
        let asked = claims.map(|claim| AskedServer {
            id: claim.id,
            name: claim.name(),
            pid: claim.process().0,
            info: None,
            endpoint: None,
            phase: Phase::Waiting(Box::new(claim)),
            reply: Vec::new(),
            progress: None,
            active_at: now,
        });
        let may_lie = servers.context().has_keeper() && servers.context().sandbox.is_some();
        Self {
            asked: asked.collect(),
            turned_at: now,
            has_sleepers: servers.asleep().is_some_and(|asleep| asleep > 0) && servers.readiness().trouble.is_empty(),
            question: Question {
                id,
                received_at,
                slot: context.slot,
                scratch: Arc::clone(context.scratch),
                timeout: context.timeout,
                request: Bytes::new(),
                may_lie,
                ends_at: (may_lie && context.timeout.is_some()).then(|| now + LIAR_TIME_MAX),
                servers,
            },
        }
    }

    /// Combines the answers of all processes.
    fn conclude(&mut self, done: &mut TurnResult) {
        self.asked.retain(|asked| !matches!(asked.phase, Phase::Replaced));
        if self.question.may_lie {
            self.refuse_forged_answers();
            self.refuse_longest_answers();
        }
        let mut worst = Status::Ok;
        let mut notes = Vec::new();
        if self.asked.is_empty() && !self.has_sleepers {
            let trouble = self.question.servers.readiness().trouble;
            let trouble = Some(trouble).filter(|trouble| !trouble.is_empty());
            notes.push(trouble.unwrap_or_else(|| "the worker's server is not running".to_owned()));
            worst = Status::NotStarted;
        }
        let has_several = self.asked.len() > 1;
        for AskedServer { name, phase, reply, .. } in &mut self.asked {
            let (status, note) = match phase {
                Phase::Over((status, note)) => (*status, note),
                Phase::Late(_, note) => (Status::Deadline, note),
                _ => continue,
            };
            if status.is_ok() {
                if has_several && !reply.is_empty() && !reply.ends_with(b"\n") {
                    reply.push(b'\n');
                }
                done.output.push((Channel::Body, std::mem::take(reply).into()));
                continue;
            }
            worst = if worst.is_ok() { status } else { worst };
            let is_named = !has_several || note.starts_with(&*name);
            let prefix = if is_named { String::new() } else { format!("{name}: ") };
            notes.push(prefix + note);
        }
        done.output.push((Channel::Stderr, notes.join("; ").into()));
        done.end = Some(End::replied((worst, String::new())));
    }

    fn refuse_forged_answers(&mut self) {
        for asked in self.asked.iter_mut().filter(|asked| asked.has_succeeded()) {
            if !is_answer_of(asked.pid, &asked.reply) {
                let note = "its answer is not one line with its own process ID; this server may be compromised";
                asked.phase = Phase::Over((Status::Refused, note.to_owned()));
            }
        }
    }

    /// Rejects the longest answers until the rest fit in one reply. An answer that uses no more than an equal share of
    /// the limit is never rejected.
    fn refuse_longest_answers(&mut self) {
        if self.asked.len() == 1 {
            return;
        }
        let mut answers: Vec<_> = self.asked.iter_mut().filter(|asked| asked.has_succeeded()).collect();
        answers.sort_by_key(|asked| asked.reply.len());
        let mut total = 0;
        for asked in answers {
            total += asked.reply.len() + "\n".len();
            if total > BROADCAST_BYTES_MAX {
                let note = format!(
                    "the method ran, but its answer makes the reply longer than {BROADCAST_BYTES_MAX} bytes, the limit for all \
                     servers together; return less"
                );
                asked.phase = Phase::Over((Status::Refused, note));
            }
        }
    }

    fn is_over(&self) -> bool {
        self.next_deadline().is_none()
    }
}

/// Whether `reply` is the ID of a process of this server, a space, and Base64 (`libraries/call-extensions.md`).
/// The process can be a child, because a script may start the interpreter without `exec`.
fn is_answer_of(leader: u32, reply: &[u8]) -> bool {
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/=".contains(byte);
    let is_from = |pid: u32| {
        let message = reply.strip_prefix(format!("{pid} ").as_bytes());
        message.is_some_and(|message| !message.is_empty() && message.iter().all(is_base64))
    };
    is_from(leader) || family::started_by(leader).into_iter().any(is_from)
}

impl AskedServer {
    fn has_succeeded(&self) -> bool {
        matches!(&self.phase, Phase::Over((status, _)) if status.is_ok())
    }

    /// `None` if the server succeeded, or this worker did not start it.
    fn failure(&self) -> Option<FailedServer> {
        let (state, mut note) = match &self.phase {
            Phase::Over((status, _)) if status.is_ok() => return None,
            Phase::Over((status, note)) if note.is_empty() => (WorkState::Idle, status.to_string()),
            Phase::Over((_, note)) => (WorkState::Idle, note.clone()),
            Phase::Late(state, note) => (*state, note.clone()),
            _ => return None,
        };
        if !note.starts_with(&self.name) {
            note = format!("{}: {note}", self.name);
        }
        note.truncate(note.floor_char_boundary(FAILURE_BYTES_MAX));
        let pid = self.pid;
        (pid != 0).then_some(FailedServer { pid, state, note })
    }

    fn turn(&mut self, now: Moment, question: &Question) {
        self.phase = match std::mem::replace(&mut self.phase, Phase::Replaced) {
            Phase::Waiting(claim) => self.connect(now, *claim, question),
            Phase::Answering(connection) => self.read(now, connection, question),
            over => over,
        };
    }

    /// Sends the request as soon as the process can take it.
    fn connect(&mut self, now: Moment, mut claim: Claim, question: &Question) -> Phase {
        let Some(target) = question.servers.broadcast_target(self.id) else {
            return Phase::Replaced;
        };
        // The process may have failed and started again since the claim.
        claim.follow(target.process);
        let patience = question.patience();
        let socket = match target.endpoint.connect_broadcast(question.received_at) {
            Ok(connected) => connected,
            Err(blocked) => {
                // Allow extra time for a server to start only if no other server is serving its Hits meanwhile.
                let patience = patience * if target.is_awaited { START_PATIENCES } else { 1 };
                if !blocked.is_stuck && now.since(self.active_at) < patience {
                    return Phase::Waiting(Box::new(claim));
                }
                if !blocked.is_stuck && !target.is_starting {
                    target.endpoint.on_broadcast_gave_up(now);
                }
                return self.late(claim.is_held(false), blocked.why, patience);
            }
        };
        self.name = claim.name();
        self.info.clone_from(&claim.info);
        self.active_at = now;
        self.pid = claim.process().0;
        self.endpoint = Some(target.endpoint);
        // Give the connection twice the patience, so that the broadcast times out first. Otherwise the connection would
        // report a hang, and the server would be replaced.
        let mut connection = ServerConnection::new(Stream::new(socket), SocketFraming::Zhit, claim, 2 * patience);
        connection.begin(&question.context(), now);
        connection.feed(question.request.clone(), true);
        self.read(now, Box::new(connection), question)
    }

    /// Reads the answer.
    fn read(&mut self, now: Moment, mut connection: Box<ServerConnection>, question: &Question) -> Phase {
        let mut done = TurnResult::default();
        connection.turn(now, BROADCAST_BYTES_MAX, &mut done);
        if !done.output.is_empty() || connection.progress() != self.progress.as_ref() {
            self.progress = connection.progress().cloned();
            self.active_at = now;
        }
        for (_, bytes) in done.output {
            self.reply.extend_from_slice(&bytes);
        }
        let patience = question.patience();
        let next = match done.end {
            Some(End { reply: Some(reply), .. }) => Phase::Over(reply),
            Some(End {
                next: NextHandler::Nothing(why) | NextHandler::NotBegun(why),
                ..
            }) => self.closed(why),
            Some(End {
                next: NextHandler::Done,
                ..
            }) => self.closed(String::new()),
            // The whole reply is refused later, because it is too long.
            _ if self.reply.len() > BROADCAST_BYTES_MAX => Phase::Over((Status::Ok, String::new())),
            _ if now.since(self.active_at) >= patience => {
                let is_held = connection.state() == WorkState::Held;
                self.late(is_held, "has not answered", patience)
            }
            _ if question.ends_at.is_some_and(|end| now >= end) => self.late(false, "has not finished", LIAR_TIME_MAX),
            _ => return Phase::Answering(connection),
        };
        // This cancels the request if the server is still working on it.
        connection.stop(now, Status::Cancelled, patience);
        if let Some(endpoint) = &self.endpoint {
            endpoint.end_broadcast();
        }
        next
    }

    /// The process closed the connection without answering, and may have exited.
    fn closed(&self, why: String) -> Phase {
        let end = self.info.as_ref().and_then(|process| process.end.get());
        let status = end.map_or(Status::Refused, |(status, _)| *status);
        // Even a clean exit is a failure here, because the process should have answered first. `Exit(0)` would not do:
        // on the wire, it is the same as `Ok`.
        Phase::Over((if status.is_ok() { Status::Refused } else { status }, why))
    }

    fn late(&self, is_held: bool, why: &str, patience: Duration) -> Phase {
        if is_held {
            return Phase::Late(WorkState::Held, format!("{} is held by a debugger", self.name));
        }
        let patience = format_duration(patience);
        Phase::Late(WorkState::Stalled, format!("{} {why} for {patience}", self.name))
    }
}

impl RunningHandler for ServerBroadcast {
    fn wants_input(&self) -> bool {
        self.question.request.is_empty()
    }

    fn feed(&mut self, bytes: Bytes, _end: bool) {
        self.question.request = bytes;
    }

    fn turn(&mut self, now: Moment, _room: usize, done: &mut TurnResult) {
        self.turned_at = now;
        for asked in &mut self.asked {
            asked.turn(now, &self.question);
        }
        if self.is_over() {
            self.conclude(done);
        }
    }

    fn stop(&mut self, _now: Moment, why: Status, _grace: Duration) {
        for asked in &mut self.asked {
            asked.phase = Phase::Over((why, String::new()));
        }
    }

    fn next_deadline(&self) -> Option<Moment> {
        let patience = self.question.patience();
        let due = self.asked.iter().filter_map(|asked| match &asked.phase {
            Phase::Waiting(_) => Some(self.turned_at + PAUSE),
            Phase::Answering(connection) => {
                let late_at = earliest(self.question.ends_at, Some(asked.active_at + patience));
                earliest(connection.next_deadline(), late_at)
            }
            _ => None,
        });
        due.min()
    }

    fn wait_for<'a>(&'a self, room: usize, poll: &mut Poll<'a>) {
        for asked in &self.asked {
            if let Phase::Answering(connection) = &asked.phase {
                connection.wait_for(room, poll);
            }
        }
    }

    fn failed_servers(&self) -> Vec<FailedServer> {
        let failures = self.asked.iter().filter_map(AskedServer::failure);
        failures.take(LISTED_PROCESSES_MAX).collect()
    }

    fn state(&self) -> WorkState {
        let late = self.asked.iter().filter_map(|asked| match asked.phase {
            Phase::Late(state, _) => Some(state),
            _ => None,
        });
        // If one process hangs while a debugger holds another, report the hang.
        let worst = late.min_by_key(|state| *state == WorkState::Held);
        match worst {
            Some(state) if self.is_over() => state,
            _ => WorkState::Running,
        }
    }
}
