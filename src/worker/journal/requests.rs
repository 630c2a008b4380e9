//! Counts and logs the requests of a slot: those that its handler ends, and those that a server answers over a lent connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tracing::warn;
use zhit_core::protocol::{HitId, Moment, SlotId, Status};
use zhit_core::slot::{End, Hit, Next};
use zhit_core::text::one_line;

use super::access_log::{Client, Event, Process, Request};
use crate::layout::Handler;
use crate::os::{clock, flood};
use crate::sockets::{failure, keep_tail};
use crate::worker::server::lend::{Answered, Line};
use crate::worker::shared::Worker;

/// How many bytes of its handler's standard error are logged for a failed request.
const STDERR_BYTES: usize = 2048;

/// The requests of a slot.
pub(in crate::worker) struct Requests {
    worker: Arc<Worker>,
    slot: SlotId,
    /// The end of the current handler's standard error.
    stderr: BytesMut,
    /// The client of the current Hit, or of the last one. Only the access log needs this and the rest.
    client: Arc<Client>,
    /// A request without a whole reply. The end of the Hit may follow, and give the reason.
    last: Option<(Moment, Request)>,
    /// Whether another slot or worker serves the Hit from now on, because it has not begun here.
    has_moved: bool,
    /// The Hit to which the next two facts belong.
    hit: HitId,
    /// Whether it has had a request.
    has_request: bool,
    /// Whether the log has its end.
    has_end: bool,
}

impl Requests {
    pub(in crate::worker) fn new(worker: Arc<Worker>, slot: SlotId) -> Self {
        Self {
            worker,
            slot,
            stderr: BytesMut::new(),
            client: Arc::default(),
            last: None,
            has_moved: false,
            hit: HitId::default(),
            has_request: false,
            has_end: false,
        }
    }

    /// A client uses the Hit: its process, or 0, and its user, if the connection has told it.
    pub(in crate::worker) fn on_client(&mut self, hit: &Hit, pid: u32, uid: Option<u32>) {
        let Some(log) = &self.worker.access_log else { return };
        let process = log.process(clock::now(), pid);
        let has_server = matches!(self.worker.latest_options().handler, Handler::Server(_));
        let file = self.worker.presence.file().slot(self.slot.number);
        let client = Arc::new(Client {
            slot: self.slot,
            hit: hit.key().id(),
            waited: Duration::from_millis(hit.lease().waited_ms.into()),
            server_since: file.process_started_at().filter(|_| has_server),
            label: hit.lease().label.clone(),
            origin: hit.origin().to_owned(),
            pid,
            process: Process {
                uid: uid.or(process.uid),
                ..process
            },
        });
        self.client = client;
        self.on_hit(hit);
    }

    /// Another client uses the Hit now, and nothing is known about it.
    pub(in crate::worker) fn forget_client(&mut self) {
        self.client = Arc::new(Client {
            origin: String::new(),
            pid: 0,
            process: Process::default(),
            ..Client::clone(&self.client)
        });
    }

    /// A request of the Hit begins, perhaps before its client is known.
    pub(in crate::worker) fn on_start(&mut self, hit: &Hit) {
        if self.worker.access_log.is_some() {
            self.on_hit(hit);
            self.has_request = true;
        }
    }

    fn on_hit(&mut self, hit: &Hit) {
        let id = hit.key().id();
        if self.hit != id {
            (self.hit, self.has_request, self.has_end) = (id, false, false);
        }
    }

    /// The handler has written this to its standard error.
    pub(in crate::worker) fn on_stderr(&mut self, bytes: &[u8]) {
        keep_tail(&mut self.stderr, bytes, STDERR_BYTES);
    }

    /// The handler has ended a request, or itself.
    pub(in crate::worker) fn on_end(&mut self, now: Moment, hit: &Hit, end: &End) {
        if let Next::NotBegun(_) = end.next {
            return self.on_moved();
        }
        let Some((seq, started_at, bytes)) = hit.running() else {
            return;
        };
        let took = now.since(started_at);
        let status = end.reply.as_ref().map(|(status, _)| *status);
        let is_ok = status == Some(Status::Ok);
        let mut work = self.worker.work();
        work.add(1, u64::from(!is_ok), bytes);
        work.add_time(took);
        drop(work);
        if is_ok && self.worker.access_log.is_none() {
            return self.stderr.clear();
        }
        let stderr = self.stderr.split();
        let note = match (&end.reply, &end.next) {
            (Some((_, note)), _) | (None, Next::Nothing(note)) => &**note,
            _ => "",
        };
        // The end of the Hit is logged with the reason, and what a client cancels is no failure.
        if let Some(status) = status.filter(|status| !matches!(status, Status::Ok | Status::Cancelled)) {
            self.warn(now, hit.key().id(), seq, &failure(status, note.as_bytes(), &stderr));
        }
        if self.worker.access_log.is_none() {
            return;
        }
        let stderr = if is_ok {
            "".into()
        } else {
            String::from_utf8_lossy(stderr.trim_ascii_end())
        };
        let request = Request {
            seq,
            bytes,
            took,
            status,
            note: note.to_owned(),
            stderr: stderr.into_owned(),
        };
        if matches!(status, None | Some(Status::Cancelled)) {
            self.add_last();
            self.last = Some((now, request));
        } else {
            self.add(now, Event::Request(request));
        }
    }

    /// Adds an entry to the access log.
    fn add(&mut self, at: Moment, event: Event) {
        self.add_last();
        if let Some(log) = &self.worker.access_log {
            log.add(at, &self.client, event);
        }
    }

    fn add_last(&mut self) {
        if let Some((at, request)) = self.last.take() {
            self.add(at, Event::Request(request));
        }
    }

    /// A server has answered these requests over a lent connection.
    pub(in crate::worker) fn on_answered(&mut self, now: Moment, hit: &Hit, answered: Answered) {
        let Answered {
            requests,
            failed,
            bytes,
            lines,
        } = answered;
        let mut work = self.worker.work();
        work.add(requests, failed, bytes);
        for line in &lines {
            work.add_time(line.took);
        }
        drop(work);
        let status = |line: &Line| {
            if line.code == 0 {
                Status::Ok
            } else {
                Status::of_code(line.code)
            }
        };
        for line in lines.iter().filter(|line| line.code != 0) {
            self.warn(now, hit.key().id(), line.seq, &status(line).to_string());
        }
        self.has_request |= requests > 0;
        if self.worker.access_log.is_none() {
            return;
        }
        let missing = requests - lines.len() as u64;
        if missing > 0 {
            self.add(now, Event::Missing(missing));
        }
        for line in lines {
            let request = Request {
                seq: line.seq,
                bytes: line.bytes,
                took: line.took,
                status: Some(status(&line)),
                ..Request::default()
            };
            self.add(line.ended_at, Event::Request(request));
        }
    }

    /// No server has got anything of the Hit, so another slot or worker serves it.
    pub(in crate::worker) const fn on_moved(&mut self) {
        self.has_moved = true;
    }

    /// The Hit has ended for this reason; empty: its client has ended it. This may be called for the client first, and then for the
    /// handler.
    pub(in crate::worker) fn on_hit_end(&mut self, why: &str) {
        let has_moved = std::mem::take(&mut self.has_moved);
        if let Some((_, request)) = &mut self.last {
            if request.note.is_empty() {
                why.clone_into(&mut request.note);
            }
            self.has_end = true;
            return self.add_last();
        }
        let event = if why.is_empty() {
            Event::Unused
        } else {
            Event::Lost(0, why.to_owned())
        };
        let is_usual = self.has_request && why.is_empty();
        if !(has_moved || is_usual || std::mem::replace(&mut self.has_end, true)) {
            self.add(clock::now(), event);
        }
    }

    fn warn(&self, now: Moment, hit: HitId, seq: u64, why: &str) {
        if flood::may_log_line(now) {
            warn!(slot = %self.slot, %hit, "request {seq} has failed: {}", one_line(why));
        }
    }
}
