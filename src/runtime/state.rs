//! State files: what other processes must know about a worker or broker that hangs or has died.
//!
//! A state file is an array of 64-bit numbers in native byte order. One process maps it into memory and writes it, and
//! others read it. While the writer is alive, readers rely only on individual numbers (rule L8). The sizes of all parts
//! come first, so files from other releases remain readable: extra numbers are ignored, and missing ones read as 0.

mod broker;
mod slots;
mod worker;

use rustix::fs::OFlags;

pub(super) use broker::FILE as BROKER_FILE;
pub use broker::{BrokerFile, BrokerState, next_term};
pub use slots::{HitStage, ServedHit, SlotFile};
pub use worker::{WorkerFile, WorkerInfo, WorkerTotals};
pub(super) use worker::{name as worker_name, owner as worker_of};

use zhit_core::protocol::Moment;

use super::files::{self, PlacedFile};
use super::{RuntimeDir, RuntimeError};
use crate::os::{MappedWords, Stat};

/// The first words of every file.
mod head {
    /// Kind and version of the file.
    pub(super) const MAGIC: usize = 0;
    /// Number of words in the header.
    pub(super) const HEADER: usize = 1;
    /// Number of words in each record.
    pub(super) const RECORD: usize = 2;
    pub(super) const RECORDS: usize = 3;
    /// Id of the boot in which the file was created.
    pub(super) const BOOT: usize = 4;
    /// The writer's pid.
    pub(super) const PID: usize = 5;
    /// Start time of that process, in clock ticks since the boot.
    pub(super) const STARTED: usize = 6;
    /// When the writer's loop last ran, in microseconds since boot.
    pub(super) const TURNED: usize = 7;
}

/// Kind of a file, and the sizes of its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Shape {
    magic: u64,
    header: usize,
    record: usize,
    records: usize,
}

/// A state file, or a copy in memory.
#[derive(Clone, Debug)]
struct StateFile {
    words: MappedWords,
    shape: Shape,
    /// `None`: the file is in memory only.
    place: Option<PlacedFile>,
}

impl StateFile {
    /// Initialises a new file by writing the sizes of its parts.
    fn begin(words: MappedWords, shape: Shape) -> Self {
        words.store(head::HEADER, shape.header as u64);
        words.store(head::RECORD, shape.record as u64);
        words.store(head::RECORDS, shape.records as u64);
        words.store(head::MAGIC, shape.magic);
        let place = None;
        Self { words, shape, place }
    }

    /// Creates a file in memory, for simulators.
    fn in_memory(shape: Shape) -> Self {
        let count = shape.header + shape.record * shape.records;
        Self::begin((0..count).map(|_| 0).collect(), shape)
    }

    /// Creates a file atomically, so that it is complete by the time it appears under its name (rule L7).
    fn create(dir: &RuntimeDir, name: &str, shape: Shape, fill: impl FnOnce(&Self)) -> Result<Self, RuntimeError> {
        let path = dir.path().join(name);
        let boot = dir.boot()?;
        let made = files::create(dir, name, |file| {
            let words = MappedWords::reserve(file, shape.header + shape.record * shape.records)?;
            let place = Some(PlacedFile::new(path.clone(), &file.metadata()?));
            let state = Self {
                place,
                ..Self::begin(words, shape)
            };
            state.words.store(head::BOOT, boot);
            state.set_process();
            fill(&state);
            Ok(state)
        });
        made.map_err(RuntimeError::io("create", path))
    }

    /// Opens a file; `None` if it does not exist, is of another kind, or is from an earlier boot. If the boot id
    /// differs, `is_current` decides, because the writer may run in a container with its own id.
    fn open(
        dir: &RuntimeDir,
        name: &str,
        magic: u64,
        is_current: impl FnOnce(&Self) -> bool,
    ) -> Result<Option<Self>, RuntimeError> {
        let path = dir.path().join(name);
        let Some(file) = files::open(dir, name, OFlags::RDWR).map_err(RuntimeError::io("open", &path))? else {
            return Ok(None);
        };
        let found = file
            .metadata()
            .map_err(RuntimeError::io("read the metadata of", &path))?;
        let boot = dir.boot()?;
        // An empty file cannot be mapped. It counts as missing.
        let state = MappedWords::map(&file).ok().and_then(|words| Self::parse(magic, words));
        let state =
            state.filter(|state| state.words.load(head::BOOT) == boot || dir.is_in_memory() || is_current(state));
        let place = Some(PlacedFile::new(path, &found));
        Ok(state.map(|state| Self { place, ..state }))
    }

    /// Interprets these words as a file; `None` if it is of another kind, or shorter than its header says.
    fn parse(magic: u64, words: MappedWords) -> Option<Self> {
        let size = |word| usize::try_from(words.load(word)).ok();
        let shape = Shape {
            magic: words.load(head::MAGIC),
            header: size(head::HEADER)?,
            record: size(head::RECORD)?,
            records: size(head::RECORDS)?,
        };
        let wanted = shape.record.checked_mul(shape.records)?.checked_add(shape.header)?;
        // With a record size of zero, the number of records could be arbitrarily large.
        let is_whole = shape.header > head::TURNED && shape.record > 0 && wanted <= words.count();
        let place = None;
        (shape.magic == magic && is_whole).then_some(Self { words, shape, place })
    }

    fn header(&self) -> MappedWords {
        self.words.part(0, self.shape.header)
    }

    /// A record, counted from 0.
    fn record(&self, number: usize) -> MappedWords {
        let first = self.shape.header + number * self.shape.record;
        self.words.part(first, self.shape.record)
    }

    fn records(&self) -> impl Iterator<Item = MappedWords> {
        (0..self.shape.records).map(|number| self.record(number))
    }

    /// Records that the calling process writes this file from now on.
    fn set_process(&self) {
        let started = Stat::own().map_or(0, |stat| stat.start_ticks);
        self.words.store(head::STARTED, started);
        self.words.store(head::PID, std::process::id().into());
    }

    fn set_turned(&self, now: Moment) {
        self.words.store(head::TURNED, now.as_micros());
    }

    fn turned_at(&self) -> Moment {
        Moment::from_micros(self.words.load(head::TURNED))
    }

    fn is_in_place(&self) -> bool {
        self.place.as_ref().is_some_and(PlacedFile::is_in_place)
    }
}

/// Values that need more than one word.
impl MappedWords {
    /// Reads a key or digest that occupies two words.
    fn bytes(&self, word: usize) -> [u8; 16] {
        (u128::from(self.load(word)) << 64 | u128::from(self.load(word + 1))).to_be_bytes()
    }

    fn store_bytes(&self, word: usize, bytes: [u8; 16]) {
        let number = u128::from_be_bytes(bytes);
        self.store(word, (number >> 64) as u64);
        self.store(word + 1, number as u64);
    }

    /// Reads a string that occupies `room` words.
    fn text(&self, word: usize, room: usize) -> String {
        let length = usize::try_from(self.load(word)).unwrap_or(0).min((room - 1) * 8);
        let bytes = (1..room).flat_map(|next| self.load(word + next).to_le_bytes());
        String::from_utf8(bytes.take(length).collect()).unwrap_or_default()
    }

    /// Stores a string as its length followed by its bytes, truncating it if necessary.
    fn store_text(&self, word: usize, room: usize, text: &str) {
        let bytes = text.as_bytes();
        let bytes = bytes.get(..(room - 1) * 8).unwrap_or(bytes);
        // Store the length last, so that readers never see a partial string.
        self.store(word, 0);
        for (next, bytes) in (word + 1..).zip(bytes.chunks(8)) {
            let mut number = [0; 8];
            number[..bytes.len()].copy_from_slice(bytes);
            self.store(next, u64::from_le_bytes(number));
        }
        self.store(word, bytes.len() as u64);
    }

    /// A process group, and the start time of its leader.
    fn group(&self, word: usize) -> Option<(u32, u64)> {
        let group = u32::try_from(self.load(word)).ok().filter(|group| *group != 0);
        group.map(|group| (group, self.load(word + 1)))
    }
}

#[cfg(test)]
pub(super) mod tests;
