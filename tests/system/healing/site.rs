//! A supervised host with a worker of each kind, whose processes the test can kill.

use std::fmt::Debug;
use std::fs;
use std::time::Duration;

use rustix::process::Signal;
use support::cluster::addresses;
use support::host::{HOST, Host, Process, Start, eventually, try_signal, while_changing};
use support::site::{Client, server, text};
use zhit::os::clock;
use zhit_core::protocol::Moment;

use super::state::{self, Files, Health};

/// The time that `docs/guarantees.md` promises.
const HEALS_WITHIN: Duration = Duration::from_secs(60);

/// A handler that leaves files in both of its directories, and has a child for as many seconds as the request says.
const JOB: &str = "read -r seconds; echo >$ZHIT_DIR/upload; ${ZHIT_SANDBOX:+touch upload}; sleep $seconds; echo done";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Surroundings {
    PlainHost,
    Container,
    /// The broker runs in one container, and the workers in another.
    TwoContainers,
    /// Each kill is followed by a reboot, which the runtime directory survives.
    Reboot,
    /// After each kill, a container with another name replaces this one.
    NewHostName,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Victim {
    Callers,
    Handlers,
    Listener,
    Workers,
    /// The host, or the container with the workers.
    Everything,
    Broker,
}

pub(super) struct Site {
    surroundings: Surroundings,
    /// The supervisor of the workers; `None` only while it is being replaced.
    supervisor: Option<Process>,
    _broker_container: Option<Process>,
    starts: u32,
    metrics: String,
    last_kill_at: Moment,
    fresh: Option<(Health, Files)>,
    host: Host,
}

impl Site {
    pub(super) fn start(surroundings: Surroundings) -> Self {
        let mut site = Self {
            surroundings,
            supervisor: None,
            _broker_container: None,
            starts: 0,
            metrics: addresses(&["metrics"]).remove(0),
            last_kill_at: clock::now(),
            fresh: None,
            host: Host::new(),
        };
        fs::create_dir(site.host.room().join("tmp")).expect("a directory");
        if surroundings == Surroundings::TwoContainers {
            let mut container = site.supervise("broker");
            container.wait_for_stderr("serves (pid");
            site = Self {
                _broker_container: Some(container),
                ..site
            };
        }
        site.boot();
        site.use_each_pool();
        let health = eventually("a fresh start", || site.health().filter(Health::is_complete));
        site.fresh = Some((health, site.files()));
        site
    }

    fn name(&self) -> String {
        match self.surroundings {
            Surroundings::NewHostName => format!("{HOST}{}", self.starts),
            _ => HOST.to_owned(),
        }
    }

    fn boot(&mut self) {
        self.starts += 1;
        self.supervisor = Some(self.supervise("jobs boxed app metrics"));
    }

    fn supervise(&self, services: &str) -> Process {
        let supervise = format!("exec \"$SUPERVISE\" {services}");
        let start = if self.surroundings == Surroundings::PlainHost {
            self.host.run_program("sh", &["-c", &supervise])
        } else {
            let mut script = format!("hostname {} && unset ZHIT_HOST && ", self.name());
            if self.surroundings == Surroundings::Reboot {
                fs::write(self.host.room().join("boot"), format!("{:x}\n", self.starts)).expect("a file");
                script += "mount --bind $ROOM/boot /proc/sys/kernel/random/boot_id && ";
            }
            container(&self.host, &[], &(script + &supervise))
        };
        let program = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/system/healing/supervise");
        let start = start.env("SUPERVISE", program).env("JOB", JOB).env("SERVER", server());
        let start = start.env("METRICS", &self.metrics);
        start.env("TMPDIR", self.host.room().join("tmp")).start()
    }

    fn zhit(&self, arguments: &[&str]) -> Start {
        self.host.zhit(arguments).env("ZHIT_HOST", self.name())
    }

    /// Sends a request to each pool. A slot creates its sockets for its first Hit.
    fn use_each_pool(&self) {
        for pool in ["jobs", "boxed"] {
            let client = self.zhit(&["client", "--pool", pool, "--wait", "1m", "0"]);
            client.run().code(0).wrote("done\n");
        }
        self.zhit(&["client", "--pool", "app", "--wait", "1m", "t"])
            .run()
            .code(0);
        assert_ne!(text(Client::connect(&self.host.room().join("app.sock")).ask(b"t")), "");
    }

    /// Starts two requests that never end, and waits until their handlers have written their files.
    pub(super) fn start_callers(&self) -> Vec<Process> {
        let start = |pool| {
            self.zhit(&["client", "--pool", pool, "--wait", "1m", "--ttl", "5s", "1000"])
                .start()
        };
        let callers = ["jobs", "boxed"].map(start).into();
        eventually("both handlers", || {
            (self.pids_of("sleep 1000").len() == 2).then_some(())
        });
        callers
    }

    fn pids_of(&self, command: &str) -> Vec<u32> {
        let processes = self.host.processes().into_iter();
        let matching = processes.filter(|(_, line)| state::without_directory(line).starts_with(command));
        matching.map(|(pid, _)| pid).collect()
    }

    fn kill_all(&self, command: &str) {
        for pid in self.pids_of(command) {
            try_signal(pid, Signal::KILL);
        }
    }

    /// Kills these processes, and waits for the callers. Those that have lost their Hit must learn that.
    pub(super) fn kill(&mut self, victim: Victim, mut callers: Vec<Process>) {
        eprintln!("killing: {victim:?}");
        match victim {
            Victim::Callers => callers.iter_mut().for_each(|caller| caller.signal(Signal::KILL)),
            Victim::Handlers => {
                self.kill_all("sh -c read");
                self.kill_all(&state::without_directory(server()));
            }
            Victim::Listener => self.kill_all("zhit serve"),
            Victim::Workers => self.kill_all("zhit worker"),
            Victim::Broker => self.kill_all("zhit broker"),
            Victim::Everything => {}
        }
        let restarts = victim == Victim::Everything
            || matches!(self.surroundings, Surroundings::Reboot | Surroundings::NewHostName);
        if restarts {
            self.restart(&callers);
        }
        self.last_kill_at = clock::now();
        for caller in callers {
            let keeps_hit = !restarts && matches!(victim, Victim::Listener | Victim::Broker);
            if keeps_hit {
                caller.end_by(Signal::TERM).died_by(Signal::TERM);
            } else {
                assert_ne!(caller.wait().code, 0);
            }
        }
    }

    fn restart(&mut self, callers: &[Process]) {
        let mut supervisor = self.supervisor.take().expect("a supervisor");
        supervisor.signal(Signal::KILL);
        if self.surroundings == Surroundings::PlainHost {
            eventually("the end of the host's processes", || {
                let mut all = self.host.processes();
                all.retain(|(pid, _)| callers.iter().all(|caller| caller.pid() != *pid));
                for (pid, _) in &all {
                    try_signal(*pid, Signal::KILL);
                }
                all.is_empty().then_some(())
            });
        }
        eprintln!("{}", supervisor.wait().stderr);
        self.boot();
    }

    /// Lets the host run for this long after the last kill, to choose the moment of the next one.
    pub(super) fn run_for(&self, span: Duration) {
        eventually("the next kill's moment", || {
            (clock::now() >= self.last_kill_at + span).then_some(())
        });
    }

    fn health(&self) -> Option<Health> {
        Health::of(
            &self.host,
            self.zhit(&["ping", "--format", "json", "--wait", "2s"]),
            &self.metrics,
        )
    }

    fn files(&self) -> Files {
        Files::of(&self.host, &self.name())
    }

    /// The host must heal without requests, because a load balancer sends none to an unhealthy host.
    pub(super) fn assert_healed(&self) {
        let (fresh, _) = self.fresh.as_ref().expect("a fresh start");
        self.assert_returns_to(&Some(fresh.clone()), || self.health());
        self.use_each_pool();
    }

    pub(super) fn assert_no_leftovers(&self) {
        let (_, fresh) = self.fresh.as_ref().expect("a fresh start");
        self.assert_returns_to(fresh, || self.files());
        self.assert_healed();
    }

    #[track_caller]
    fn assert_returns_to<T: PartialEq + Debug>(&self, fresh: &T, look: impl Fn() -> T) {
        let passed = || clock::now().since(self.last_kill_at);
        let has_returned = || {
            let (is_late, now) = (passed() > HEALS_WITHIN, look());
            if is_late {
                assert_eq!(now, *fresh, "the host differs from a fresh start");
            }
            (now == *fresh).then_some(())
        };
        while_changing("the state of a fresh start", || passed().as_secs(), has_returned);
    }
}

/// Prepares a script to run as process 1 of a container, with these further options of unshare(1).
pub(super) fn container(host: &Host, options: &[&str], script: &str) -> Start {
    let namespaces = "--user --map-root-user --uts --pid --fork --kill-child --mount-proc".split(' ');
    let words: Vec<_> = namespaces
        .chain(options.iter().copied())
        .chain(["sh", "-c", script])
        .collect();
    host.run_program("unshare", &words)
}
