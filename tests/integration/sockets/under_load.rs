//! Under load, individual callers hang, cancel or go idle, and servers are replaced. The other callers must not notice.

use std::assert_matches;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

use rustix::process::Signal;
use support::host::{AMPLE, Host, eventually};
use support::site::{Client, Reply, SocketHost, listen, server, text};
use zhit::os::Stat;

const CLIENTS: u32 = 8;

/// Connects one caller after another until the sender of `goes_on` is dropped, and records which servers answered.
fn connect_callers(path: &Path, servers: &Mutex<BTreeSet<String>>, goes_on: &Receiver<()>) {
    while goes_on.try_recv() == Err(TryRecvError::Empty) {
        let mut caller = Client::connect(path);
        let first = text(caller.ask(b"t"));
        let server = text(caller.ask(b"i"));
        assert_eq!(text(caller.ask(b"t")), first.replace("request 1", "request 3"));
        servers.lock().expect("a lock").insert(server);
    }
}

/// Keeps callers connecting while `act` runs. `act` receives a function that returns how many servers have answered so
/// far.
fn under_load(path: &Path, act: impl FnOnce(&dyn Fn() -> usize)) {
    let servers = &Mutex::default();
    std::thread::scope(|scope| {
        let start = |_| {
            let (sender, receiver) = channel();
            scope.spawn(move || connect_callers(path, servers, &receiver));
            sender
        };
        let _clients: Vec<_> = (0..CLIENTS).map(start).collect();
        act(&|| servers.lock().expect("a lock").len());
    });
}

#[test(wide("slow repetitions"))]
fn each_sighup_replaces_the_server_and_disturbs_no_caller() {
    let mut site = SocketHost::new(CLIENTS, &[], &[]);
    under_load(&site.path(), |servers| {
        eventually("the first server", || (servers() == 1).then_some(()));
        for expected in 2..=4 {
            let old = text(site.connect().ask(b"i")).parse().expect("a pid");
            site.host.worker().signal(Signal::HUP);
            eventually("one more server", || (servers() == expected).then_some(()));
            eventually("the end of the old server", || Stat::of(old).is_none().then_some(()));
        }
    });
    site.host.wait_for_slots(CLIENTS);
    site.stop();
}

/// Writes a layout whose server has `VERSION` in its environment and is replaced after 200 Hits. Returns the layout's
/// path.
fn write_layout(host: &Host, version: u32) -> String {
    let handler = format!("{{server: [env, VERSION={version}, '{}'], max_hits: 200}}", server());
    let layout = format!("cluster: default\npools:\n  default: {{handler: {handler}}}\n");
    let path = host.room().join("layout.yaml");
    fs::write(&path, layout).expect("a layout");
    path.to_str().expect("a path").to_owned()
}

/// Returns the `VERSION` of the server that gets the next caller.
fn version(site: &SocketHost) -> u32 {
    // Stay connected, so that the server cannot exit while its environment is being read.
    let mut caller = site.connect();
    let variables = fs::read(format!("/proc/{}/environ", text(caller.ask(b"i")))).expect("a server");
    let variables = String::from_utf8_lossy(&variables);
    let mut variables = variables.split('\0');
    let version = variables.find_map(|one| one.strip_prefix("VERSION=")?.parse().ok());
    version.expect("a version")
}

#[test(wide("real time"))]
fn trouble_with_one_caller_disturbs_no_other() {
    let mut host = Host::new();
    let (layout, slots) = (write_layout(&host, 1), (CLIENTS + 2).to_string());
    host.start_worker(&["--layout", &layout, "--slots", &slots, "--grace", "1s"]);
    host.wait_for_slots(CLIENTS + 2);
    let mut site = SocketHost::of(host, &[]);
    write_layout(&site.host, 2);
    let strict = listen(&site.host, "strict", &["--idle", AMPLE]);
    under_load(&site.path(), |servers| {
        let wait_for_servers = |why: &str| {
            let before = servers();
            eventually(why, || (servers() > before + 1).then_some(()));
        };
        wait_for_servers("new servers after --max-hits");

        let mut cancels = site.connect();
        cancels.send(b"p");
        cancels.progress();
        cancels.cancel(1);
        assert_eq!(cancels.reply(), Reply::Failed(1, "cancelled".to_owned()));
        assert!(text(cancels.ask(b"t")).ends_with("request 2"));
        drop(cancels);

        for request in [b"c", b"h"] {
            let mut late = site.connect();
            late.choose("timeout=200ms");
            assert_matches!(late.ask(request), Reply::Failed(124, _));
        }
        site.host.worker().wait_for_stderr("has not ended a Hit");

        let mut idle = Client::connect(&site.host.room().join("strict"));
        idle.send(b"t");
        text(idle.reply());
        let over = idle.over();
        assert_eq!((over.code, over.answered, over.maybe), (124, 1, 1), "{over:?}");

        assert_eq!(version(&site), 1, "only SIGHUP applies the new layout");
        site.host.worker().signal(Signal::HUP);
        eventually("the new version", || (version(&site) == 2).then_some(()));
        wait_for_servers("new servers after --max-hits, also after a reload");
        assert_eq!(version(&site), 2);
    });
    site.host.wait_for_slots(CLIENTS + 2);
    strict.end_by(Signal::TERM).code(0);
    site.stop();
}
