//! While many pages run, single ones hang, are cancelled or stay idle, and servers are replaced. The others notice nothing.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

use rustix::process::Signal;

use crate::support::host::{AMPLE, eventually};
use crate::support::site::{Client, Reply, Site, listen, text};

const CLIENTS: u32 = 8;

/// Makes pages until the sender has gone, and notes their servers.
fn make_pages(path: &Path, servers: &Mutex<BTreeSet<String>>, goes_on: &Receiver<()>) {
    while goes_on.try_recv() == Err(TryRecvError::Empty) {
        let mut page = Client::connect(path);
        let first = text(page.ask(b"t"));
        let server = text(page.ask(b"i"));
        assert_eq!(text(page.ask(b"t")), first.replace("request 1", "request 3"));
        servers.lock().expect("a lock").insert(server);
    }
}

/// Makes pages while `act` runs. Its argument returns how many servers have answered so far.
fn under_load(path: &Path, act: impl FnOnce(&dyn Fn() -> usize)) {
    let servers = &Mutex::default();
    std::thread::scope(|scope| {
        let start = |_| {
            let (sender, receiver) = channel();
            scope.spawn(move || make_pages(path, servers, &receiver));
            sender
        };
        let _clients: Vec<_> = (0..CLIENTS).map(start).collect();
        act(&|| servers.lock().expect("a lock").len());
    });
}

#[test]
fn each_sighup_replaces_the_server_and_disturbs_no_page() {
    let mut site = Site::new(CLIENTS, &[], &[]);
    under_load(&site.path(), |servers| {
        eventually("the first server", || (servers() == 1).then_some(()));
        for expected in 2..=4 {
            site.host.worker().signal(Signal::HUP);
            eventually("one more server", || (servers() == expected).then_some(()));
        }
    });
    site.host.wait_for_slots(CLIENTS);
    site.stop();
}

#[test]
fn trouble_with_one_page_disturbs_no_other() {
    let mut site = Site::new(CLIENTS + 2, &["--max-hits", "200"], &[]);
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
            assert!(matches!(late.ask(request), Reply::Failed(124, _)));
        }
        site.host.worker().wait_for_stderr("has not ended a Hit");

        let mut idle = Client::connect(&site.host.room().join("strict"));
        idle.send(b"t");
        text(idle.reply());
        let over = idle.over();
        assert_eq!((over.code, over.answered, over.maybe), (124, 1, 1), "{over:?}");

        site.host.worker().signal(Signal::HUP);
        wait_for_servers("new servers after --max-hits, also during a reload");
    });
    site.host.wait_for_slots(CLIENTS + 2);
    strict.end_by(Signal::TERM).code(0);
    site.stop();
}
