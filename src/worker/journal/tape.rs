//! Collects the requests and replies of one Hit, and passes them to the recorder as frames.

use std::sync::Arc;

use zhit_core::frame::Over;
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::{HitId, SlotId, Status};
use zhit_core::slot::{End, Hit, NextHandler};
use zhit_core::{Exit, frame};

use super::gaps::Gap;
use super::pickle_key;
use super::recorder::{Job, Recorder, name_of};
use crate::layout::RecordedHits;
use crate::runtime::state::SlotFile;
use crate::sockets::recording::Body;

/// A long request is written in parts of this size. Once this much has been sent, the Hit can no longer move to another
/// slot.
const PART_BYTES: usize = 1024 * 1024;

/// The current request.
#[derive(Default)]
struct Request {
    /// The part that is not written yet.
    body: Body,
    /// Its length so far.
    length: u64,
    /// Whether the whole request has arrived. If the client dies before then, neither the server nor a replay may run
    /// the request.
    is_whole: bool,
}

/// The part of a slot's current Hit that has been captured but not written yet.
pub(super) struct RecordingBuffer {
    recorder: Arc<Recorder>,
    slot: SlotId,
    hit: HitId,
    /// Describes the client.
    file: SlotFile,
    request: Request,
    reply: Body,
    /// Number of recorded requests.
    requests: u64,
    /// Size of the file so far.
    size: u64,
    /// The gap that was last reported to the recorder.
    gap: Option<Gap>,
    /// Set once recording has stopped for the rest of the Hit.
    is_cut: bool,
    has_failed: bool,
}

impl RecordingBuffer {
    pub(super) fn new(recorder: Arc<Recorder>, slot: SlotId, hit: HitId, file: SlotFile) -> Self {
        Self {
            recorder,
            slot,
            hit,
            file,
            request: Request::default(),
            reply: Body::default(),
            requests: 0,
            size: 0,
            gap: None,
            is_cut: false,
            has_failed: false,
        }
    }

    /// The handler received this part of the request.
    pub(super) fn on_request(&mut self, bytes: &[u8], is_end: bool) {
        let Request { body, length, is_whole } = &mut self.request;
        *length += bytes.len() as u64;
        *is_whole = is_end;
        let limits = &self.recorder.options;
        let size = self.size + (body.bytes.len() + bytes.len()) as u64;
        if body.missing > 0 || *length > limits.request_bytes() || size > limits.hit_bytes() {
            body.missing += bytes.len() as u64;
            return self.set_gap(Some(Gap::TooLarge));
        }
        body.bytes.extend_from_slice(bytes);
        if self.recorder.hides_pickle_keys && *length == body.bytes.len() as u64 {
            pickle_key::hide(&mut body.bytes);
        }
        if body.bytes.len() >= PART_BYTES {
            let part = [&frame::head_of_body(body.bytes.len(), false)[..], &body.bytes].concat();
            body.bytes.clear();
            self.add(part);
        }
        self.set_gap((!is_end).then_some(Gap::Arriving));
    }

    /// The handler has sent this part of its reply.
    pub(super) fn on_reply(&mut self, channel: Channel, bytes: &[u8]) {
        if channel == Channel::Body {
            self.reply.push(bytes);
        }
    }

    /// The handler finished a request or exited. `has_raised` means that the reply is an error raised by a method.
    pub(super) fn on_end(&mut self, hit: &Hit, end: &End, has_raised: bool) {
        let (mut request, reply) = (std::mem::take(&mut self.request), std::mem::take(&mut self.reply));
        if let NextHandler::NotBegun(_) = end.next {
            // Another slot serves the Hit, and records it.
            return self.set_gap(None);
        }
        let mut frames = Vec::new();
        if hit.is_running() {
            let is_whole = request.is_whole || matches!(end.reply, Some((Status::Ok, _)));
            self.requests += 1;
            request.body.missing += u64::from(!is_whole);
            request.body.write(&mut frames);
            self.set_gap((!is_whole).then_some(Gap::Unsent));
        }
        self.has_failed |= has_raised && self.recorder.options.hits == RecordedHits::FailedOrRaised;
        match (&end.reply, &end.next) {
            (Some((Status::Ok, _)), _) => reply.write(&mut frames),
            (Some((status, why)), _) => {
                self.has_failed |= *status != Status::Cancelled;
                let why = if why.is_empty() {
                    status.to_string()
                } else {
                    why.clone()
                };
                frames.extend(frame::failed(status.code(), &why));
            }
            // If the Hit is already over, there is a reason to record only if the server crashed or hung while ending
            // it.
            (None, NextHandler::Done) if hit.is_over() => {}
            (None, next @ (NextHandler::Nothing(_) | NextHandler::Done)) => {
                self.has_failed = true;
                frames.extend(frame::over(&Over {
                    answered: self.requests - u64::from(hit.is_running()),
                    maybe: self.requests,
                    ..Over::new(Exit::Lost, next.note_of_end().unwrap_or_default())
                }));
            }
            _ => {}
        }
        self.add(frames);
    }

    fn set_gap(&mut self, gap: Option<Gap>) {
        if self.gap != gap && matches!(self.gap, None | Some(Gap::Arriving)) {
            self.gap = gap;
            self.recorder.gaps.set(&name_of(self.slot, self.hit), gap);
        }
    }

    /// Appends frames to the recording. If there is no room, the recording is marked as truncated, or skipped if it has
    /// not begun yet.
    fn add(&mut self, mut frames: Vec<u8>) {
        if self.is_cut || frames.is_empty() {
            return;
        }
        let is_full = self.size > self.recorder.options.hit_bytes();
        if is_full || !self.recorder.has_room(frames.len()) {
            self.is_cut = true;
            self.set_gap(Some(if is_full { Gap::TooLarge } else { Gap::Disk }));
            if self.size == 0 {
                return;
            }
            frames = frame::cut(0).to_vec();
        } else if self.size == 0 {
            frames.splice(..0, self.recorder.describe(self.slot, self.hit, &self.file));
        }
        self.size += frames.len() as u64;
        let (slot, name) = (self.slot.number, name_of(self.slot, self.hit));
        self.recorder
            .writer
            .send(frames.len(), Job::Write { slot, name, frames });
    }

    /// The Hit has ended.
    pub(super) fn close(self) {
        if self.size > 0 {
            let keep = self.has_failed || self.recorder.options.hits == RecordedHits::All;
            let slot = self.slot.number;
            self.recorder.writer.send(0, Job::End { slot, keep });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use zhit_core::protocol::{Incarnation, WorkerId};

    use super::*;
    use crate::runtime::state::{WorkerFile, WorkerInfo};
    use crate::sockets::recording::RecordedHit;

    #[test]
    fn a_record_says_if_the_disk_was_too_slow_for_the_rest() {
        let (recorder, slot) = (Recorder::without_thread(""), SlotId::new(WorkerId(1), 1));
        let info = WorkerInfo {
            slots: 1,
            pool: String::new(),
            votes: true,
        };
        let file = WorkerFile::in_memory(Incarnation(1), &info);
        let mut request = Vec::new();
        Body::default().write(&mut request);
        let [mut buffer, late] =
            [(); 2].map(|()| RecordingBuffer::new(Arc::clone(&recorder), slot, HitId(7), file.slot(1)));
        buffer.add(request.clone());
        let jobs = || recorder.writer.queue().take(Duration::ZERO, Duration::ZERO);
        let mut written = jobs().unwrap_or_default();
        // The disk is slow.
        let is_full = |bytes: &usize| !recorder.has_room(*bytes);
        let bytes = (0..63).map(|power| 1 << power).find(is_full).unwrap();
        recorder.writer.send(bytes, Job::End { slot: 7, keep: true });
        for mut buffer in [buffer, late] {
            buffer.add(request.clone());
            buffer.add(request.clone());
            buffer.close();
        }
        written.extend(jobs().unwrap_or_default());
        let (mut file, mut ended) = (Vec::new(), Vec::new());
        for job in written {
            match job {
                Job::Write { frames, .. } => file.extend(frames),
                Job::End { slot, .. } => ended.push(slot),
            }
        }
        let record = RecordedHit::parse(file.into()).unwrap();
        assert_eq!((record.requests.len(), record.is_cut), (1, true));
        assert_eq!(ended, [7, 1], "a Hit that began too late has no record");
        assert_eq!(
            recorder.gaps.of(&name_of(slot, HitId(7)), Duration::ZERO),
            Some(Gap::Disk)
        );
    }
}
