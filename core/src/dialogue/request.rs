//! Runs the turns of a [`Dialogue`] while its server is handling a request.

use std::time::Duration;

use bytes::Bytes;
use humantime::format_duration;

use super::{Dialogue, DialogueEvent, LateReplies, Line, Phase, REST_WITHIN, during};
use crate::frame::{self, Frame};
use crate::protocol::message::Progress;
use crate::protocol::time::earliest;
use crate::protocol::{Moment, SocketFraming, Status};
use crate::slot::{End, NextHandler, Reply};

/// The request that the server is handling.
#[derive(Debug, Default)]
pub(super) struct Request {
    /// The frames that precede the request, or `None` once they have been sent. See [`Dialogue::introduce`].
    pub(super) options: Option<Bytes>,
    pub(super) timeout: Option<Duration>,
    pub(super) timeout_at: Option<Moment>,
    pub(super) is_complete: bool,
    /// Whether a part of the reply has arrived.
    pub(super) has_reply_begun: bool,
    pub(super) progress: Option<Progress>,
    pub(super) cancel: Cancel,
    /// When to kill the server, if the client stopped the request.
    pub(super) kill_at: Option<Moment>,
    /// How many more bytes of the request fit into the recording.
    pub(super) recording_room: u64,
    /// After the server exits, the deadline for the rest of the request to arrive for the recording.
    pub(super) rest_until: Option<Moment>,
}

impl Request {
    /// Called after the server exited. Returns whether the client should still send the rest, since only a complete
    /// request can be replayed.
    fn awaits_rest(&mut self, now: Moment) -> bool {
        if self.is_complete || self.cancel != Cancel::No || self.recording_room == 0 {
            return false;
        }
        self.rest_until = earliest(self.rest_until.or(Some(now + REST_WITHIN)), self.timeout_at.take());
        self.rest_until > Some(now)
    }
}

/// Whether a request is cancelled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Cancel {
    #[default]
    No,
    /// The server will be told once the request is complete.
    Due,
    Sent,
}

impl Dialogue {
    /// Returns the end of the request, if it has ended.
    pub(super) fn turn_request(
        &mut self,
        now: Moment,
        mut request: Request,
        room: usize,
        line: &mut impl Line,
        output: &mut impl FnMut(Bytes),
    ) -> Option<End> {
        if request.cancel == Cancel::Due {
            self.cancel_if_due(now, &mut request, line);
        }
        let mut end = self.check_deadline(now, &mut request, line);
        if end.is_none() {
            end = self.read(now, &mut request, room, line, output);
        }
        if end.is_none() && line.has_ended() {
            end = self.on_closed(now, &mut request, line);
        }
        let end = end.or_else(|| match self.kill_at(&request) {
            Some(at) => (now >= at).then(|| self.kill(line)),
            None => self.give_up_if_due(now, line).map(lost),
        });
        match end {
            None => {
                self.phase = Phase::Replying(request);
                None
            }
            Some(End {
                reply: Some(reply),
                next: NextHandler::Same,
            }) => {
                if !request.is_complete {
                    // The server replied early, so the rest of the request is not sent. This frame ends it.
                    line.write_now(frame::head_of_body(0, true));
                }
                self.finish(now, reply, line)
            }
            end_of_hit => end_of_hit,
        }
    }

    /// Sends a postponed cancellation once the request is complete. If the caller takes the whole grace period to send
    /// the rest, this cuts the request short, and only then does the server's own time begin.
    fn cancel_if_due(&mut self, now: Moment, request: &mut Request, line: &mut impl Line) {
        let has_kept_up = self.late.is_none() && line.unwritten() == 0;
        let is_caller_late = has_kept_up && self.give_up_at.is_some_and(|at| at <= now);
        if is_caller_late {
            self.give_up_at = None;
        }
        if request.is_complete || is_caller_late {
            self.cancel(now, request, line);
        }
    }

    /// When to kill the server because of this request. This overrides the grace period, unless the worker is exiting
    /// immediately.
    pub(super) fn kill_at(&self, request: &Request) -> Option<Moment> {
        if self.is_cut_off { None } else { request.kill_at }
    }

    /// Ends a stopped request and its Hit. The client asked for this, so the Hit does not count as lost.
    fn kill(&mut self, line: &mut impl Line) -> End {
        let note = during(
            &line.method(),
            line.describe("was killed, because the client has stopped the request"),
        );
        line.notify(DialogueEvent::MustDie);
        self.phase = Phase::Finished;
        self.late = None;
        self.give_up_at = None;
        replied((Status::Cancelled, note), NextHandler::Done)
    }

    /// Fails the request at its deadline and tells the client immediately. Any later reply from the server is dropped.
    fn check_deadline(&mut self, now: Moment, request: &mut Request, line: &mut impl Line) -> Option<End> {
        if request.cancel != Cancel::No || now < request.timeout_at? {
            return None;
        }
        let timeout = request.timeout.unwrap_or_default();
        request.timeout_at = self.delay(now, timeout, line);
        if request.timeout_at.is_some() {
            return None;
        }
        let note = format!("the deadline of {} passed", format_duration(timeout));
        let note = during(&line.method(), note);
        line.notify(DialogueEvent::Late(now, self.grace));
        // The server cannot reply to a partly written request.
        request.is_complete &= line.unwritten() == 0;
        self.cancel(now, request, line);
        let next = if request.is_complete {
            let since = now.before(timeout);
            self.late.get_or_insert(LateReplies { replies: 0, since }).replies += 1;
            NextHandler::Same
        } else {
            NextHandler::Nothing(format!("{note} before the request was complete"))
        };
        Some(replied((Status::Deadline, note), next))
    }

    /// Reads the reply. Returns the end of the request, if it has ended.
    fn read(
        &mut self,
        now: Moment,
        request: &mut Request,
        mut room: usize,
        line: &mut impl Line,
        output: &mut impl FnMut(Bytes),
    ) -> Option<End> {
        loop {
            match self.next_current(now, room, line) {
                Ok(None) => return None,
                Ok(Some(Frame::Body { bytes, last })) => {
                    room -= bytes.len();
                    if !bytes.is_empty() {
                        request.has_reply_begun = true;
                        output(bytes);
                    }
                    if last {
                        line.notify(DialogueEvent::Succeeded);
                        return Some(replied((Status::Ok, String::new()), NextHandler::Same));
                    }
                }
                Ok(Some(Frame::Failed { code, text })) => {
                    if request.cancel == Cancel::No {
                        line.notify(DialogueEvent::Failed);
                    }
                    return Some(replied(Status::of_failure(code, &text), NextHandler::Same));
                }
                Ok(Some(Frame::Progress(progress))) => request.progress = Some(progress),
                Ok(Some(Frame::Over(over))) => {
                    return Some(lost(line.describe(format_args!("has ended the Hit: {}", over.text))));
                }
                Ok(Some(_)) => {}
                Err(why) => return Some(lost(why)),
            }
        }
    }

    /// Handles a line that the server closed. Returns the end of the request, unless the Hit is waiting for another
    /// server.
    fn on_closed(&self, now: Moment, request: &mut Request, line: &mut impl Line) -> Option<End> {
        if line.has_run_nothing() {
            if request.cancel != Cancel::Sent && line.find_other_server(now, request.is_complete) {
                return None;
            }
            let next = NextHandler::NotBegun(line.describe("ended before it received the request"));
            return Some(End { reply: None, next });
        }
        if self.framing == SocketFraming::Raw && (request.has_reply_begun || !line.is_broken()) {
            return Some(replied((Status::Ok, String::new()), NextHandler::Done));
        }
        let is_cut = request.cancel == Cancel::Sent && !request.is_complete;
        if (is_cut || self.has_caller_left) && !line.has_process_ended() {
            // The server is not at fault: it had to end the Hit.
            return Some(lost("a client disconnected in the middle of a request".to_owned()));
        }
        line.notify(DialogueEvent::LostRequest);
        let how = line.error().map_or_else(String::new, |error| format!(" ({error})"));
        let why = line.describe_loss(now, &format!(" before it had replied{how}"))?;
        if self.framing == SocketFraming::Zhit && request.awaits_rest(now) {
            return None;
        }
        if !line.has_replied() {
            line.notify(DialogueEvent::LostLine);
        }
        Some(lost(why))
    }

    /// Ends the request with this reply once the server has read everything that was sent.
    pub(super) fn finish(&mut self, now: Moment, reply: Reply, line: &mut impl Line) -> Option<End> {
        if line.unwritten() == 0 {
            if self.late.is_none() {
                self.give_up_at = None;
            }
            return Some(replied(reply, NextHandler::Same));
        }
        self.give_up_at.get_or_insert(now + self.grace);
        let Some(why) = self.give_up_if_due(now, line) else {
            self.phase = Phase::ReadingRest(reply);
            return None;
        };
        Some(replied(reply, NextHandler::Nothing(why)))
    }

    /// Tells the server once that the request is cancelled.
    pub(super) fn cancel(&mut self, now: Moment, request: &mut Request, line: &mut impl Line) {
        if std::mem::replace(&mut request.cancel, Cancel::Sent) == Cancel::Sent {
            return;
        }
        let allowed = self.time_to_end(now, request, line);
        self.give_up_at.get_or_insert(now + allowed);
        if request.is_complete && self.framing == SocketFraming::Zhit {
            // Do not move the Hit after this. If the server dies with unread bytes, they may be only the cancellation.
            line.stay_with_server();
            line.write_now(frame::cancel(self.requests_sent));
        } else {
            // The request gets no end frame, so the server notices that it is incomplete.
            line.close_output();
            line.flush();
        }
    }

    /// How long the server may keep working on a request that is cancelled now.
    pub(super) fn time_to_end(&self, now: Moment, request: &Request, line: &impl Line) -> Duration {
        match (line.kill_after(), request.timeout) {
            (Some(kill_after), Some(_)) => request.timeout_at.map_or(Duration::ZERO, |at| at.since(now)) + kill_after,
            _ => self.grace,
        }
    }
}

/// Builds the result for a request that ends with this reply.
fn replied(reply: Reply, next: NextHandler) -> End {
    End {
        reply: Some(reply),
        next,
    }
}

/// Builds the result for a Hit that is lost for this reason, without a reply.
fn lost(why: String) -> End {
    End {
        reply: None,
        next: NextHandler::Nothing(why),
    }
}
