//! The slot's end of a line to its server, with a real `FirstRequest`. Imitates `src/worker/server/hit/`.

use std::cell::RefCell;
use std::fmt::Display;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use zhit_core::dialogue::first_request::{FirstRequest, RetryDecision};
use zhit_core::dialogue::{DialogueEvent, Line};
use zhit_core::frame::Frame;
use zhit_core::protocol::Moment;

use super::server::{Server, Thread};
use super::setup::Flaw;

pub(super) struct ServerLine {
    server: Rc<RefCell<Server>>,
    pub(super) thread: Rc<RefCell<Thread>>,
    pub(super) first: FirstRequest,
    has_written: bool,
    has_replied: bool,
    flaw: Option<Flaw>,
}

impl ServerLine {
    pub(super) fn connect(now: Moment, server: &Rc<RefCell<Server>>, flaw: Option<Flaw>) -> Option<Self> {
        Some(Self {
            server: Rc::clone(server),
            thread: server.borrow_mut().connect(now)?,
            first: FirstRequest::Buffered(Vec::new()),
            has_written: false,
            has_replied: false,
            flaw,
        })
    }

    pub(super) fn on_taken(&mut self) {
        self.has_replied = true;
        self.first = FirstRequest::Taken;
    }
}

impl Drop for ServerLine {
    fn drop(&mut self) {
        self.close_output();
        self.thread.borrow_mut().has_lost_slot = true;
    }
}

impl Line for ServerLine {
    fn write(&mut self, bytes: Bytes) {
        self.first.on_sent(&bytes);
        self.write_now(bytes);
    }

    fn write_now(&mut self, frame: Bytes) {
        if !self.is_closed() {
            self.has_written = true;
            self.thread.borrow_mut().input.extend(frame);
            self.server.borrow_mut().has_news = true;
        }
    }

    fn close_output(&mut self) {
        self.thread.borrow_mut().has_input_ended = true;
        self.server.borrow_mut().has_news = true;
    }

    fn flush(&mut self) {}

    fn unwritten(&self) -> usize {
        0
    }

    fn next(&mut self, _room: usize) -> Result<Option<Frame>, String> {
        let frame = self.thread.borrow_mut().output.take();
        if frame.is_some() {
            self.on_taken();
        }
        Ok(frame)
    }

    fn is_closed(&self) -> bool {
        self.thread.borrow().has_ended()
    }

    fn has_ended(&self) -> bool {
        self.is_closed() && self.thread.borrow().output.is_none()
    }

    /// The kernel reports a reset if the server leaves bytes unread.
    fn is_broken(&self) -> bool {
        self.is_closed() && !self.thread.borrow().input.is_empty()
    }

    fn error(&self) -> Option<String> {
        None
    }

    fn has_replied(&self) -> bool {
        self.has_replied
    }

    fn has_run_nothing(&self) -> bool {
        let is_unread = self.is_broken() && self.first.is_indivisible() && self.has_process_ended();
        !self.has_replied && (!self.has_written || is_unread || self.flaw == Some(Flaw::AlwaysResends))
    }

    fn find_other_server(&mut self, now: Moment, _is_complete: bool) -> bool {
        let search = self.first.search(now, || false);
        if search != RetryDecision::Connect {
            return search == RetryDecision::Wait;
        }
        self.server.borrow_mut().notice_death();
        let found = self.server.borrow_mut().connect(now);
        if let Some(thread) = found {
            self.thread = thread;
            self.first.on_found();
            self.write_now(self.first.sent().concat().into());
        }
        true
    }

    fn stay_with_server(&mut self) {
        self.first = FirstRequest::Taken;
    }

    fn is_own_process(&self) -> bool {
        true
    }

    fn has_process_ended(&self) -> bool {
        self.thread.borrow().was_killed()
    }

    fn kill_after(&self) -> Option<Duration> {
        None
    }

    fn held_at(&self, _now: Moment) -> Option<Moment> {
        None
    }

    fn is_being_read(&self) -> bool {
        false
    }

    fn notify(&mut self, _event: DialogueEvent) {}

    /// A hung server is left alive, so that it can still do harm when it wakes up.
    fn notify_hung(&mut self, _now: Moment, _grace: Duration) -> Option<PathBuf> {
        None
    }

    fn host(&self) -> &'static str {
        "alpha"
    }

    fn method(&self) -> String {
        String::new()
    }

    fn describe(&self, done: impl Display) -> String {
        format!("the server {done}")
    }

    fn describe_loss(&mut self, _now: Moment, when: &str) -> Option<String> {
        Some(format!("the server ended{when}"))
    }
}
