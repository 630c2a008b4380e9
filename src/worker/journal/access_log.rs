//! The access log (`--access-log`): one JSON object per request, per Hit that was lost or made no request, and per
//! client that got no slot.
//!
//! Slots only queue their entries, and a single thread writes them. If entries are dropped, the next line says how
//! many.

mod line;
mod lost;
mod target;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use humantime::format_rfc3339_millis;
use tracing::warn;
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::Waiting;
use zhit_core::text::one_line;

use self::line::Line;
pub(super) use self::line::{Client, ClientProcess, Event, Request};
use self::target::Target;
use super::background::{Background, Queue};
use crate::os::{clock, program_name, user_name, user_of};
use crate::runtime::RuntimeDir;
use crate::sync;
use crate::worker::options::FixedOptions;

/// The maximum number of bytes queued for the disk.
const QUEUE_BYTES_MAX: usize = 32 * 1024 * 1024;

/// How long the thread collects entries before writing them. Waking the thread for every entry would cost more than
/// writing the line.
const COLLECT: Duration = Duration::from_millis(100);

/// The pause after a failed write. Lines are dropped meanwhile.
const TRY_EVERY: Duration = Duration::from_secs(1);

/// How often the worker's own log warns about such failures.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// The approximate size of one write.
const WRITE_BYTES: usize = 256 * 1024;

/// How long to cache the program and user of a client process. A web server sends many Hits from the same process, and
/// a pid is not reused this quickly.
const PROCESS_MAX_AGE: Duration = Duration::from_secs(1);

/// The maximum number of cached client processes.
const PROCESSES_MAX: usize = 1024;

/// The maximum number of cached server start times.
const SERVERS_MAX: usize = 64;

struct Entry {
    at: Moment,
    client: Arc<Client>,
    event: Event,
}

/// The log of a worker.
pub(in crate::worker) struct AccessLog {
    writer: Background<Entry>,
    /// The number of lines dropped because the queue was full.
    missing: Arc<AtomicU64>,
    /// Cached client processes, with the time of each lookup.
    processes: Mutex<HashMap<u32, (Moment, ClientProcess)>>,
}

impl AccessLog {
    /// Starts a worker's access log, or returns `None` if its options do not enable one.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub(in crate::worker) fn start(options: &FixedOptions) -> Result<Option<Self>, String> {
        let Some(path) = &options.settings.records().access_log else {
            return Ok(None);
        };
        let refuse = |error| {
            let path = crate::os::locate(path).display().to_string();
            let name = options.spelling.name("access_log");
            format!(
                "cannot write the access log {path}: {error}; choose another {name}, or create the file for this user"
            )
        };
        let mut target = Target::new(path);
        match target.open() {
            Err(error) if !target.waits_for_reader(&error) => return Err(refuse(error)),
            _ => {}
        }
        let missing = Arc::new(AtomicU64::new(0));
        let log = LogWriter {
            host: options.place.host.clone(),
            pool: options.pool.clone(),
            target,
            unqueued: Arc::clone(&missing),
            missing: 0,
            try_at: Moment::ZERO,
            warn_at: Moment::ZERO,
            users: BTreeMap::new(),
            servers: BTreeMap::new(),
        };
        let writer = Background::start("access log", |queue| log.run(queue)).map_err(refuse)?;
        Ok(Some(Self {
            writer,
            missing,
            processes: Mutex::default(),
        }))
    }

    /// Adds an entry. This never waits.
    pub(in crate::worker) fn add(&self, at: Moment, client: &Arc<Client>, event: Event) {
        let texts = match &event {
            Event::Request(request) => {
                request.note.len() + request.stderr.len() + request.method.len() + request.raised.len()
            }
            Event::Lost(_, why) => why.len(),
            Event::Missing(_) | Event::Unused | Event::NoSlot => 0,
        };
        let bytes = size_of::<Entry>() + texts;
        if self.writer.waiting_bytes() + bytes <= QUEUE_BYTES_MAX {
            let client = Arc::clone(client);
            self.writer.send(bytes, Entry { at, client, event });
        } else {
            self.missing.fetch_add(event.lines(), Ordering::Relaxed);
        }
    }

    /// Logs a client that gave up waiting for a slot of this pool.
    pub(in crate::worker) fn add_waiting(&self, now: Moment, client: &Waiting) {
        let ended_at = now.before(Duration::from_millis(client.ago_ms.into()));
        let client = Client {
            waited: Duration::from_millis(client.waited_ms.into()),
            label: client.label.clone(),
            trace: client.trace,
            origin: client.origin.clone(),
            pid: client.pid,
            ..Client::default()
        };
        self.add(ended_at, &Arc::new(client), Event::NoSlot);
    }

    /// Logs the Hits that this pool's workers were serving when they died.
    pub(in crate::worker) fn add_lost_hits(&self, dir: &RuntimeDir, pool: &str) {
        let add = |at, client, event| self.add(at, &Arc::new(client), event);
        if let Err(error) = lost::find(dir, pool, &add) {
            warn!("cannot add the Hits of dead workers to the access log: {error}");
        }
    }

    /// The program and the user of a process.
    pub(in crate::worker) fn process(&self, now: Moment, pid: u32) -> ClientProcess {
        if pid == 0 {
            return ClientProcess::default();
        }
        let mut processes = sync::lock(&self.processes);
        if let Some((_, known)) = processes.get(&pid).filter(|(at, _)| now.since(*at) < PROCESS_MAX_AGE) {
            return known.clone();
        }
        let process = ClientProcess {
            program: program_name(pid).into(),
            uid: user_of(pid),
        };
        if processes.len() >= PROCESSES_MAX {
            processes.clear();
        }
        processes.insert(pid, (now, process.clone()));
        process
    }
}

/// The thread that writes the log.
struct LogWriter {
    host: String,
    pool: String,
    target: Target,
    unqueued: Arc<AtomicU64>,
    /// Number of lines that could not be written.
    missing: u64,
    /// When to retry after a failure, and when the next warning is allowed.
    try_at: Moment,
    warn_at: Moment,
    /// User names by uid.
    users: BTreeMap<u32, String>,
    /// The start times of servers, as text.
    servers: BTreeMap<Moment, String>,
}

impl LogWriter {
    fn run(mut self, queue: &Queue<Entry>) {
        loop {
            let longest = if self.missing > 0 { TRY_EVERY } else { Duration::MAX };
            let Some(entries) = queue.take(longest, COLLECT) else {
                return;
            };
            self.missing += self.unqueued.swap(0, Ordering::Relaxed);
            let (now, time) = (clock::now(), clock::system_time());
            let mut text = Vec::new();
            let mut lines = 0;
            for entry in entries {
                // After a failure, the next lines would fail, too.
                if now < self.try_at {
                    self.missing += entry.event.lines();
                    continue;
                }
                self.line(&entry, time - now.since(entry.at), &mut text);
                lines += entry.event.lines();
                if text.len() >= WRITE_BYTES {
                    self.write(now, time, &text, std::mem::take(&mut lines));
                    text.clear();
                }
            }
            if now >= self.try_at {
                self.write(now, time, &text, lines);
            }
        }
    }

    /// Formats an entry as a line, and appends it to `text`.
    fn line(&mut self, entry: &Entry, time: SystemTime, text: &mut Vec<u8>) {
        let client = &entry.client;
        let user: &str = match client.process.uid {
            Some(uid) if client.origin.is_empty() => self.users.entry(uid).or_insert_with(|| match user_name(uid) {
                name if name.is_empty() => uid.to_string(),
                name => name,
            }),
            _ => &client.origin,
        };
        // All lines of a server must show the same start time, even if the system clock changes.
        let server_since: &str = client.server_since.map_or("", |since| {
            if self.servers.len() >= SERVERS_MAX && !self.servers.contains_key(&since) {
                self.servers.pop_first();
            }
            let started_at = || format_rfc3339_millis(time - entry.at.since(since)).to_string();
            self.servers.entry(since).or_insert_with(started_at)
        });
        let line = Line::new(time, &self.host, &self.pool).of_client(client, user, server_since);
        line.of_event(&entry.event).write(text);
    }

    /// Writes `count` lines, preceded by the number of dropped lines if there are any.
    fn write(&mut self, now: Moment, time: SystemTime, lines: &[u8], count: u64) {
        let mut text = Vec::new();
        if self.missing > 0 {
            let gap = Line::new(time, &self.host, &self.pool);
            gap.of_event(&Event::Missing(self.missing)).write(&mut text);
        }
        let gap_bytes = text.len();
        text.extend_from_slice(lines);
        let mut rest = &text[..];
        let written = self.target.write(&mut rest);
        if text.len() - rest.len() >= gap_bytes {
            self.missing = 0;
        }
        let Err(error) = written else { return };
        self.missing += if rest.len() == text.len() {
            count
        } else {
            rest.split(|byte| *byte == b'\n').count() as u64 - 1
        };
        self.try_at = now + TRY_EVERY;
        if now >= self.warn_at {
            self.warn_at = now + WARN_EVERY;
            let path = self.target.path().to_string_lossy().into_owned();
            warn!(
                "cannot write the access log {}: {error}; requests are still served, and the log will say how many are missing",
                one_line(&path)
            );
        }
    }
}
