//! The state file of a worker: `members/wN.INCARNATION`. It has a record for each slot.

use std::num::NonZeroU64;
use std::time::Duration;

use zhit_core::broker::ThreadActivity;
use zhit_core::protocol::Moment;
use zhit_core::protocol::ids::{BroadcastId, Incarnation, WorkerId, WorkerInstance, is_name};
use zhit_core::protocol::limits::{BROADCASTS_IN_STATE_FILE, INCIDENT_WORDS, NAME_BYTES_MAX, SERVERS_IN_STATE_FILE};
use zhit_core::state::{RanBroadcast, WorkerState};

use super::slots::{ServedHit, SlotFile, read_slot};
use super::{Shape, StateFile, head, slots};
use crate::os::{Container, Life, MappedWords, Stat, is_running, life_of};
use crate::runtime::{RuntimeDir, RuntimeError, life_of_worker};

/// "ZHITWRK" and the version. Additional words do not need a new version.
const MAGIC: u64 = 0x5a48_4954_5752_4b01;

const INCARNATION: usize = 8;
/// 1 if the worker takes part in votes on whether the broker is hung.
const VOTES: usize = 9;
/// 1 if the worker exited cleanly.
const LEFT: usize = 10;
/// Session of the worker and its handlers.
const SESSION: usize = 11;
/// The pool's name, as a string.
const POOL: usize = 12;
const POOL_WORDS: usize = 1 + NAME_BYTES_MAX.div_ceil(8);
/// The worker's vote against its broker; 0: none.
const VOTE: usize = POOL + POOL_WORDS;
/// The last incident with a broker (`leadership/incident.rs`), as a string.
const INCIDENT: usize = VOTE + 1;
/// Process group of the handler that runs a broadcast, and the start time of its leader.
const BROADCAST_GROUP: usize = INCIDENT + INCIDENT_WORDS;
/// How many broadcasts the worker has started.
const BROADCASTS: usize = BROADCAST_GROUP + 2;
/// The most recent broadcasts. Each takes three words: two for its id, and one that is 1 once it has finished.
const BROADCAST: usize = BROADCASTS + 1;
/// The process groups of the most recent servers, in the same format as `BROADCAST_GROUP`.
const SERVER_GROUP: usize = BROADCAST + BROADCASTS_IN_STATE_FILE * 3;
/// The container in which these pids are valid; 0 if the file comes from a release that did not record it.
const CONTAINER: usize = SERVER_GROUP + SERVERS_IN_STATE_FILE * 2;
/// 1 once another worker has logged the Hits that this worker was serving when it died.
const LOGGED: usize = CONTAINER + 1;
/// What the worker runs, as a string; empty if that is unknown, or the worker accepts no more Hits.
const PROGRAM: usize = LOGGED + 1;
const PROGRAM_WORDS: usize = 16;
/// A hash of the worker's command and directory; 0 if that is unknown, or the worker accepts no more Hits.
const COMMAND: usize = PROGRAM + PROGRAM_WORDS;
const HEADER: usize = COMMAND + 1;

/// Index of this broadcast's words. The worker's first broadcast has the number 0.
const fn broadcast(number: u64) -> usize {
    BROADCAST + (number % BROADCASTS_IN_STATE_FILE as u64) as usize * 3
}

/// Facts about a worker that never change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerInfo {
    /// Number of slots.
    pub slots: u32,
    /// Name of the pool.
    pub pool: String,
    /// Whether the worker takes part in votes on whether the broker is hung.
    pub votes: bool,
}

impl WorkerInfo {
    const fn shape(&self) -> Shape {
        Shape {
            magic: MAGIC,
            header: HEADER,
            record: slots::WORDS,
            records: self.slots as usize,
        }
    }

    fn write(&self, incarnation: Incarnation, header: &MappedWords) {
        header.store(INCARNATION, incarnation.0);
        header.store(VOTES, self.votes.into());
        header.store(SESSION, Stat::own().map_or(0, |stat| stat.session.into()));
        // If the container is unknown, store all ones, which never matches a real container.
        let container = Container::of_this_process().unwrap_or(Container(u64::MAX));
        header.store(CONTAINER, container.0);
        header.store_text(POOL, POOL_WORDS, &self.pool);
    }
}

/// Counts over all slots of a worker.
#[derive(Clone, Copy, Debug, Default)]
pub struct WorkerTotals {
    /// The number of slots.
    pub slots: u32,
    /// The slots that are serving a Hit.
    pub busy: u32,
    /// The Hits that have ended since the file was created.
    pub ended_hits: u64,
}

/// The state file of a worker. The worker writes it, and other processes read it.
#[derive(Clone, Debug)]
pub struct WorkerFile(pub(super) StateFile);

impl WorkerFile {
    pub(in crate::runtime) fn create(
        dir: &RuntimeDir,
        member: WorkerInstance,
        info: &WorkerInfo,
    ) -> Result<Self, RuntimeError> {
        let write = |file: &StateFile| info.write(member.incarnation, &file.words);
        StateFile::create(dir, &path(member), info.shape(), write).map(Self)
    }

    /// Creates a file in memory, for simulators.
    pub fn in_memory(incarnation: Incarnation, info: &WorkerInfo) -> Self {
        let file = StateFile::in_memory(info.shape());
        info.write(incarnation, &file.words);
        Self(file)
    }

    /// Opens the file of another worker; `None`: it does not exist.
    pub fn open(dir: &RuntimeDir, member: WorkerInstance) -> Result<Option<Self>, RuntimeError> {
        let may_live = |_: &StateFile| life_of_worker(dir, member) != Life::Ended;
        Ok(StateFile::open(dir, &path(member), MAGIC, may_live)?.map(Self))
    }

    /// Whether a worker's file says that it exited cleanly. This needs no other information about the worker.
    pub(in crate::runtime) fn has_left(dir: &RuntimeDir, member: WorkerInstance) -> bool {
        let file = StateFile::open(dir, &path(member), MAGIC, |_| true);
        file.ok().flatten().is_some_and(|file| file.header().load(LEFT) != 0)
    }

    /// What `/proc` says about the worker's process; `None` if the file is missing, is from another boot or container,
    /// or the worker has given up this entry.
    pub(in crate::runtime) fn process(dir: &RuntimeDir, member: WorkerInstance) -> Option<Life> {
        let file = StateFile::open(dir, &path(member), MAGIC, |_| false).ok()??;
        let state = Some(Self(file)).filter(Self::is_in_this_container)?.state(member)?;
        (!state.left).then(|| life_of(state.pid, state.start_ticks))
    }

    /// Whether this is the worker's current entry. A worker whose files were removed creates a new one.
    pub fn is_current(&self) -> bool {
        self.is_in_place() && self.0.header().load(LEFT) == 0
    }

    /// Interprets these words as a file; `None`: they are not from a worker.
    pub fn parse(words: MappedWords) -> Option<Self> {
        StateFile::parse(MAGIC, words).map(Self)
    }

    /// All words of the file.
    pub fn words(&self) -> &MappedWords {
        &self.0.words
    }

    /// Whether the path still leads to this file.
    pub(in crate::runtime) fn is_in_place(&self) -> bool {
        self.0.is_in_place()
    }

    /// The record of a slot, counted from 1.
    pub fn slot(&self, number: u32) -> SlotFile {
        SlotFile(self.0.record(number as usize - 1))
    }

    /// The number of each slot that serves a Hit, and the Hit.
    pub fn served(&self) -> impl Iterator<Item = (u32, ServedHit)> {
        let slots = (1..).zip(self.0.records());
        slots.filter_map(|(number, slot)| Some((number, SlotFile(slot).served()?)))
    }

    /// Like [`served`](Self::served), for Hits that this process group served and that ended at most `span` ago.
    pub fn just_ended(&self, group: u32, span: Duration) -> impl Iterator<Item = (u32, ServedHit)> {
        let slots = (1..).zip(self.0.records());
        slots.filter_map(move |(number, slot)| Some((number, SlotFile(slot).just_ended(group, span)?)))
    }

    /// Records an iteration of the control thread's loop.
    pub fn record_turn(&self, now: Moment) {
        self.0.set_turned(now);
    }

    /// When the control thread's loop last ran.
    pub fn turned_at(&self) -> Moment {
        self.0.turned_at()
    }

    /// Whether the worker takes part in votes on whether the broker is hung.
    pub fn is_voter(&self) -> bool {
        self.0.header().load(VOTES) != 0
    }

    /// Whether the pids of the worker's processes are valid in this container.
    pub fn is_in_this_container(&self) -> bool {
        let container = self.0.header().load(CONTAINER);
        container == 0 || Container(container).is_this()
    }

    /// Makes the file look as if its worker ran in another container.
    #[cfg(test)]
    pub fn move_to_another_container(&self) {
        self.0.header().store(CONTAINER, 1);
    }

    /// The worker's vote against its broker; 0: none.
    pub fn vote(&self) -> u64 {
        self.0.header().load(VOTE)
    }

    /// Stores a vote against the broker; 0 withdraws it.
    pub fn set_vote(&self, vote: u64) {
        self.0.header().store(VOTE, vote);
    }

    /// Stores the last incident with a broker.
    pub fn keep_incident(&self, text: &str) {
        self.0.header().store_text(INCIDENT, INCIDENT_WORDS, text);
    }

    /// Claims the job of logging this dead worker's Hits, and returns whether the caller was the first to claim it.
    /// Nobody can claim a file whose header is too short.
    pub fn may_log_hits(&self) -> bool {
        self.0.shape.header > LOGGED && self.0.header().replace(LOGGED, 0, 1)
    }

    /// Tells workers that join the pool later what this one runs. An empty name and `None` withdraw that.
    pub fn set_program(&self, name: &str, command: Option<NonZeroU64>) {
        self.0.header().store(COMMAND, command.map_or(0, NonZeroU64::get));
        self.0.header().store_text(PROGRAM, PROGRAM_WORDS, name);
    }

    /// What the worker runs; `None` if that is unknown.
    pub(in crate::runtime) fn program(&self) -> Option<String> {
        Some(self.0.header().text(PROGRAM, PROGRAM_WORDS)).filter(|name| !name.is_empty())
    }

    /// The hash of the worker's command and directory; `None` if the worker has not recorded it.
    pub(in crate::runtime) fn command(&self) -> Option<NonZeroU64> {
        NonZeroU64::new(self.0.header().load(COMMAND))
    }

    /// The worker's pid, if it is valid in this container.
    pub(in crate::runtime) fn pid(&self) -> Option<u64> {
        self.is_in_this_container().then(|| self.0.header().load(head::PID))
    }

    /// The name of the worker's pool.
    pub(in crate::runtime) fn pool(&self) -> String {
        self.0.header().text(POOL, POOL_WORDS)
    }

    /// Records that the worker is exiting cleanly.
    pub fn leave(&self) {
        self.0.header().store(LEFT, 1);
    }

    /// Records that the worker is about to run this broadcast. It runs one at a time.
    pub fn begin_broadcast(&self, id: BroadcastId) {
        let header = self.0.header();
        let number = header.load(BROADCASTS);
        header.store(BROADCAST_GROUP, 0);
        header.store(broadcast(number) + 2, 0);
        header.store_bytes(broadcast(number), id.0);
        // This store publishes the broadcast. Until now, readers treated its entry as the free one.
        header.store(BROADCASTS, number + 1);
    }

    /// Records that the last broadcast has finished, with all its processes.
    pub fn end_broadcast(&self) {
        let header = self.0.header();
        if let Some(last) = header.load(BROADCASTS).checked_sub(1) {
            header.store(broadcast(last) + 2, 1);
            header.store(BROADCAST_GROUP, 0);
        }
    }

    /// The words into which the handler of a broadcast writes its group and start time, between fork and exec.
    pub fn broadcast_group(&self) -> MappedWords {
        self.0.words.part(BROADCAST_GROUP, 2)
    }

    /// The words in which to record a server's process group and start time. Uses the first free entry, or overwrites
    /// an earlier server's entry if none is free.
    pub fn server_group(&self, number: u64) -> MappedWords {
        let place = |place| self.0.words.part(SERVER_GROUP + place * 2, 2);
        let mut places = (0..SERVERS_IN_STATE_FILE).map(place);
        let free = places.find(|place| place.load(0) == 0);
        free.unwrap_or_else(|| place((number % SERVERS_IN_STATE_FILE as u64) as usize))
    }

    /// The number of slots, of busy slots, and of Hits that have ended.
    pub fn tally(&self) -> WorkerTotals {
        let mut totals = WorkerTotals::default();
        for slot in self.0.records() {
            totals.slots += 1;
            totals.busy += u32::from(slots::is_serving(&slot));
            totals.ended_hits += slots::ended_hits(&slot);
        }
        totals
    }

    /// For each slot, when its loop last ran and whether its handler hangs.
    pub fn slots(&self) -> impl Iterator<Item = ThreadActivity> {
        self.0.records().map(|slot| slots::activity(&slot))
    }

    /// Everything in the file; `None` if it belongs to another worker. `alive` is always false, because the file cannot
    /// show that.
    pub fn state(&self, member: WorkerInstance) -> Option<WorkerState> {
        let header = self.0.header();
        let count = header.load(BROADCASTS);
        // One entry is always free, for writing the next broadcast.
        let ran = (count.saturating_sub(BROADCASTS_IN_STATE_FILE as u64 - 1)..count).map(|number| RanBroadcast {
            id: BroadcastId(header.bytes(broadcast(number))),
            over: header.load(broadcast(number) + 2) != 0,
        });
        let servers = (0..SERVERS_IN_STATE_FILE).map(|place| SERVER_GROUP + place * 2);
        let groups = servers.chain([BROADCAST_GROUP]).filter_map(|word| header.group(word));
        let ahead = self.0.records().flat_map(slots::groups_ahead);
        let state = WorkerState {
            member,
            pid: u32::try_from(header.load(head::PID)).ok()?,
            start_ticks: header.load(head::STARTED),
            alive: false,
            left: header.load(LEFT) != 0,
            votes: self.is_voter(),
            session: u32::try_from(header.load(SESSION)).ok()?,
            pool: header.text(POOL, POOL_WORDS),
            broadcasts: ran.collect(),
            groups: groups.chain(ahead).collect(),
            incident: header.text(INCIDENT, INCIDENT_WORDS),
            slots: self.0.records().map(|slot| read_slot(&slot)).collect(),
        };
        let is_its = header.load(INCARNATION) == member.incarnation.0 && is_name(&state.pool);
        is_its.then_some(state)
    }
}

impl WorkerFile {
    /// Reads the file of a worker; `None`: it does not exist, is from an earlier boot, or cannot be read. The last case
    /// is logged. If the worker runs in another container, its process groups are left out.
    pub fn read(dir: &RuntimeDir, member: WorkerInstance) -> Option<WorkerState> {
        let file = Self::open(dir, member).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read which requests {} has run", member.worker);
            None
        });
        let file = file?;
        let mut state = file.state(member)?;
        if !file.is_in_this_container() {
            // In this container, these ids would refer to other processes.
            state.groups.clear();
            state.slots.iter_mut().for_each(|slot| slot.group = None);
        }
        let alive = match life_of_worker(dir, member) {
            // The worker's directory is gone and a newer worker may have taken its number, so check the process itself.
            Life::Unknown(_) if file.is_in_this_container() => is_running(state.pid, state.start_ticks),
            life => life != Life::Ended,
        };
        Some(WorkerState { alive, ..state })
    }
}

/// Name of a worker's state file in `members/`, and of its directory in `scratch/`.
pub(in crate::runtime) fn name(member: WorkerInstance) -> String {
    format!("{}.{:016x}", member.worker, member.incarnation.0)
}

fn path(member: WorkerInstance) -> String {
    format!("members/{}", name(member))
}

/// The worker to which a file or directory with a name like `w3.00112233aabbccdd` belongs.
pub(in crate::runtime) fn owner(name: &str) -> Option<WorkerInstance> {
    let (id, incarnation) = name.strip_prefix('w')?.split_once('.')?;
    if incarnation.len() != 16 {
        return None;
    }
    let number = u64::from_str_radix(incarnation, 16).ok()?;
    Some(WorkerInstance::new(WorkerId(id.parse().ok()?), Incarnation(number)))
}
