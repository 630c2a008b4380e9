//! Servers, workers, listeners, brokers and clients are killed or stopped at random, in the middle of requests and replies. Every page must
//! learn the truth: no request runs twice, and none runs that the page believes never ran.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::process::Signal;
use zhit::os::clock;
use zhit_core::frame::{Frame, Over, head_of_body};
use zhit_core::protocol::Moment;

use crate::support::host::{Host, Process, eventually, try_signal};
use crate::support::rng::Rng;
use crate::support::site::{Client, listen, server};

const SLOTS: u32 = 26;
const SOCKETS: [&str; 2] = ["socket0", "socket1"];

/// Deadline of each request. Some processes are stopped for longer.
const TIMEOUT: &str = "1s";
const STOPPED_MS: std::ops::Range<u64> = 1..2500;

/// The longest line of a server about a request.
const LINE_BYTES_MAX: i64 = 64;

/// How many pages are served at the same time, and how many faults disturb them.
fn scale() -> (u64, u64) {
    if std::env::var_os("ZHIT_STORM").is_some_and(|scale| scale == "full") {
        (50, 1000)
    } else {
        (12, 30)
    }
}

/// A page, with the numbers of its requests.
struct Page {
    /// The last request that has run, because it has a reply.
    ran: u64,
    may_have_run: u64,
    /// How it ended; for a failed test.
    end: String,
}

/// The end of a reply.
enum End {
    Answered,
    /// The deadline has passed. The server may never have read the request.
    Late,
    Over(Over),
    Closed,
}

/// Reads a reply. All its bytes must belong to it, so a frame that another one interrupts is noticed.
fn read(client: &mut Client, expected: &str) -> End {
    let mut left = expected.as_bytes();
    loop {
        match client.next() {
            Some(Frame::Body { bytes, last }) => {
                let (piece, rest) = left.split_at(bytes.len().min(left.len()));
                assert!(*piece == bytes, "{expected:.20}: {:?}", String::from_utf8_lossy(&bytes));
                left = rest;
                if last {
                    assert!(left.is_empty(), "{expected:.20} lacks {} bytes", left.len());
                    return End::Answered;
                }
            }
            Some(Frame::Progress(_)) => {}
            Some(Frame::Failed { code: 124, .. }) => return End::Late,
            Some(Frame::Over(over)) => return End::Over(over),
            Some(other) => panic!("{expected:.20}: {other:?}"),
            None => return End::Closed,
        }
    }
}

/// Waits for as long as a stopped process does nothing.
fn pause(length: Duration) {
    let until = clock::now() + length;
    eventually("the time", || (clock::now() >= until).then_some(()));
}

/// Sends up to eight requests of a page. Some clients die in the middle of a request or a reply, and some are stopped for a moment.
fn play(path: &Path, name: &str, rng: &mut Rng) -> Page {
    let mut client = Client::connect(path);
    client.choose("wait=30s");
    let (requests, mut ran) = (rng.within(1..9), 0);
    let page = |ran, may_have_run, end: &str| Page {
        ran,
        may_have_run,
        end: end.to_owned(),
    };
    for number in 1..=requests {
        let mut size = || {
            let most = if rng.chance(20.0) { 300_000 } else { 200 };
            rng.within(0..most) as usize
        };
        let (sent, wanted) = (size(), size());
        let line = format!("{wanted} {name} {number}\n");
        let request = format!("r{line}{}", ".".repeat(sent));
        if rng.chance(3.0) {
            let whole = [&head_of_body(request.len(), true)[..], request.as_bytes()].concat();
            client.write_raw(&whole[..rng.within(1..whole.len() as u64 + 1) as usize]);
            return page(ran, number, "killed");
        }
        client.send(request.as_bytes());
        if rng.chance(1.0) {
            pause(rng.millis(1..1500));
        }
        match read(&mut client, &(line + &".".repeat(wanted))) {
            End::Answered => ran = number,
            End::Late => {}
            End::Closed => return page(ran, number, "closed"),
            End::Over(over) => {
                let answered = over.answered..=over.answered + 1;
                assert!(
                    answered.contains(&(number - 1)) && over.maybe <= number,
                    "{name}: {over:?}"
                );
                assert!(client.next().is_none(), "X is the last frame");
                return page(ran, over.maybe, &over.text);
            }
        }
    }
    page(ran, requests, "finished")
}

/// The processes that are killed and stopped.
struct Victims {
    host: Host,
    listeners: Vec<Process>,
    /// Stopped processes, and when they go on.
    stopped: Vec<(Moment, u32)>,
}

impl Victims {
    fn start_worker(&mut self) {
        let slots = SLOTS.to_string();
        let options = ["--grace", "1s", "--max-hits", "60", "--server", "--", server()];
        self.host.start_worker(&[&["--slots", &slots], &options[..]].concat());
    }

    /// The server that has noted the last request.
    fn last_server(&self) -> Option<u32> {
        let mut notes = File::open(self.host.room().join("notes")).ok()?;
        let mut tail = String::new();
        notes.seek(SeekFrom::End(-LINE_BYTES_MAX)).ok()?;
        notes.read_to_string(&mut tail).ok()?;
        let pid = tail.lines().next_back()?.split(' ').next()?.parse().ok()?;
        let command = fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
        command.starts_with(server()).then_some(pid)
    }

    fn worker(&mut self, is_first: bool) -> &mut Process {
        if is_first {
            self.host.first_worker()
        } else {
            self.host.worker()
        }
    }

    fn disturb(&mut self, rng: &mut Rng) {
        let is_first = rng.chance(50.0);
        let what = rng.pick(&[(5, "server"), (2, "worker"), (2, "listener"), (1, "broker")]);
        let pid = match what {
            "server" => self.last_server(),
            "worker" => Some(self.worker(is_first).pid()),
            "listener" => Some(self.listeners[usize::from(is_first)].pid()),
            _ => self.host.elected_broker(),
        };
        let Some(pid) = pid else { return };
        if rng.chance(40.0) {
            eprintln!("SIGSTOP for the {what} {pid}");
            try_signal(pid, Signal::STOP);
            self.stopped.push((clock::now() + rng.millis(STOPPED_MS), pid));
            return;
        }
        if what == "worker" && rng.chance(30.0) {
            // Like every program, a worker that has just started dies of SIGHUP, because it has no handlers for signals yet.
            if self.worker(is_first).has_logged() {
                eprintln!("SIGHUP for the {what} {pid}");
                try_signal(pid, Signal::HUP);
            }
            return;
        }
        eprintln!("SIGKILL for the {what} {pid}");
        self.stopped.retain(|(_, stopped)| *stopped != pid);
        match what {
            "worker" => {
                let worker = if is_first {
                    self.host.take_first_worker()
                } else {
                    self.host.take_worker()
                };
                worker.end_by(Signal::KILL);
                self.start_worker();
            }
            "listener" => {
                let at = usize::from(is_first);
                self.listeners.remove(at).end_by(Signal::KILL);
                self.listeners
                    .insert(at, listen(&self.host, SOCKETS[at], &["--timeout", TIMEOUT]));
            }
            _ => _ = try_signal(pid, Signal::KILL),
        }
    }

    /// Lets processes go on whose time has come.
    fn resume(&mut self, now: Moment) {
        self.stopped.retain(|(until, pid)| {
            let is_due = *until <= now;
            if is_due {
                try_signal(*pid, Signal::CONT);
            }
            !is_due
        });
    }
}

/// The last request of each page that has run, according to the servers.
#[track_caller]
fn last_requests(host: &Host) -> BTreeMap<String, u64> {
    let notes = fs::read_to_string(host.room().join("notes")).expect("the notes of the servers");
    let mut last = BTreeMap::new();
    for note in notes.lines() {
        let mut words = note.split(' ').skip(2);
        let page = words.next().expect("a page").to_owned();
        let number = words.next().and_then(|word| word.parse().ok()).expect("a number");
        let before = last.insert(page, number).unwrap_or(0);
        assert!(number > before, "the requests of a page run once, and in order: {note}");
    }
    last
}

/// Ends the clients, also if the test fails.
struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn pages_learn_the_truth_when_processes_are_killed_or_stopped() {
    let (clients, faults) = scale();
    let mut all = Victims {
        host: Host::new(),
        listeners: Vec::new(),
        stopped: Vec::new(),
    };
    all.start_worker();
    all.start_worker();
    all.host.wait_for_slots(2 * SLOTS);
    all.listeners = SOCKETS
        .map(|name| listen(&all.host, name, &["--timeout", TIMEOUT]))
        .into();
    let (is_over, room) = (AtomicBool::new(false), all.host.room());
    let pages: BTreeMap<String, Page> = std::thread::scope(|scope| {
        let client = |client: u64| {
            let (is_over, room) = (&is_over, &room);
            move || {
                let mut pages = Vec::new();
                for number in 0.. {
                    if is_over.load(Ordering::Relaxed) {
                        break;
                    }
                    let (name, mut rng) = (format!("{client}.{number}"), Rng::of([1, client, number]));
                    let socket = SOCKETS[usize::from(rng.chance(50.0))];
                    let page = play(&room.join(socket), &name, &mut rng);
                    pages.push((name, page));
                }
                pages
            }
        };
        let clients: Vec<_> = (0..clients).map(|number| scope.spawn(client(number))).collect();
        let ending = Ending(&is_over);
        let mut rng = Rng::of([2, 0, 0]);
        for _ in 0..faults {
            all.disturb(&mut rng);
            let until = clock::now() + rng.millis(1..300);
            eventually("the next fault", || {
                all.resume(clock::now());
                (clock::now() >= until).then_some(())
            });
        }
        all.resume(clock::now() + Duration::MAX);
        drop(ending);
        clients
            .into_iter()
            .flat_map(|client| client.join().expect("a client"))
            .collect()
    });
    all.host.wait_for_slots(2 * SLOTS);
    let ran = last_requests(&all.host);
    let mut ends: BTreeMap<&str, u64> = BTreeMap::new();
    for (name, page) in &pages {
        // Without the process ID.
        let end = page.end.split(['(', ';']).next().unwrap_or_default();
        *ends.entry(end).or_default() += 1;
        let ran = ran.get(name).copied().unwrap_or(0);
        let told = page.ran..=page.may_have_run;
        assert!(
            told.contains(&ran),
            "page {name}: {ran} requests have run, not {told:?}: {}",
            page.end
        );
    }
    eprintln!(
        "{} requests of {} pages have run; {faults} faults; {ends:#?}",
        ran.values().sum::<u64>(),
        pages.len()
    );
    for listener in all.listeners {
        listener.end_by(Signal::TERM).code(0);
    }
    all.host.stop();
}
