//! The journal of one Hit, which counts, logs and records its requests, whether a handler finishes them or a server
//! answers them over a lent connection. It is consumed when the Hit ends.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tracing::warn;
use zhit_core::health::Crash;
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::{HitId, Moment, SlotId, Status};
use zhit_core::slot::{End, Hit, NextHandler, RequestProgress};
use zhit_core::text::one_line;

use super::access_log::{Client, ClientProcess, Event, Request};
use super::journals::Journals;
use super::results::Results;
use super::tape::RecordingBuffer;
use crate::os::{clock, flood};
use crate::runtime::state::SlotFile;
use crate::sockets::{failure, keep_tail};
use crate::worker::process::calls::Call;
use crate::worker::server::loan::{Answered, AnsweredRequest};

/// How many bytes of its handler's standard error are logged for a request.
const STDERR_BYTES: usize = 2048;

/// The client of a Hit, as its slot knows it.
#[derive(Clone, Debug, Default)]
pub(in crate::worker) struct HitClient {
    /// 0 if unknown, as for clients on other hosts.
    pub(in crate::worker) pid: u32,
    /// Its user, if the connection reveals it.
    pub(in crate::worker) uid: Option<u32>,
}

/// What a handler knows about the request that it has just finished.
#[derive(Debug, Default)]
pub(in crate::worker) struct HandlerAccount {
    /// The method call that the server reported.
    pub(in crate::worker) call: Call,
    /// Whether the server exited or closed the connection during that call.
    pub(in crate::worker) has_lost_call: bool,
    /// See [`RunningHandler::has_crashed`](crate::worker::handler::RunningHandler::has_crashed).
    pub(in crate::worker) crash: Option<Crash>,
    /// Whether the server has ended with a signal or an error code, in whichever Hit.
    pub(in crate::worker) has_died: bool,
}

/// How much of a Hit has been written to the access log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Logged {
    /// The Hit has made no request.
    Nothing,
    /// The Hit has made a request, so a normal end needs no line.
    Requests,
    /// The Hit's end is logged, or another slot serves the Hit and logs it.
    Everything,
}

/// The journal of a Hit.
pub(in crate::worker) struct Journal {
    journals: Arc<Journals>,
    slot: SlotId,
    hit: HitId,
    /// The tail of the current handler's standard error.
    stderr: BytesMut,
    /// Whether the handler wrote any of that, and not only zhit.
    has_written_stderr: bool,
    /// `None` without `--record`, and after the last request.
    buffer: Option<RecordingBuffer>,
    /// `None` without an access log.
    client: Option<Arc<Client>>,
    /// A request without a complete reply. It is held back because the end of the Hit may supply the reason.
    unanswered: Option<(Moment, Request)>,
    logged: Logged,
    results: Results,
    /// Whether a handler is running a request.
    is_running: bool,
    /// Why the Hit ended for its caller in the middle of a request. It is stored here because the request's line must
    /// be logged first.
    caller_reason: String,
}

impl Journal {
    /// The journal of a Hit that begins now. `file` describes it.
    pub(in crate::worker) fn begin(journals: &Arc<Journals>, slot: SlotId, hit: HitId, file: &SlotFile) -> Self {
        let unknown = |_| {
            Arc::new(Client {
                slot,
                hit,
                ..Client::default()
            })
        };
        Self {
            slot,
            hit,
            stderr: BytesMut::new(),
            has_written_stderr: false,
            buffer: journals
                .recorder
                .clone()
                .map(|recorder| RecordingBuffer::new(recorder, slot, hit, file.clone())),
            client: journals.access_log.as_ref().map(unknown),
            unanswered: None,
            logged: Logged::Nothing,
            results: Results::default(),
            is_running: false,
            caller_reason: String::new(),
            journals: Arc::clone(journals),
        }
    }

    /// Whether the journal is recording, and so needs every byte of the requests and replies.
    pub(in crate::worker) const fn is_recording(&self) -> bool {
        self.buffer.is_some()
    }

    /// Whether the Hit may bypass the worker. An access log loses lines if a borrower answers quickly, and only
    /// `zhit.h` gains enough speed to justify that.
    pub(in crate::worker) const fn allows_loan(&self, is_native: bool) -> bool {
        !self.is_recording() && (is_native || self.client.is_none())
    }

    /// Records the Hit's client. `server_since` returns when the Hit's server was started, if it has one.
    pub(in crate::worker) fn on_client(
        &mut self,
        hit: &Hit,
        client: &HitClient,
        server_since: impl FnOnce() -> Option<Moment>,
    ) {
        let Some(log) = &self.journals.access_log else { return };
        let process = log.process(clock::now(), client.pid);
        self.client = Some(Arc::new(Client {
            slot: self.slot,
            hit: self.hit,
            waited: Duration::from_millis(hit.lease().caller.waited_ms.into()),
            server_since: server_since(),
            label: hit.lease().caller.label.clone(),
            trace: hit.lease().caller.trace,
            origin: hit.origin().to_owned(),
            pid: client.pid,
            process: ClientProcess {
                uid: client.uid.or(process.uid),
                ..process
            },
        }));
    }

    /// Another client has taken over the Hit. Only its label and its trace are known.
    pub(in crate::worker) fn on_next_client(&mut self, hit: &Hit) {
        if let Some(client) = self.client.as_mut().map(Arc::make_mut) {
            client.label.clone_from(&hit.lease().caller.label);
            client.trace = hit.lease().caller.trace;
            if !hit.has_holder() {
                client.origin = String::new();
                client.pid = 0;
                client.process = ClientProcess::default();
            }
        }
    }

    /// A request begins.
    pub(in crate::worker) fn on_request(&mut self) {
        self.logged = self.logged.max(Logged::Requests);
        self.is_running = true;
    }

    /// The handler received this part of the request.
    pub(in crate::worker) fn on_input(&mut self, bytes: &[u8], is_end: bool) {
        if let Some(buffer) = &mut self.buffer {
            buffer.on_request(bytes, is_end);
        }
    }

    /// The handler produced output.
    pub(in crate::worker) fn on_output(&mut self, channel: Channel, bytes: &Bytes) {
        self.has_written_stderr |= channel == Channel::Stderr;
        self.keep_output(channel, bytes);
    }

    /// zhit added these lines to the handler's stderr.
    pub(in crate::worker) fn on_remarks(&mut self, lines: &Bytes) {
        self.keep_output(Channel::Stderr, lines);
    }

    fn keep_output(&mut self, channel: Channel, bytes: &Bytes) {
        if channel == Channel::Stderr {
            keep_tail(&mut self.stderr, bytes, STDERR_BYTES);
        }
        if let Some(buffer) = &mut self.buffer {
            buffer.on_reply(channel, bytes);
        }
    }

    /// The handler finished a request or exited.
    pub(in crate::worker) fn on_end(&mut self, now: Moment, hit: &Hit, end: &End, account: HandlerAccount) {
        let HandlerAccount {
            call,
            has_lost_call,
            crash,
            has_died,
        } = account;
        self.is_running = false;
        if let Some(buffer) = &mut self.buffer {
            buffer.on_end(hit, end, !call.raised.is_empty());
        }
        if let NextHandler::NotBegun(_) = end.next {
            return self.on_moved();
        }
        if matches!(end.next, NextHandler::Nothing(_)) && !hit.is_over() {
            self.journals.work().lost += 1;
            if hit.running().is_none() && (crash.is_some() || has_died) {
                self.results.on_idle_crash();
            }
        }
        let Some(running) = hit.running() else {
            return;
        };
        let RequestProgress { seq, started_at, .. } = running;
        let bytes = [running.bytes_in, running.bytes_out];
        let took = now.since(started_at);
        let status = end.reply.as_ref().map(|(status, _)| *status);
        let is_ok = status == Some(Status::Ok);
        let mut work = self.journals.work();
        work.add(1, u64::from(!is_ok), bytes);
        work.add_time(took);
        let is_late = status == Some(Status::Deadline);
        work.deadlines += u64::from(is_late);
        let methods = call.work(now, took, is_late, has_lost_call);
        let slowest = call.slowest(&methods);
        for method in methods {
            method.add_to(&mut work.methods);
        }
        drop(work);
        // If the client has left, a missing reply is no failure of the program.
        if status.is_some() || crash.is_some() || hit.is_running_for_client() {
            self.results.on_end(&self.journals.health, now, status, crash);
        }
        let has_written_stderr = std::mem::take(&mut self.has_written_stderr);
        if is_ok {
            if has_written_stderr && !hit.shows_stderr() {
                self.log_stderr(now, seq);
            }
            self.stderr.clear();
        }
        let stderr = self.stderr.split();
        let note = match (&end.reply, &end.next) {
            (Some((_, note)), _) | (None, NextHandler::Nothing(note)) => &**note,
            _ => "",
        };
        // Skip two cases: a missing reply, because the end of the Hit is logged with the reason, and a cancellation by
        // the client, which is not a failure.
        if let Some(status) = status.filter(|status| !matches!(status, Status::Ok | Status::Cancelled)) {
            self.warn(now, seq, &failure(status, note.as_bytes(), &stderr));
        }
        if self.client.is_none() {
            return;
        }
        let (note, stderr) = (
            note.to_owned(),
            String::from_utf8_lossy(stderr.trim_ascii_end()).into_owned(),
        );
        let request = Request {
            seq,
            bytes,
            took,
            status,
            note,
            stderr,
            method: call.method,
            raised: call.raised,
            returned: call.returned,
            slowest,
        };
        if matches!(status, None | Some(Status::Cancelled)) {
            self.add_unanswered();
            self.unanswered = Some((now, request));
        } else {
            self.add(now, Event::Request(request));
        }
    }

    /// A server has answered these requests over a lent connection.
    pub(in crate::worker) fn on_answered(&mut self, now: Moment, answered: Answered) {
        if answered == Answered::default() {
            return;
        }
        self.results.on_answered(&self.journals.health, now, &answered);
        let Answered {
            requests,
            failed,
            bytes,
            times,
            lines,
            methods,
            ..
        } = answered;
        if requests > 0 {
            self.logged = self.logged.max(Logged::Requests);
        }
        let mut work = self.journals.work();
        work.add(requests, failed, bytes);
        work.add_times(&times.0, times.1);
        for method in methods {
            method.add_to(&mut work.methods);
        }
        drop(work);
        let missing = requests - lines.len() as u64;
        if missing > 0 {
            self.add(now, Event::Missing(missing));
        }
        for AnsweredRequest {
            seq,
            ended_at,
            took,
            bytes,
            code,
            reason,
            call,
        } in lines
        {
            let status = if code == 0 { Status::Ok } else { Status::of_code(code) };
            if code != 0 {
                let reason = reason
                    .as_deref()
                    .unwrap_or("the error text was sent only to the client");
                self.warn(now, seq, &format!("code {code}: {reason}"));
            }
            // The server's totals leave out the calls of a block.
            let methods = call
                .block
                .as_ref()
                .map_or_default(|_| call.work(ended_at, took, false, false));
            let slowest = call.slowest(&methods);
            for method in methods {
                method.add_to(&mut self.journals.work().methods);
            }
            let status = Some(status);
            self.add(
                ended_at,
                Event::Request(Request {
                    seq,
                    bytes,
                    took,
                    status,
                    note: reason.map_or_default(|reason| Status::of_failure(code, &reason).1),
                    method: call.method,
                    raised: call.raised,
                    returned: call.returned,
                    slowest,
                    ..Request::default()
                }),
            );
        }
    }

    /// The Hit's id.
    pub(in crate::worker) const fn hit(&self) -> HitId {
        self.hit
    }

    /// No server received any part of the Hit, so another slot or worker will serve it.
    pub(in crate::worker) const fn on_moved(&mut self) {
        self.logged = Logged::Everything;
    }

    /// The Hit is over for its caller, though the handler may still be running. `why` is empty if the caller ended it.
    pub(in crate::worker) fn on_caller_end(&mut self, why: &str) {
        if self.is_running {
            return why.clone_into(&mut self.caller_reason);
        }
        let event = match (self.unanswered.take(), self.logged, why) {
            (Some((at, mut request)), ..) => {
                if request.note.is_empty() {
                    why.clone_into(&mut request.note);
                }
                (at, Event::Request(request))
            }
            (None, Logged::Everything, _) | (None, Logged::Requests, "") => return,
            (None, Logged::Nothing, "") => (clock::now(), Event::Unused),
            (None, ..) => (clock::now(), Event::Lost(0, why.to_owned())),
        };
        self.logged = Logged::Everything;
        self.add(event.0, event.1);
    }

    /// The last handler has ended, and the Hit's files are removed. Completes the recording before the slot's next Hit
    /// begins another.
    pub(in crate::worker) fn on_last_handler_end(&mut self) {
        self.results.on_hit_end(&self.journals.health, clock::now());
        if let Some(buffer) = self.buffer.take() {
            buffer.close();
        }
    }

    /// Ends the Hit. `why` is empty if its client ended it.
    pub(in crate::worker) fn end(mut self, why: &str) {
        let caller_reason = std::mem::take(&mut self.caller_reason);
        self.is_running = false;
        self.on_caller_end(if caller_reason.is_empty() { why } else { &caller_reason });
    }

    /// Adds an entry to the access log.
    fn add(&mut self, at: Moment, event: Event) {
        self.add_unanswered();
        if let (Some(log), Some(client)) = (&self.journals.access_log, &self.client) {
            log.add(at, client, event);
        }
    }

    fn add_unanswered(&mut self) {
        if let Some((at, request)) = self.unanswered.take() {
            self.add(at, Event::Request(request));
        }
    }

    fn log_stderr(&self, now: Moment, seq: u64) {
        let text = String::from_utf8_lossy(self.stderr.trim_ascii());
        if !text.is_empty() && flood::may_log_program(now) {
            warn!(slot = %self.slot, hit = %self.hit, "request {seq} wrote to stderr: {}", one_line(&text));
        }
    }

    fn warn(&self, now: Moment, seq: u64, why: &str) {
        if flood::may_log_line(now) {
            warn!(slot = %self.slot, hit = %self.hit, "request {seq} has failed: {}", one_line(why));
        }
    }
}
