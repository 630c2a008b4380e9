//! Starts and stops the storm's workers and listeners.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use support::cluster::{self, Cluster};
use support::host::{Host, Process};
use support::site::compile;

use super::plan::Language;
use super::wire::Addresses;
use crate::sockets::tls::Tls;

pub(super) const SLOTS: u32 = 26;

/// A server, and the command that starts it.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) language: Language,
    command: Vec<String>,
}

impl Server {
    /// Returns the C server, and the Python server if this machine can run it.
    pub(super) fn all() -> Vec<Self> {
        let c = Self {
            language: Language::C,
            command: vec![compile("cc", "tests/integration/sockets/storm/server.c", &[])],
        };
        let python = Self::python();
        if python.is_none() {
            eprintln!("the server in Python is skipped: cannot run python3 of version 3.9 or later");
        }
        [c].into_iter().chain(python).collect()
    }

    /// Returns the flags that this server needs in a sandbox.
    fn allowed(&self, room: &Path) -> Vec<String> {
        let mut flags = vec![
            format!("--allow-write={}", room.display()),
            "--allow-env=PYTHONPATH".to_owned(),
        ];
        if self.language == Language::Python {
            let program = Path::new(&self.command[0]);
            let programs = [program.to_owned(), program.canonicalize().expect("a Python")];
            let installed = programs.iter().filter_map(|program| program.ancestors().nth(2));
            let read = installed.chain([Path::new(env!("CARGO_MANIFEST_DIR"))]);
            flags.extend(read.map(|dir| format!("--allow-read={}", dir.display())));
        }
        flags
    }

    fn python() -> Option<Self> {
        // Find the real interpreter, because servers start often and `python3` may be a slow wrapper that selects a
        // version.
        let script = "import sys, zlib; assert sys.version_info >= (3, 9); print(sys.executable, end='')";
        let found = Command::new("python3").args(["-c", script]).output().ok()?;
        let program = String::from_utf8(found.stdout)
            .ok()
            .filter(|_| found.status.success())?;
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/integration/sockets/storm/server.py");
        Some(Self {
            language: Language::Python,
            command: vec![program, "-BS".to_owned(), source.to_owned()],
        })
    }
}

/// A process, with the arguments to restart it.
pub(super) struct Member {
    pub(super) process: Process,
    /// The index of the host that it runs on.
    host: usize,
    arguments: Vec<String>,
}

impl Member {
    fn start(hosts: &[Host], host: usize, arguments: Vec<String>) -> Self {
        let words: Vec<_> = arguments.iter().map(String::as_str).collect();
        let mut process = hosts[host].zhit(&words).start();
        if words[0] == "client" {
            process.wait_for_stderr("is a Hit");
        }
        Self {
            process,
            host,
            arguments,
        }
    }

    pub(super) fn kill_and_start_again(self, hosts: &[Host]) -> Self {
        self.process.end_by(Signal::KILL);
        Self::start(hosts, self.host, self.arguments)
    }
}

pub(super) struct Processes {
    pub(super) listeners: Vec<Member>,
    pub(super) workers: Vec<Member>,
    pub(super) hosts: Vec<Host>,
    /// The number of slots per host.
    slots: u32,
    /// Keeps the shared layout file alive if there are several hosts.
    cluster: Option<Cluster>,
}

impl Processes {
    /// Starts one host, with a worker for each server and a listener for each address. `flags` are passed to the
    /// workers, and `cheat` to the servers.
    pub(super) fn start(servers: &[Server], slots: u32, flags: &[&str], cheat: &str) -> (Self, Addresses) {
        Self::start_hosts(vec![Host::new()], servers, slots, flags, cheat)
    }

    /// Like `start`, but on a cluster. Every host runs all the workers, and the listeners are spread across the hosts.
    pub(super) fn start_on(mut cluster: Cluster, servers: &[Server], slots: u32, flags: &[&str]) -> (Self, Addresses) {
        let hosts = std::mem::take(&mut cluster.hosts);
        let (mut all, addresses) = Self::start_hosts(hosts, servers, slots, flags, "honest");
        cluster::wait_until_connected(&all.hosts);
        all.cluster = Some(cluster);
        (all, addresses)
    }

    fn start_hosts(
        mut hosts: Vec<Host>,
        servers: &[Server],
        slots: u32,
        flags: &[&str],
        cheat: &str,
    ) -> (Self, Addresses) {
        // `ZHIT_STORM_PROGRAM=OLD:NEW` makes a mixed cluster, whose hosts alternate between the two binaries.
        if let Ok(programs) = std::env::var("ZHIT_STORM_PROGRAM") {
            for (host, program) in hosts.iter_mut().zip(programs.split(':').cycle()) {
                host.install(program);
            }
        }
        let (room, number) = (hosts[0].room(), slots.to_string());
        let worker = |(host, server): (usize, &Server)| {
            let own = ["worker", "--pool", server.language.pool(), "--slots", &number];
            let mut words = owned(&[&own, flags].concat());
            if flags.contains(&"--sandbox") {
                words.extend(server.allowed(&room));
            }
            words.extend(owned(&["--server", "--"]));
            words.extend(
                server
                    .command
                    .iter()
                    .cloned()
                    .chain([room.display().to_string(), cheat.to_owned()]),
            );
            Member::start(&hosts, host, words)
        };
        let places = (0..hosts.len()).flat_map(|host| servers.iter().map(move |server| (host, server)));
        let workers = places.map(worker).collect();
        let mut ports = cluster::addresses(&["tcp", "tls"]);
        let addresses = Addresses {
            sockets: ["socket0", "socket1"].map(|name| room.join(name)),
            tcp: ports.remove(0),
            encrypted: ports.remove(0),
            tls: Tls::new(&room).expect("cannot make the certificates"),
        };
        let listener = |number: usize, address: &str, flags: &[String]| {
            Member::start(
                &hosts,
                number % hosts.len(),
                [&owned(&["listen", address]), flags].concat(),
            )
        };
        let listeners = vec![
            listener(0, &addresses.sockets[0].display().to_string(), &[]),
            listener(1, &addresses.sockets[1].display().to_string(), &[]),
            listener(2, &addresses.tcp, &owned(&["--insecure"])),
            listener(3, &addresses.encrypted, &addresses.tls.listener_flags),
        ];
        let all = Self {
            listeners,
            workers,
            hosts,
            slots: slots * servers.len() as u32,
            cluster: None,
        };
        all.wait_for_idle_slots();
        (all, addresses)
    }

    pub(super) fn wait_for_idle_slots(&self) {
        self.hosts.iter().for_each(|host| host.wait_for_slots(self.slots));
    }

    /// The working directory that the servers of all hosts share.
    pub(super) fn room(&self) -> PathBuf {
        self.hosts[0].room()
    }

    /// Reads the file `notes`, in which the servers log every request that they run.
    pub(super) fn notes(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.room().join("notes")).unwrap_or_default()).into_owned()
    }

    /// Checks that all slots become free and all processes exit cleanly. Returns the complete notes.
    pub(super) fn stop(mut self) -> String {
        self.wait_for_idle_slots();
        for member in self.listeners.drain(..).chain(self.workers.drain(..)) {
            member.process.end_by(Signal::TERM).code(0);
        }
        let notes = self.notes();
        self.hosts.into_iter().for_each(Host::stop);
        notes
    }
}

fn owned(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}
