//! One of two hosts runs out of a resource while both are serving requests. Tests every combination of resource and
//! handler kind.
//!
//! Alpha's processes run as an ordinary user, so that limits apply to them, in a mount namespace with small file
//! systems.

use std::fs;
use std::os::unix::fs::chown;

use harness::Test;
use rustix::process::{Resource, Signal, getrlimit};
use serde_json::Value;
use support::cluster::Cluster;
use support::host::{Host, Process, Start, eventually, signal, try_signal};
use support::site::{compile, server};
use zhit::os::clock;

use crate::{name_of, named, test};

/// The uid of alpha's processes. It needs no account.
const USER: u32 = 12345;

/// The timeout for waits that must succeed. It is long because a new broker can delay a client's move to another host
/// by up to the silence limit (rule O6).
const LONG: &str = "1m";

/// The number of requests from each host during a shortage.
const ROUNDS: usize = 3;

const NEEDS: [&str; 5] = ["root", "nsenter", "setpriv", "prlimit", "cc"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Shortage {
    /// A tmpfs that has run out of inodes refuses new directories, just like a full ext4.
    Disk,
    ReadOnly,
    Quota,
    Descriptors,
    Processes,
    Memory,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Program,
    /// For this kind, disk shortages affect the sandbox's directory instead of the runtime directory.
    Sandboxed,
    Coprocess,
    Server,
}

const SHORTAGES: [(Shortage, &str); 6] = [
    (Shortage::Disk, "no space left on device"),
    (Shortage::ReadOnly, "read-only file system"),
    (Shortage::Quota, "quota exceeded"),
    (Shortage::Descriptors, "too many open files"),
    (Shortage::Processes, "too many processes"),
    (Shortage::Memory, "not enough memory"),
];

pub(crate) fn trials() -> Vec<Test> {
    let mut trials = vec![test(&NEEDS, a_host_with_a_full_disk_can_be_drained)];
    for (shortage, cause) in SHORTAGES {
        for kind in [Kind::Program, Kind::Sandboxed, Kind::Coprocess, Kind::Server] {
            let name = format!("shortages::{}", name_of(&format!("{shortage:?} {kind:?}")));
            let mut needs = NEEDS.to_vec();
            if kind == Kind::Sandboxed {
                needs.push("landlock");
            }
            trials.push(named(name, &needs, move || {
                steps_back_and_recovers(shortage, kind, cause);
            }));
        }
    }
    trials
}

struct StarvedCluster {
    cluster: Cluster,
    kind: Kind,
    /// A process in alpha's mount namespace.
    holder: Process,
    worker: u32,
}

impl StarvedCluster {
    fn start(kind: Kind) -> Self {
        let own = fs::read_link("/proc/self/ns/mnt").expect("a namespace");
        let holder = Start::new("unshare", &["-m", "sh", "-c", "echo ready >&2; exec sleep 600"]);
        let mut holder = holder.start();
        holder.wait_for_stderr("ready");
        assert_ne!(
            fs::read_link(format!("/proc/{}/ns/mnt", holder.pid())).expect("a namespace"),
            own
        );
        let mut site = Self {
            cluster: Cluster::new(&["alpha", "beta"]),
            kind,
            holder,
            worker: 0,
        };
        site.confine_alpha();
        let handler: &[&str] = match kind {
            Kind::Program => &["--", "cat"],
            Kind::Sandboxed => &["--sandbox", "--", "cat"],
            Kind::Coprocess => &["--framing", "lines", "--", "cat"],
            Kind::Server => &["--server", "--", server()],
        };
        let arguments = [&["worker", "--slots", "2"], handler].concat();
        let library = compile("cc", "tests/support/shortages.c", &["-shared", "-fPIC", "-ldl"]);
        for host in site.cluster.hosts.iter_mut().rev() {
            host.start_broker(&[]);
            let worker = host.zhit(&arguments).env("LD_PRELOAD", &library);
            let worker = worker.env("TMPDIR", host.room().join("tmp"));
            fs::create_dir_all(host.room().join("tmp")).expect("a directory");
            site.worker = host.add_worker(worker.start()).pid();
        }
        for host in &site.cluster.hosts {
            host.zhit(&["ping", "--wait-ready", LONG, "--workers", "2"])
                .run()
                .code(0);
        }
        site
    }

    fn confine_alpha(&mut self) {
        let room = self.alpha().room();
        chown(room.parent().expect("a directory"), Some(USER), Some(USER)).expect("a new owner");
        self.inside(&format!(
            "for dir in $ZHIT_RUNTIME_DIR $ROOM/tmp; do
                mkdir -p $dir && mount -t tmpfs -o size=16m,nr_inodes=100,mode=700,uid={USER},gid={USER} none $dir
            done"
        ));
        let script = format!(
            "#!/bin/sh\nexec nsenter -t {} -m setpriv --reuid={USER} --regid={USER} --clear-groups '{}' \"$@\"\n",
            self.holder.pid(),
            env!("CARGO_BIN_EXE_zhit")
        );
        let program = self.alpha().write_program("zhit", "755", script);
        self.cluster.hosts[0].install(program.to_str().expect("a path"));
    }

    fn alpha(&self) -> &Host {
        &self.cluster.hosts[0]
    }

    fn beta(&self) -> &Host {
        &self.cluster.hosts[1]
    }

    /// A script that runs as root in alpha's mount namespace.
    fn shell(&self, script: &str) -> Start {
        let holder = self.holder.pid().to_string();
        let arguments = ["-t", &holder, "-m", "sh", "-ec", script];
        self.alpha().run_program("nsenter", &arguments)
    }

    fn inside(&self, script: &str) {
        self.shell(script).run().code(0);
    }

    /// The scripts that begin and end a shortage.
    fn scripts(&self, shortage: Shortage) -> [String; 2] {
        let dir = if self.kind == Kind::Sandboxed {
            "$ROOM/tmp"
        } else {
            "$ZHIT_RUNTIME_DIR/default/alpha/scratch"
        };
        let limit = |name: &str, resource: Resource, low: u32| {
            let prlimit = format!(
                "setpriv --reuid={USER} --regid={USER} --clear-groups prlimit --pid {}",
                self.worker
            );
            let ample = getrlimit(resource).maximum;
            let ample = ample.map_or_else(|| "unlimited".to_owned(), |limit| limit.to_string());
            [
                format!("{prlimit} --{name}={low}:"),
                format!("{prlimit} --{name}={ample}:"),
            ]
        };
        let simulated = |name: &str| [format!("touch $ROOM/{name}"), format!("rm $ROOM/{name}")];
        match shortage {
            Shortage::Disk => {
                let mount = format!("mount=$(findmnt -n -o TARGET -T {dir})");
                let fill = format!("{mount}; n=0; while true 2>/dev/null >$mount/filler$n; do n=$((n + 1)); done");
                [fill, format!("{mount}; rm $mount/filler*")]
            }
            Shortage::ReadOnly => [format!("mount --bind -o ro {dir} {dir}"), format!("umount -l {dir}")],
            Shortage::Quota => simulated("no-quota"),
            Shortage::Memory => simulated("no-memory"),
            // poll(2) fails if it is given more descriptors than the limit, so the limit must not be too low.
            Shortage::Descriptors => limit("nofile", Resource::Nofile, 16),
            Shortage::Processes => limit("nproc", Resource::Nproc, 1),
        }
    }

    /// Sends a request from each host at the same time, and returns the errors.
    fn round(&self) -> Vec<String> {
        let clients = [self.alpha(), self.beta()].map(|host| host.client(&["--wait", LONG, "1"]).start());
        let ended = clients.into_iter().map(Process::wait);
        ended
            .filter(|client| client.code != 0)
            .map(|client| client.stderr)
            .collect()
    }

    /// Alpha's worker, as `zhit ping` on beta describes it.
    fn worker(&self) -> Value {
        let text = self.beta().zhit(&["ping", "alpha", "--format", "json"]).run().text();
        let probe: Value = serde_json::from_str(text.lines().next().expect("a line")).expect("JSON");
        probe["workers"][0].clone()
    }

    fn wait_until_idle(&self) {
        eventually("an idle worker", || (self.worker()["idle"] == 2).then_some(()));
    }

    /// The kernel releases a removed sandbox's inode some 50 ms late, which would give a full disk room again.
    fn wait_until_sandboxes_are_released(&self) {
        let script = "[ $(df --output=iused $ROOM/tmp | tail -n 1) = $(find $ROOM/tmp | wc -l) ]";
        eventually("the release of removed inodes", || {
            (self.shell(script).run().code == 0).then_some(())
        });
    }
}

fn steps_back_and_recovers(shortage: Shortage, kind: Kind, cause: &str) {
    let site = StarvedCluster::start(kind);
    assert_eq!(site.round(), [""; 0]);
    site.wait_until_idle();
    if (shortage, kind) == (Shortage::Disk, Kind::Sandboxed) {
        site.wait_until_sandboxes_are_released();
    }
    let server = site.worker()["processes"][0]["pid"].as_u64();
    let [begin, end] = site.scripts(shortage);
    site.inside(&begin);
    // A running server needs no resource except descriptors, so kill it to make the worker start a new one.
    if kind == Kind::Server && shortage != Shortage::Descriptors {
        signal(server.expect("a server") as u32, Signal::KILL);
        if shortage == Shortage::Disk {
            // Removing the dead server's socket freed an inode, so fill the disk again.
            eventually("a server that cannot start", || {
                site.inside(&begin);
                let worker = site.worker();
                if let Some(pid) = worker["processes"][0]["pid"].as_u64() {
                    try_signal(pid as u32, Signal::KILL);
                }
                worker["trouble"].as_str()?.contains("No space").then_some(())
            });
        }
    }

    let errors: Vec<String> = (0..ROUNDS).flat_map(|_| site.round()).collect();
    assert_eq!(errors.len(), usize::from(kind != Kind::Server), "{errors:#?}");
    assert!(
        errors.iter().all(|error| error.to_lowercase().contains(cause)),
        "{errors:#?}"
    );
    let trouble = eventually("the cause in zhit ping", || {
        let worker = site.worker();
        let trouble = worker["trouble"].as_str()?;
        (worker["server"] == "failed" && trouble.to_lowercase().contains(cause)).then(|| trouble.to_owned())
    });
    site.alpha().zhit(&["ping"]).run().code(3);

    // Alpha must recover on its own, without receiving any request.
    site.inside(&end);
    let ended_at = clock::now();
    site.alpha()
        .zhit(&["ping", "alpha", "--wait-ready", LONG])
        .run()
        .code(0);
    eventually("a recovery", || {
        let worker = site.worker();
        (worker["server"] == "working" && worker["trouble"].is_null()).then_some(())
    });
    let recovery = clock::now().since(ended_at);
    site.beta()
        .client(&["--on", "alpha", "--wait", LONG, "1"])
        .run()
        .code(0);
    let (failed, sent) = (errors.len(), 2 * ROUNDS);
    println!(
        "{shortage:?}, {kind:?}: {failed} of {sent} requests failed; recovered after {recovery:.1?}; ping: {trouble}"
    );
    site.cluster.stop();
}

fn a_host_with_a_full_disk_can_be_drained() {
    let site = StarvedCluster::start(Kind::Program);
    let [fill, free] = site.scripts(Shortage::Disk);
    site.inside(&fill);
    assert_eq!(site.round().len(), 1);
    let drained = site.alpha().zhit(&["drain"]).run().code(3);
    drained
        .says("a broker restart would undo it")
        .says("No space left on device");
    site.inside(&free);
    site.inside("until [ -s $ZHIT_RUNTIME_DIR/default/alpha/drained ]; do sleep 0.01; done");
    site.alpha().zhit(&["drain"]).run().code(0).quiet();
    site.cluster.stop();
}
