//! Records the requests and replies of Hits into files (`--record`, `--record-failed`). `sockets/record.rs` has the format.
//!
//! Each slot collects its Hit on a [`Tape`], and one thread writes the files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use humantime::format_rfc3339_seconds;
use tracing::warn;
use zhit_core::frame::Over;
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::{HitId, Moment, SlotId, Status};
use zhit_core::slot::{End, Hit, Next};
use zhit_core::text::one_line;
use zhit_core::{Exit, frame};

use super::background::{Background, Queue};
use crate::os::{Archive, ArchiveLimits, clock, flood};
use crate::runtime::state::ServedHit;
use crate::sockets::record::{Body, HIT_BYTES_MAX};
use crate::worker::WorkerOptions;

/// Records of a busy site reach the limit of files after minutes, and of a quiet one the limit of age.
const LIMITS: ArchiveLimits = ArchiveLimits {
    files: 10_000,
    bytes: 1024 * 1024 * 1024,
    age: Duration::from_secs(7 * 24 * 3600),
};

/// How much the thread writes before it checks the limits again: 1% of them. Each file counts as so many more bytes that the limit
/// of files holds, too.
const PRUNE_AFTER_BYTES: u64 = LIMITS.bytes / 100;
const FILE_BYTES: u64 = LIMITS.bytes / LIMITS.files as u64;

/// How often it checks the limit of age.
const PRUNE_EVERY: Duration = Duration::from_secs(600);

/// A job for the thread that writes the files.
enum Job {
    /// Add these frames to the file of the slot's Hit.
    Write { slot: u32, name: String, frames: Vec<u8> },
    /// The slot's Hit has ended.
    End { slot: u32, keep: bool },
}

/// The recorder of a worker.
pub(in crate::worker) struct Recorder {
    archive: Archive,
    only_failed: bool,
    host: String,
    pool: String,
    writer: Background<Job>,
}

/// The archive of records in this directory.
pub(in crate::worker) fn archive(dir: PathBuf) -> Archive {
    Archive::new(dir, ".zhit", LIMITS)
}

/// Name of the record of a Hit, without its suffix.
pub(in crate::worker) fn name_of(slot: SlotId, hit: HitId) -> String {
    format!("{}.{}-{hit}", slot.worker, slot.number)
}

impl Recorder {
    /// Starts the recorder of a worker; `None`: its options ask for none.
    ///
    /// # Errors
    /// If the directory cannot be used.
    pub(in crate::worker) fn start(options: &WorkerOptions) -> Result<Option<Arc<Self>>, String> {
        let Some((dir, only_failed)) = &options.record else {
            return Ok(None);
        };
        let archive = archive(dir.clone());
        let refuse = |error| {
            format!(
                "cannot record Hits in {}: {error}; choose another directory",
                dir.display()
            )
        };
        archive.prepare().map_err(refuse)?;
        let writer = Writer {
            archive: archive.clone(),
            files: BTreeMap::new(),
            unpruned: 0,
            prune_at: clock::now(),
        };
        let writer = Background::start("recorder", |queue| writer.run(queue)).map_err(refuse)?;
        Ok(Some(Arc::new(Self {
            archive,
            only_failed: *only_failed,
            host: options.place.host.clone(),
            pool: options.pool.clone(),
            writer,
        })))
    }

    /// Where the files are.
    pub(in crate::worker) const fn archive(&self) -> &Archive {
        &self.archive
    }

    /// The first frame of a file.
    fn describe(&self, slot: SlotId, hit: &ServedHit) -> Vec<u8> {
        let facts = [
            ("time", format_rfc3339_seconds(clock::system_time()).to_string()),
            ("host", self.host.clone()),
            ("pool", self.pool.clone()),
            ("slot", slot.to_string()),
            ("hit", hit.hit.to_string()),
            ("client", hit.client.to_string()),
            ("label", one_line(&hit.label).into()),
        ];
        let lines: Vec<_> = facts.iter().map(|(key, value)| format!("{key}={value}")).collect();
        frame::options(&lines.join("\n")).to_vec()
    }
}

/// The part of a slot's current Hit that is recorded and not written yet.
pub(in crate::worker) struct Tape {
    recorder: Arc<Recorder>,
    slot: SlotId,
    request: Body,
    /// Whether the request has ended. If its client dies before, the server must not run it, and no replay may.
    has_whole_request: bool,
    reply: Body,
    /// Number of recorded requests.
    requests: u64,
    /// Size of the file so far.
    size: usize,
    /// Whether the rest of the Hit is not recorded.
    is_cut: bool,
    has_failed: bool,
}

impl Tape {
    /// A tape for a Hit of this slot.
    pub(in crate::worker) fn new(recorder: Arc<Recorder>, slot: SlotId) -> Self {
        Self {
            recorder,
            slot,
            request: Body::default(),
            has_whole_request: false,
            reply: Body::default(),
            requests: 0,
            size: 0,
            is_cut: false,
            has_failed: false,
        }
    }

    /// The handler has got this part of the request.
    pub(in crate::worker) fn on_request(&mut self, bytes: &[u8], is_end: bool) {
        self.request.push(bytes);
        self.has_whole_request = is_end;
    }

    /// The handler has sent this part of its reply.
    pub(in crate::worker) fn on_reply(&mut self, channel: Channel, bytes: &[u8]) {
        if channel == Channel::Body {
            self.reply.push(bytes);
        }
    }

    /// The handler has ended a request or itself. `served` describes the Hit.
    pub(in crate::worker) fn on_end(&mut self, hit: &Hit, end: &End, served: Option<&ServedHit>) {
        let (mut request, reply) = (std::mem::take(&mut self.request), std::mem::take(&mut self.reply));
        let is_whole = std::mem::take(&mut self.has_whole_request) || matches!(end.reply, Some((Status::Ok, _)));
        if let Next::NotBegun(_) = end.next {
            // Another slot serves the Hit, and records it.
            return;
        }
        let mut frames = Vec::new();
        if hit.is_running() {
            self.requests += 1;
            request.missing += u64::from(!is_whole);
            request.write(&mut frames);
        }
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
            (None, Next::Nothing(why)) if !hit.is_over() => {
                self.has_failed = true;
                frames.extend(frame::over(&Over {
                    answered: self.requests - u64::from(hit.is_running()),
                    maybe: self.requests,
                    ..Over::new(Exit::Lost, why)
                }));
            }
            // The server has not ended the Hit within the grace.
            (None, Next::Nothing(why)) => self.has_failed |= !why.is_empty(),
            _ => {}
        }
        if let Some(served) = served.filter(|_| !frames.is_empty()) {
            self.add(frames, served);
        }
    }

    /// Adds frames to the record. If there is no room, the record ends here and says so, or never begins.
    fn add(&mut self, mut frames: Vec<u8>, served: &ServedHit) {
        if self.is_cut {
            return;
        }
        let has_room = self.size + frames.len() <= HIT_BYTES_MAX && self.recorder.writer.has_room(frames.len());
        self.is_cut = !has_room;
        match (has_room, self.size > 0) {
            (true, true) => {}
            (true, false) => drop(frames.splice(..0, self.recorder.describe(self.slot, served))),
            (false, true) => frames = frame::cut(0).to_vec(),
            (false, false) => return,
        }
        self.size += frames.len();
        let (slot, name) = (self.slot.number, name_of(self.slot, served.hit));
        self.recorder
            .writer
            .send(frames.len(), Job::Write { slot, name, frames });
    }

    /// The Hit has ended.
    pub(in crate::worker) fn close(self) {
        if self.size > 0 {
            let keep = self.has_failed || !self.recorder.only_failed;
            let slot = self.slot.number;
            self.recorder.writer.send(0, Job::End { slot, keep });
        }
    }
}

/// The thread that writes the files.
struct Writer {
    archive: Archive,
    /// The file of each slot that serves a Hit, with its name. `None`: it cannot be written.
    files: BTreeMap<u32, (String, Option<File>)>,
    /// Number of bytes since the limits were checked, with [`FILE_BYTES`] for each new file.
    unpruned: u64,
    /// When to check the limits at the latest.
    prune_at: Moment,
}

impl Writer {
    fn run(mut self, queue: &Queue<Job>) {
        loop {
            let now = clock::now();
            if self.unpruned >= PRUNE_AFTER_BYTES || now >= self.prune_at {
                (self.unpruned, self.prune_at) = (0, now + PRUNE_EVERY);
                let open: BTreeSet<_> = self
                    .files
                    .values()
                    .map(|(name, _)| self.archive.path_of(name))
                    .collect();
                self.archive.prune(&open);
            }
            let Some(jobs) = queue.take(self.prune_at.since(now), Duration::ZERO) else {
                return;
            };
            for job in jobs {
                match job {
                    Job::Write { slot, name, frames } => {
                        self.unpruned += frames.len() as u64;
                        self.write(slot, name, &frames);
                    }
                    Job::End { slot, keep } => {
                        let ended = self.files.remove(&slot).filter(|_| !keep);
                        if let Some((name, Some(_))) = ended {
                            let _ = fs::remove_file(self.archive.path_of(&name));
                        }
                    }
                }
            }
        }
    }

    /// Adds frames to a file. If that fails, removes the file, which also makes room on a full disk.
    fn write(&mut self, slot: u32, name: String, frames: &[u8]) {
        if self.files.get(&slot).is_none_or(|(known, _)| *known != name) {
            self.unpruned += FILE_BYTES;
            let file = self.archive.append(&name);
            let file = file.inspect_err(|error| self.warn(error)).ok();
            self.files.insert(slot, (name, file));
        }
        if let Some((name, file)) = self.files.get_mut(&slot)
            && let Some(Err(error)) = file.as_mut().map(|file| file.write_all(frames))
        {
            *file = None;
            let _ = fs::remove_file(self.archive.path_of(name));
            self.warn(&error);
        }
    }

    fn warn(&self, error: &io::Error) {
        if flood::may_log_line(clock::now()) {
            warn!(
                "cannot record a Hit in {}: {error}; the Hit goes on",
                self.archive.path_of("*").display()
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::WorkerId;

    use super::*;
    use crate::runtime::state::HitStage;
    use crate::sockets::record::Record;
    use zhit_core::protocol::TraceId;

    #[test]
    fn a_record_says_if_the_disk_was_too_slow_for_the_rest() {
        let recorder = Arc::new(Recorder {
            archive: archive(PathBuf::new()),
            only_failed: false,
            host: "alpha".to_owned(),
            pool: "web".to_owned(),
            writer: Background::without_thread(),
        });
        let slot = SlotId {
            worker: WorkerId(1),
            number: 1,
        };
        let hit = ServedHit {
            hit: HitId(7),
            group: 0,
            request: 1,
            stage: HitStage::Runs,
            client: 0,
            label: String::new(),
            thread: 0,
            trace: TraceId::NONE,
        };
        let mut request = Vec::new();
        Body::default().write(&mut request);
        let [mut tape, late] = [(); 2].map(|()| Tape::new(Arc::clone(&recorder), slot));
        tape.add(request.clone(), &hit);
        let jobs = || recorder.writer.queue().take(Duration::ZERO, Duration::ZERO);
        let mut written = jobs().unwrap_or_default();
        // The disk is slow.
        let is_full = |bytes: &usize| !recorder.writer.has_room(*bytes);
        let bytes = (0..63).map(|power| 1 << power).find(is_full).unwrap();
        recorder.writer.send(bytes, Job::End { slot: 7, keep: true });
        for mut tape in [tape, late] {
            tape.add(request.clone(), &hit);
            tape.add(request.clone(), &hit);
            tape.close();
        }
        written.extend(jobs().unwrap_or_default());
        let (mut file, mut ended) = (Vec::new(), Vec::new());
        for job in written {
            match job {
                Job::Write { frames, .. } => file.extend(frames),
                Job::End { slot, .. } => ended.push(slot),
            }
        }
        let record = Record::parse(file.into()).unwrap();
        assert_eq!((record.requests.len(), record.is_cut), (1, true));
        assert_eq!(ended, [7, 1], "a Hit that began too late has no record");
    }
}
