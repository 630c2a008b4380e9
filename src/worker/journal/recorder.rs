//! Records the requests and replies of Hits in files (`--record`, `--record-failed`). `sockets/recording.rs` defines
//! the format.
//!
//! Each slot collects its Hit in a buffer (`tape.rs`), and one thread writes the files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use humantime::format_rfc3339_seconds;
use tracing::warn;
use zhit_core::frame;
use zhit_core::protocol::{HitId, Moment, SlotId};
use zhit_core::text::one_line;

use super::background::{Background, Queue};
use super::gaps::{Gap, Gaps};
use crate::layout::Recording;
use crate::os::{Archive, ArchiveLimits, Inventory, clock, flood};
use crate::runtime::state::SlotFile;
use crate::worker::FixedOptions;

/// A busy site reaches the file limit within minutes, and a quiet one reaches the age limit.
const LIMITS: ArchiveLimits = ArchiveLimits {
    files: 10_000,
    bytes: 1024 * 1024 * 1024,
    age: Duration::from_secs(7 * 24 * 3600),
};

/// The byte limit grows with `--record-max`, so that this many of the largest Hits fit.
const LARGEST_HITS_KEPT: u64 = 4;

/// How much the thread writes before checking the limits again: 1% of the byte limit. Each file counts as `FILE_BYTES`
/// extra bytes, so that the file limit is enforced as well.
const PRUNE_AFTER_BYTES: u64 = LIMITS.bytes / 100;
const FILE_BYTES: u64 = LIMITS.bytes / LIMITS.files as u64;

/// Listing a full directory costs a system call for each file, so only one check in this many does that. The others
/// rely on the last listing, and do not see what other workers have added.
const CHECKS_PER_LISTING: u32 = 10;

/// How often the age limit is checked.
const PRUNE_EVERY: Duration = Duration::from_secs(600);

/// A job for the thread that writes the files.
pub(super) enum Job {
    /// Add these frames to the file of the slot's Hit.
    Write { slot: u32, name: String, frames: Vec<u8> },
    /// The slot's Hit has ended.
    End { slot: u32, keep: bool },
}

/// The recorder of a worker.
pub(in crate::worker) struct Recorder {
    pub(in crate::worker) archive: Archive,
    pub(in crate::worker) gaps: Arc<Gaps>,
    pub(super) options: Recording,
    pub(super) hides_pickle_keys: bool,
    /// See [`FixedOptions::replay_command`].
    pub(in crate::worker) replay_command: Option<String>,
    host: String,
    pool: String,
    pub(super) writer: Background<Job>,
}

fn archive(options: &Recording) -> Archive {
    let bytes = LIMITS.bytes.max(LARGEST_HITS_KEPT * options.hit_bytes());
    Archive::new(options.dir.clone(), ".zhit", ArchiveLimits { bytes, ..LIMITS })
}

/// The name of a Hit's recording, without its suffix.
pub(in crate::worker) fn name_of(slot: SlotId, hit: HitId) -> String {
    format!("{}.{}-{hit}", slot.worker, slot.number)
}

impl Recorder {
    /// Starts a worker's recorder, or returns `None` if its options do not enable one.
    ///
    /// # Errors
    /// If the directory cannot be used.
    pub(in crate::worker) fn start(options: &FixedOptions) -> Result<Option<Arc<Self>>, String> {
        let Some(record) = &options.settings.records().recording() else {
            return Ok(None);
        };
        let archive = archive(record);
        let gaps = Arc::<Gaps>::default();
        let refuse = |error| {
            format!(
                "cannot record Hits in {}: {error}; choose another directory",
                crate::os::locate(&record.dir).display()
            )
        };
        archive.prepare().map_err(refuse)?;
        let writer = Writer {
            archive: archive.clone(),
            gaps: Arc::clone(&gaps),
            files: BTreeMap::new(),
            inventory: Inventory::default(),
            checks: 0,
            unpruned: 0,
            prune_at: clock::now(),
        };
        let writer = Background::start("recorder", |queue| writer.run(queue)).map_err(refuse)?;
        Ok(Some(Arc::new(Self {
            archive,
            gaps,
            options: record.clone(),
            hides_pickle_keys: options.has_pickle_keys,
            replay_command: options.replay_command.clone(),
            host: options.place.host.clone(),
            pool: options.pool.clone(),
            writer,
        })))
    }

    /// A recorder that writes nothing into this directory.
    #[cfg(test)]
    pub(in crate::worker) fn without_thread(dir: &str) -> Arc<Self> {
        let options = Recording::of(Some(dir.into()), None).unwrap();
        Arc::new(Self {
            archive: archive(&options),
            gaps: Arc::default(),
            options,
            hides_pickle_keys: false,
            replay_command: None,
            host: "alpha".to_owned(),
            pool: "web".to_owned(),
            writer: Background::without_thread(),
        })
    }

    /// Whether `bytes` more bytes fit in the queue. A caller can upload faster than the disk writes, so the largest Hit
    /// must fit.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        (self.writer.waiting_bytes() + bytes) as u64 <= self.options.hit_bytes()
    }

    /// The first frame of a file.
    pub(super) fn describe(&self, slot: SlotId, hit: HitId, file: &SlotFile) -> Vec<u8> {
        let (client, label) = file.newest().map_or_default(|hit| (hit.client, hit.label));
        let facts = [
            ("time", format_rfc3339_seconds(clock::system_time()).to_string()),
            ("host", self.host.clone()),
            ("pool", self.pool.clone()),
            ("slot", slot.to_string()),
            ("hit", hit.to_string()),
            ("client", client.to_string()),
            ("label", one_line(&label).into()),
        ];
        let lines: Vec<_> = facts.iter().map(|(key, value)| format!("{key}={value}")).collect();
        frame::options(&lines.join("\n")).to_vec()
    }
}

/// The thread that writes the files.
struct Writer {
    archive: Archive,
    gaps: Arc<Gaps>,
    /// The name and file of each slot's current recording. The file is `None` if it cannot be written.
    files: BTreeMap<u32, (String, Option<File>)>,
    inventory: Inventory,
    /// The number of checks since the directory was last listed.
    checks: u32,
    /// The number of bytes written since the limits were last checked, plus [`FILE_BYTES`] for each new file.
    unpruned: u64,
    /// The deadline for the next listing.
    prune_at: Moment,
}

impl Writer {
    fn run(mut self, queue: &Queue<Job>) {
        loop {
            let now = clock::now();
            if self.unpruned >= PRUNE_AFTER_BYTES || now >= self.prune_at {
                self.check_limits(now);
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
                        let ended = self.files.remove(&slot);
                        if !keep && let Some((name, Some(_))) = ended {
                            self.inventory.remove(&self.archive.path_of(&name));
                        }
                    }
                }
            }
        }
    }

    fn check_limits(&mut self, now: Moment) {
        self.unpruned = 0;
        self.checks += 1;
        let names = self.files.values().map(|(name, _)| name);
        let open: BTreeSet<_> = names.map(|name| self.archive.path_of(name)).collect();
        let is_stale = self.checks == CHECKS_PER_LISTING || now >= self.prune_at;
        if is_stale || !self.archive.make_room(&mut self.inventory, &open) {
            self.inventory = self.archive.prune(&open);
            self.checks = 0;
            self.prune_at = now + PRUNE_EVERY;
        }
    }

    /// Adds frames to a file. If that fails, removes the file, which also makes room on a full disk.
    fn write(&mut self, slot: u32, name: String, frames: &[u8]) {
        if self.files.get(&slot).is_none_or(|(known, _)| *known != name) {
            self.unpruned += FILE_BYTES;
            let file = self.archive.append(&name);
            let file = file.inspect_err(|error| self.give_up(&name, error)).ok();
            self.inventory.add(usize::from(file.is_some()), 0);
            self.files.insert(slot, (name, file));
        }
        let Some((name, file)) = self.files.get_mut(&slot) else {
            return;
        };
        match file.as_mut().map(|file| file.write_all(frames)) {
            None => {}
            Some(Ok(())) => self.inventory.add(0, frames.len() as u64),
            Some(Err(error)) => {
                *file = None;
                self.inventory.remove(&self.archive.path_of(name));
                let name = name.clone();
                self.give_up(&name, &error);
            }
        }
    }

    fn give_up(&self, name: &str, error: &io::Error) {
        self.gaps.set(name, Some(Gap::Disk));
        if flood::may_log_line(clock::now()) {
            warn!(
                "cannot record a Hit in {}: {error}; the Hit continues",
                self.archive.path_of("*").display()
            );
        }
    }
}
