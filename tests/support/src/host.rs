//! A test host: real processes with their own runtime directory. No process or file outlives the test.

mod capture;
mod ended;
mod process;

use std::fs;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use zhit::leadership::incident::Incident;
use zhit::net::{Context, Dealer, Interest, Poll, Received, Sent};
use zhit::os::clock;
use zhit::runtime::state::BrokerState;
use zhit::runtime::{RuntimeDir, RuntimePath};
use zhit::worker::READER_ARGUMENT;
use zhit_core::protocol::Message;
use zhit_core::protocol::message::{Ping, Pong};

use crate::paths;

pub use ended::Ended;
pub use process::{
    AMPLE, NEVER, Process, Start, assert_sleeping, eventually, peak_kib, signal, stop_process, try_signal,
    wait_until_asleep, while_changing,
};

/// The name of the host, unless a test chooses another one.
pub const HOST: &str = "alpha";

/// How long to wait for the answer to one PING.
const PONG_WAIT: Duration = Duration::from_secs(1);

/// The processes and files of one host.
pub struct Host {
    broker: Option<Process>,
    workers: Vec<Process>,
    base: TempDir,
    name: String,
    layout: Option<PathBuf>,
    /// The pid of a process in the network namespace where the host's processes start.
    namespace: Option<u32>,
    program: String,
}

impl Host {
    /// Creates a host without processes.
    pub fn new() -> Self {
        Self::at(HOST, None, None)
    }

    /// Creates a cluster's host without starting any processes. If `namespace` is a pid, the host's processes will run
    /// in that process's network namespace.
    pub fn of_cluster(name: &str, layout: &Path, namespace: Option<u32>) -> Self {
        Self::at(name, Some(layout.to_owned()), namespace)
    }

    fn at(name: &str, layout: Option<PathBuf>, namespace: Option<u32>) -> Self {
        let base = tempfile::Builder::new()
            .prefix("zt")
            .tempdir()
            .expect("cannot create a temporary directory");
        fs::create_dir(base.path().join("room")).expect("cannot create a directory");
        let host = Self {
            broker: None,
            workers: Vec::new(),
            base,
            name: name.to_owned(),
            layout,
            namespace,
            program: paths::zhit().to_owned(),
        };
        host.zhit(&["ping"]).run_after_timeout();
        host.zhit(&["ping", "--hits"]).run_after_timeout();
        host
    }

    /// Creates a host with a broker and a worker, and waits until all slots are ready.
    #[track_caller]
    pub fn serving(slots: u32, worker: &[&str]) -> Self {
        let mut host = Self::new();
        host.start_broker(&[]);
        let slots_text = slots.to_string();
        let arguments: Vec<_> = ["--slots", &slots_text].iter().chain(worker).copied().collect();
        host.start_worker(&arguments);
        host.wait_for_slots(slots);
        host
    }

    /// Creates a host with a worker that runs a shell script for each request.
    #[track_caller]
    pub fn with_script(slots: u32, options: &[&str], script: &str) -> Self {
        let command = ["--", "sh", "-c", script];
        let worker: Vec<_> = options.iter().chain(&command).copied().collect();
        Self::serving(slots, &worker)
    }

    /// Returns the directory for the test's own files. All processes have its path in `$ROOM`.
    pub fn room(&self) -> PathBuf {
        self.base.path().join("room")
    }

    /// Returns the `ZHIT_RUNTIME_DIR` of all processes.
    pub fn runtime_base(&self) -> PathBuf {
        self.base.path().join("rt")
    }

    /// Returns the runtime directory of the host, below `runtime_base`.
    pub fn runtime_dir(&self) -> PathBuf {
        self.runtime_base().join("default").join(&self.name)
    }

    /// Prepares `zhit` with these arguments on this host.
    pub fn zhit(&self, arguments: &[&str]) -> Start {
        self.run_program(&self.program, arguments)
    }

    /// Switches to another build or release of zhit for all processes that start from now on.
    pub fn install(&mut self, program: &str) {
        program.clone_into(&mut self.program);
    }

    /// Prepares any program, with the environment that `zhit` gets on this host. `zhit` is on the PATH.
    pub fn run_program(&self, program: &str, arguments: &[&str]) -> Start {
        let start = match self.namespace {
            None => Start::new(program, arguments),
            Some(pid) => {
                let pid = pid.to_string();
                let enter = ["-t", &pid, "-n", "--", program];
                Start::new("nsenter", &[&enter, arguments].concat())
            }
        };
        let start = match &self.layout {
            None => start,
            Some(layout) => start.env("ZHIT_LAYOUT", layout),
        };
        let program = Path::new(paths::zhit()).parent().expect("a directory");
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths([program.to_owned()].into_iter().chain(std::env::split_paths(&path)));
        start
            .env("PATH", path.expect("a path without a colon"))
            // Make the Python package importable, as if it were installed.
            .env("PYTHONPATH", paths::repository().join("python"))
            .env("ZHIT_RUNTIME_DIR", self.runtime_base())
            .env("ZHIT_HOST", &self.name)
            // Hide the layout of the user who runs the tests.
            .env("XDG_CONFIG_HOME", self.base.path())
            .env("ROOM", self.room())
            .env("ZHIT_LOG", "info")
    }

    /// Prepares `zhit client` with these arguments.
    pub fn client(&self, arguments: &[&str]) -> Start {
        let all: Vec<_> = ["client"].iter().chain(arguments).copied().collect();
        self.zhit(&all)
    }

    /// Prepares `zhit client` with timeouts so long that they never expire during a test.
    pub fn patient_client(&self, arguments: &[&str]) -> Start {
        let timeouts = ["--wait", NEVER, "--ttl", NEVER, "--patience", NEVER];
        self.client(&[&timeouts, arguments].concat())
    }

    #[track_caller]
    pub fn start_broker(&mut self, options: &[&str]) -> &mut Process {
        let all: Vec<_> = ["broker"].iter().chain(options).copied().collect();
        let mut broker = self.zhit(&all).start();
        broker.wait_for_stderr("serves (pid");
        self.broker.insert(broker)
    }

    /// Starts a worker. Does not wait for its slots, because there may be no broker yet.
    pub fn start_worker(&mut self, arguments: &[&str]) -> &mut Process {
        let all: Vec<_> = ["worker"].iter().chain(arguments).copied().collect();
        let worker = self.zhit(&all).start();
        self.add_worker(worker)
    }

    /// Adds a worker that the test started itself, so that `stop` shuts it down too.
    pub fn add_worker(&mut self, worker: Process) -> &mut Process {
        self.workers.push(worker);
        self.worker()
    }

    #[track_caller]
    pub fn broker(&mut self) -> &mut Process {
        self.broker.as_mut().expect("the test has started no broker")
    }

    /// Returns the worker that was started last.
    #[track_caller]
    pub fn worker(&mut self) -> &mut Process {
        self.workers.last_mut().expect("the test has started no worker")
    }

    #[track_caller]
    pub fn take_broker(&mut self) -> Process {
        self.broker.take().expect("the test has started no broker")
    }

    #[track_caller]
    pub fn take_worker(&mut self) -> Process {
        self.workers.pop().expect("the test has started no worker")
    }

    #[track_caller]
    pub fn take_first_worker(&mut self) -> Process {
        assert!(!self.workers.is_empty(), "the test has started no worker");
        self.workers.remove(0)
    }

    /// Waits until the broker has exactly this many slots, all of them idle. Workers that a new broker merely expects
    /// do not count, because they cannot take a Hit yet.
    #[track_caller]
    pub fn wait_for_slots(&self, slots: u32) {
        self.wait_for(&format!("{slots} idle slots"), |pong| {
            let registered = || pong.workers.iter().filter(|worker| !worker.expected);
            let all: u32 = registered().map(|worker| worker.slots).sum();
            let busy: u32 = registered().map(|worker| worker.busy).sum();
            (all, busy) == (slots, 0)
        });
    }

    /// Sends PINGs to the broker until an answer satisfies `holds`.
    #[track_caller]
    pub fn wait_for(&self, what: &str, holds: impl Fn(&Pong) -> bool) {
        eventually(what, || self.pong_now().filter(&holds));
    }

    /// Sends a PING to the broker. Returns `None` if no answer arrives.
    pub fn pong_now(&self) -> Option<Pong> {
        let context = Context::new().ok()?;
        let mut dealer = Dealer::new(&context).ok()?;
        dealer.connect(&self.runtime_dir().join("broker.sock")).ok()?;
        let mut poll = Poll::new();
        poll.socket(&dealer, Interest::WRITE);
        poll.wait(Some(PONG_WAIT)).ok()?;
        if dealer.send(Message::Ping(Ping { nonce: 1 }).encode()).ok()? == Sent::NoRoute {
            return None;
        }
        let mut poll = Poll::new();
        poll.socket(&dealer, Interest::READ);
        poll.wait(Some(PONG_WAIT)).ok()?;
        match dealer.recv().ok()?? {
            Received::Encoded(frames) => match Message::decode(&frames.header, frames.body).ok()? {
                Message::Pong(pong) => Some(pong),
                _ => None,
            },
            Received::Malformed { .. } => None,
        }
    }

    /// Waits until a handler has written a complete line to this file in `room`. Returns the text without the final
    /// newline.
    #[track_caller]
    pub fn wait_for_file(&self, name: &str) -> String {
        let path = self.room().join(name);
        let whole = |text: String| text.ends_with('\n').then(|| text.trim_end().to_owned());
        eventually(&format!("the file {name}"), || {
            fs::read_to_string(&path).ok().and_then(whole)
        })
    }

    /// Creates a file in `room`. Handlers can wait for it.
    pub fn make_file(&self, name: &str) {
        fs::write(self.room().join(name), "\n").expect("cannot write a file");
    }

    /// Shuts down the workers and brokers with SIGTERM, and checks that they exit with code 0 and leave nothing behind.
    #[track_caller]
    pub fn stop(mut self) {
        while let Some(worker) = self.workers.pop() {
            worker.end_by(Signal::TERM).code(0);
        }
        if let Some(broker) = self.broker.take() {
            broker.end_by(Signal::TERM).code(0);
        }
        self.stop_elected_broker();
        self.assert_nothing_left();
    }

    /// Writes a program into the room, and returns its path.
    pub fn write_program(&self, name: &str, mode: &str, content: impl Into<Vec<u8>>) -> PathBuf {
        let program = self.room().join(name);
        let arguments = ["-m", mode, "/dev/stdin", program.to_str().expect("a path")];
        Start::new("install", &arguments).stdin(content).run().code(0);
        program
    }

    /// Opens the runtime directory as a process of this host does.
    pub fn open_dir(&self) -> RuntimeDir {
        let place = RuntimePath::new(Some(&self.runtime_base()), "default", &self.name).expect("invalid name");
        RuntimeDir::open(&place).expect("cannot open the runtime directory")
    }

    /// Waits until a broker is serving, and returns the contents of its state file.
    #[track_caller]
    pub fn broker_state(&self) -> BrokerState {
        eventually("a broker's state", || {
            let state = BrokerState::read(&self.open_dir()).ok().flatten();
            state.filter(|state| state.serves)
        })
    }

    /// Returns the most recent record of a hung broker.
    pub fn incident(&self) -> Option<String> {
        Incident::last(&self.open_dir())
            .expect("cannot read the state files")
            .map(|incident| incident.to_string())
    }

    /// Returns the pid of the broker that a worker has started.
    pub fn elected_broker(&self) -> Option<u32> {
        self.elected_brokers().first().copied()
    }

    /// Returns the pids of all brokers that workers have started. During an election there can be more than one.
    pub fn elected_brokers(&self) -> Vec<u32> {
        let elected = |(_, command): &(u32, String)| command.contains("broker --elected");
        self.processes()
            .into_iter()
            .filter(elected)
            .map(|(pid, _)| pid)
            .collect()
    }

    pub fn signal_workers(&mut self, signal: Signal) {
        self.workers.iter_mut().for_each(|worker| worker.signal(signal));
    }

    /// Suspends the workers and their brokers while `act` runs, so that they cannot create files in a directory that is
    /// being removed.
    #[track_caller]
    pub fn while_stopped(&self, act: impl FnOnce()) {
        let workers = self.workers.iter().map(Process::pid);
        let pids: Vec<u32> = workers.chain(self.elected_brokers()).collect();
        for pid in &pids {
            stop_process(Pid::from_raw(pid.cast_signed()).expect("a pid"));
        }
        act();
        pids.iter().rev().for_each(|pid| signal(*pid, Signal::CONT));
    }

    /// Waits until the broker that a worker started exits on its own.
    #[track_caller]
    pub fn wait_for_elected_broker_to_exit(&self) {
        eventually("the end of the elected broker", || {
            self.elected_broker().is_none().then_some(())
        });
    }

    #[track_caller]
    fn stop_elected_broker(&self) {
        let pid = self
            .elected_broker()
            .and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        // The process may already have exited.
        let _ = pid.map(|pid| kill_process(pid, Signal::TERM));
        self.wait_for_elected_broker_to_exit();
    }

    /// Asserts that none of this host's processes, sockets or scratch directories remain. It polls, because a killed
    /// process takes a moment to exit, and the reader of a report's stacks may outlive its worker.
    #[track_caller]
    pub fn assert_nothing_left(&self) {
        const READER_LIFE_MAX: Duration = Duration::from_secs(120);
        let (began, mut last) = (clock::now(), None);
        let time_of_readers = || {
            let has_reader = self
                .processes()
                .iter()
                .any(|(_, words)| words.contains(READER_ARGUMENT));
            has_reader.then(|| clock::now().since(began).min(READER_LIFE_MAX))
        };
        while_changing("a host without processes and sockets", time_of_readers, || {
            let mut paths = files(&self.runtime_base());
            paths.retain(|path| must_be_removed(path));
            let left = (self.processes(), paths);
            if left.0.is_empty() && left.1.is_empty() {
                return Some(());
            }
            if last.as_ref() != Some(&left) {
                eprintln!("left: {left:?}");
                last = Some(left);
            }
            None
        });
    }

    /// Waits until only the broker and the workers are left running.
    #[track_caller]
    pub fn wait_for_handlers_to_end(&self) {
        self.wait_for_handlers_to_end_except(0);
    }

    /// Like [`wait_for_handlers_to_end`](Self::wait_for_handlers_to_end), but this client may still run.
    #[track_caller]
    pub fn wait_for_handlers_to_end_except(&self, client: u32) {
        eventually("the end of all handlers", || {
            let served = self.workers.iter().chain(&self.broker).map(Process::pid);
            let served: Vec<_> = served.chain([client]).collect();
            self.processes()
                .iter()
                .all(|(pid, _)| served.contains(pid))
                .then_some(())
        });
    }

    /// Returns the highest memory use of the broker and the workers so far, in KiB.
    pub fn peak_kib(&self) -> u64 {
        let servers = self.workers.iter().chain(&self.broker);
        servers.map(Process::peak_kib).max().unwrap_or(0)
    }

    /// Returns the command lines of all processes of this host.
    pub fn commands(&self) -> Vec<String> {
        self.processes().into_iter().map(|(_, command)| command).collect()
    }

    /// Returns the pid and command line of every process on this host, including handlers and any processes that they
    /// left behind. They are recognised by the host's runtime directory in their environment.
    pub fn processes(&self) -> Vec<(u32, String)> {
        let pids = harness::processes_with("ZHIT_RUNTIME_DIR", &self.runtime_base());
        let command = |pid: u32| {
            let words = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            (pid, String::from_utf8_lossy(&words).replace('\0', " "))
        };
        let numbers = pids.into_iter().map(|pid| pid.as_raw_pid().cast_unsigned());
        numbers.map(command).collect()
    }
}

impl Host {
    /// Describes this host for a failed test: the log of its broker, and the output of `zhit ping`.
    pub fn describe(&self) -> String {
        let log = fs::read_to_string(self.runtime_dir().join("broker.log")).unwrap_or_default();
        let shown = match self.zhit(&["ping"]).output() {
            Ok(shown) => [shown.stdout, shown.stderr]
                .map(|text| String::from_utf8_lossy(&text).into_owned())
                .concat(),
            Err(error) => error.to_string(),
        };
        format!(
            "--- broker.log of {name}:\n{log}--- zhit ping on {name}:\n{shown}",
            name = self.name
        )
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprint!("{}", self.describe());
            // The harness saves these files as evidence, and then removes them.
            self.base.disable_cleanup(true);
        }
        self.workers.clear();
        self.broker = None;
        // Handlers exit soon after their worker, but processes that left a handler's process group do not, so kill them
        // here.
        for (pid, _) in self.processes() {
            let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
            let _ = pid.map(|pid| kill_process(pid, Signal::KILL));
        }
    }
}

/// Returns all files and directories below `dir`.
fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().filter_map(Result::ok);
    let below = |entry: fs::DirEntry| {
        let path = entry.path();
        let inside = if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            files(&path)
        } else {
            Vec::new()
        };
        [path].into_iter().chain(inside)
    };
    entries.flat_map(below).collect()
}

/// Whether a clean shutdown removes this file, which is true of sockets and scratch directories. The lock and the state
/// files remain, because a new broker needs the workers' files for two ttls (rule O4). A killed worker's directory
/// stays as long as its state file, but must be empty.
fn must_be_removed(path: &Path) -> bool {
    let kind = fs::symlink_metadata(path).map(|found| found.file_type());
    let parent = path.parent().and_then(Path::file_name).unwrap_or_default();
    let state_file = || Some(path.parent()?.with_file_name("members").join(path.file_name()?));
    let is_kept = || state_file().is_some_and(|file| file.exists()) && path.is_dir() && files(path).is_empty();
    kind.is_ok_and(|kind| kind.is_socket()) || (parent == "scratch" && !is_kept())
}
