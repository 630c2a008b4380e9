//! The broker's state file, `broker.state`, with one record for each recent lease. The next broker takes it over (rule
//! L10).

use std::time::Duration;

use zhit_core::protocol::limits::{INCIDENT_WORDS, LEASES_KEPT};
use zhit_core::protocol::{DirId, HitKey, Incarnation, Moment, Term, WorkerId, WorkerInstance};
use zhit_core::state::LeaseRecord;

use super::{Shape, StateFile, WorkerFile, head};
use crate::os::{Life, MappedWords, clock, number_in_its_container};
use crate::runtime::{HostLock, Role, RoleLock, RuntimeDir, RuntimeError, Workers, life_of_worker, with_space};

pub(in crate::runtime) const FILE: &str = "broker.state";

/// "ZHITBRK" and the version.
const MAGIC: u64 = 0x5a48_4954_4252_4b01;

/// When the file was created, in microseconds since the boot.
const MADE: usize = 8;
/// Term of the broker. Each broker has a higher one.
const TERM: usize = 9;
/// 1 if a worker started the broker.
const ELECTED: usize = 10;
/// Digest of the broker's layout, two words.
const LAYOUT: usize = 11;
/// 1 if the broker is serving.
const SERVES: usize = 13;
/// The last incident with a broker (`leadership/incident.rs`), as a string.
const INCIDENT: usize = 14;
/// The total number of leases that brokers have recorded in this file.
const LEASES: usize = INCIDENT + INCIDENT_WORDS;

/// The words of a lease.
mod lease {
    /// Key of the Hit, two words.
    pub(super) const KEY: usize = 0;
    /// Number of the worker in the upper half, and of the slot in the lower one.
    pub(super) const SLOT: usize = 2;
    pub(super) const INCARNATION: usize = 3;
    pub(super) const AT: usize = 4;
    pub(super) const TTL_MS: usize = 5;
    pub(super) const WORDS: usize = 6;
}

const SHAPE: Shape = Shape {
    magic: MAGIC,
    header: LEASES + 1,
    record: lease::WORDS,
    records: LEASES_KEPT,
};

/// The broker's state file. Only the process with the broker's role writes it, and other processes read it.
#[derive(Debug)]
pub struct BrokerFile(StateFile);

impl BrokerFile {
    /// Takes over the file of the previous broker. If it is missing, damaged or from an earlier boot, this creates a
    /// new one.
    pub fn take(dir: &RuntimeDir, _role: &RoleLock) -> Result<Self, RuntimeError> {
        let found = open(dir)?;
        if let Some(file) = found.filter(|file| file.shape == SHAPE) {
            return Ok(Self(file));
        }
        // Remove a damaged file. If there is none, this has no effect.
        let _ = std::fs::remove_file(dir.open_path().join(FILE));
        let begin = |file: &StateFile| file.words.store(MADE, clock::now().as_micros());
        with_space(dir.place(), || StateFile::create(dir, FILE, SHAPE, begin)).map(Self)
    }

    /// Opens the file for reading; `None`: it does not exist.
    pub fn find(dir: &RuntimeDir) -> Result<Option<Self>, RuntimeError> {
        Ok(open(dir)?.map(Self))
    }

    /// Interprets these words as a file, without any check.
    pub fn of(words: MappedWords) -> Self {
        Self(StateFile {
            words,
            shape: SHAPE,
            place: None,
        })
    }

    /// Begins a new term. The broker is not serving yet.
    pub fn begin(&self, elected: bool) -> Term {
        let header = self.0.header();
        let term = next_term(Term(header.load(TERM)), clock::unix_seconds());
        header.store(SERVES, 0);
        // In a new file, readers trust `ELECTED` as soon as there is a term.
        header.store(ELECTED, elected.into());
        header.store(TERM, term.0);
        self.0.set_process();
        term
    }

    /// Records that the broker is serving with this layout.
    pub fn serve(&self, layout: [u8; 16]) {
        self.0.words.store_bytes(LAYOUT, layout);
        self.0.header().store(SERVES, 1);
    }

    /// Stores a term that another process reported, so that the next broker chooses a higher one.
    pub fn raise_term(&self, known: Term) {
        self.0.header().store(TERM, known.0);
    }

    /// Records that the broker no longer serves.
    pub fn leave(&self) {
        self.0.header().store(SERVES, 0);
    }

    /// Records an iteration of the broker's loop.
    pub fn record_turn(&self, now: Moment) {
        self.0.set_turned(now);
    }

    /// When the broker's loop last ran.
    pub fn turned_at(&self) -> Moment {
        self.0.turned_at()
    }

    /// Records a lease, in place of the oldest one.
    pub fn lease(&self, lease: &LeaseRecord) {
        let count = self.0.header().load(LEASES);
        let record = self.0.record((count % LEASES_KEPT as u64) as usize);
        // Slots are numbered from 1, so 0 means that there is none.
        let (member, slot) = lease.slot.unwrap_or_default();
        record.store_bytes(lease::KEY, *lease.key.as_bytes());
        record.store(lease::SLOT, u64::from(member.worker.0) << 32 | u64::from(slot));
        record.store(lease::INCARNATION, member.incarnation.0);
        record.store(lease::AT, lease.at.as_micros());
        record.store(lease::TTL_MS, u64::try_from(lease.ttl.as_millis()).unwrap_or(u64::MAX));
        self.0.header().store(LEASES, count.saturating_add(1));
    }

    /// Stores the last incident with a broker.
    pub fn keep_incident(&self, text: &str) {
        self.0.words.store_text(INCIDENT, INCIDENT_WORDS, text);
    }

    /// The most recent leases, in order. The list includes every lease since the returned time.
    pub fn leases(&self) -> (Vec<LeaseRecord>, Moment) {
        let count = self.0.header().load(LEASES);
        // Skip the oldest record, which is corrupt if a broker died while writing a lease.
        let first = count.saturating_sub(LEASES_KEPT as u64 - 1);
        let read = |number| {
            let record = self.0.record((number % LEASES_KEPT as u64) as usize);
            let slot = record.load(lease::SLOT);
            let worker = WorkerId((slot >> 32) as u32);
            let member = WorkerInstance::new(worker, Incarnation(record.load(lease::INCARNATION)));
            LeaseRecord {
                key: HitKey::from_bytes(record.bytes(lease::KEY)),
                slot: (slot != 0).then_some((member, slot as u32)),
                at: Moment::from_micros(record.load(lease::AT)),
                ttl: Duration::from_millis(record.load(lease::TTL_MS)),
            }
        };
        let all: Vec<_> = (first..count).map(read).collect();
        let made_at = Moment::from_micros(self.0.header().load(MADE));
        let forgotten_until = if first > 0 {
            all.first().map(|oldest| oldest.at)
        } else {
            None
        };
        (all, forgotten_until.unwrap_or_default().max(made_at))
    }

    /// Identifies the file, and therefore the directory. The id changes after a reboot or if the directory is wiped,
    /// because the records of earlier leases are lost (rule O5).
    pub fn id(&self) -> DirId {
        let header = self.0.header();
        let number = u128::from(header.load(head::BOOT)) << 64 | u128::from(header.load(MADE));
        DirId(number.to_be_bytes())
    }

    /// Whether the path still leads to this file.
    pub fn is_in_place(&self) -> bool {
        self.0.is_in_place()
    }

    /// The content of the file, which may describe a dead broker. [`BrokerState::read`] checks that.
    pub fn state(&self) -> BrokerState {
        let header = self.0.header();
        BrokerState {
            pid: u32::try_from(header.load(head::PID)).unwrap_or(0),
            start_ticks: header.load(head::STARTED),
            term: Term(header.load(TERM)),
            elected: header.load(ELECTED) != 0,
            serves: header.load(SERVES) != 0,
            layout: header.bytes(LAYOUT),
            turned_at: self.turned_at(),
            incident: header.text(INCIDENT, INCIDENT_WORDS),
        }
    }
}

/// Opens the file. Any living worker started after the last boot, so the boot id in its file is current, even if this
/// process sees a different one.
fn open(dir: &RuntimeDir) -> Result<Option<StateFile>, RuntimeError> {
    let boot = |words: &MappedWords| words.load(head::BOOT);
    StateFile::open(dir, FILE, MAGIC, |file| {
        let workers = Workers::with_file(dir).unwrap_or_default().into_iter();
        let living = workers.filter(|worker| life_of_worker(dir, *worker) == Life::Runs);
        let files = living.filter_map(|worker| WorkerFile::open(dir, worker).ok().flatten());
        files
            .into_iter()
            .any(|worker| boot(worker.words()) == boot(&file.words))
    })
}

/// The next term. It is higher than all earlier ones, even if the file was lost, unless the clock was set back
/// (rule L10).
pub fn next_term(stored: Term, unix_seconds: u64) -> Term {
    Term(stored.0.saturating_add(1).max(unix_seconds))
}

/// The state of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerState {
    /// Its pid.
    pub pid: u32,
    /// Start time of that process, in clock ticks since the boot.
    pub start_ticks: u64,
    /// Its term.
    pub term: Term,
    /// Whether a worker started it.
    pub elected: bool,
    /// Whether it is serving, or was when it died.
    pub serves: bool,
    /// Digest of its layout; zeros: it has none.
    pub layout: [u8; 16],
    /// When its loop last ran.
    pub turned_at: Moment,
    /// The last incident with a broker.
    pub incident: String,
}

impl BrokerState {
    /// The state of the running broker; `None`: there is none, or it has not written the file yet. The file outlives
    /// its broker, so only the lock shows whether it is current.
    pub fn read(dir: &RuntimeDir) -> Result<Option<Self>, RuntimeError> {
        let holder = HostLock::find(dir)?.map(|lock| lock.process_with(Role::BROKER));
        let Some(pid) = holder.transpose()?.flatten() else {
            return Ok(None);
        };
        // The pid is 0 for a process that this container cannot see. In that case the file has to be trusted.
        let is_current = |state: &Self| pid == 0 || state.pid == number_in_its_container(pid);
        Ok(BrokerFile::find(dir)?.map(|file| file.state()).filter(is_current))
    }
}
