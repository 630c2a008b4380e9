//! `--kill-memory`: a caller that uses too much memory loses its own Hit, but affects no others. `memory.c` describes
//! the requests.

use std::assert_matches;
use std::fs;

use rustix::process::Signal;
use serde_json::Value;
use support::host::{Host, NEVER, eventually};
use support::reports::{report_in, wait_for_text};
use support::site::{SocketHost, compile, text};

const LIMIT: [&str; 2] = ["--kill-memory", "64MiB"];
const EXCEEDED: &str = " MiB) exceeded --kill-memory (64 MiB)";

fn program() -> String {
    compile("cc", "tests/integration/sockets/memory.c", &[])
}

fn site_on(mut host: Host, flags: &[&str]) -> SocketHost {
    host.start_worker(&[&LIMIT, flags, &["--server", "--", &program()]].concat());
    host.zhit(&["ping", "--wait-ready", "30s"]).run().code(0);
    SocketHost::of(host, &[])
}

fn wait_for_kills(host: &Host, kills: u64) {
    eventually("the kills in zhit ping", || {
        let json = host.zhit(&["ping", "--format", "json"]).run().text();
        let probe: Value = serde_json::from_str(json.lines().next()?).ok()?;
        let worker = &probe["workers"][0];
        (worker["memory_kills"] == kills && worker["last_crash"] == "memory").then_some(())
    });
}

#[test(wide("CPU time"))]
fn each_kind_of_memory_bomb_loses_only_its_own_hit() {
    let site = site_on(Host::new(), &["--processes", "2"]);
    let mut innocent = site.connect();
    let before = text(innocent.ask(b"i"));
    assert!(before.ends_with(" 67108864"), "ZHIT_MEMORY_LIMIT: {before}");
    for bomb in [b"b", b"s", b"c", b"w"] {
        let mut caller = site.connect();
        let pid = text(caller.ask(b"i")).replace(" 67108864", "");
        caller.send(bomb);
        let over = caller.over();
        let start = format!("during Image.open, the server (pid {pid}) was killed, because its memory (");
        assert!(over.text.contains(&start) && over.text.contains(EXCEEDED), "{over:?}");
        assert_eq!((over.code, over.answered, over.maybe), (6, 1, 2));
        assert_eq!(text(innocent.ask(b"i")), before);
    }
    wait_for_kills(&site.host, 4);
    let servers = || {
        site.host
            .commands()
            .iter()
            .filter(|one| one.trim_end() == program())
            .count()
    };
    eventually("the end of all children", || (servers() <= 2).then_some(()));
    drop(innocent);
    site.stop();
}

/// Each caller leaks 16 MiB, so the third pushes its process over `--max-memory`.
#[test(wide("CPU time"))]
fn no_hit_begins_above_max_memory() {
    let site = site_on(Host::new(), &["--processes", "1", "--max-memory", "46MiB"]);
    let pids: Vec<String> = (0..12).map(|_| text(site.connect().ask(b"l"))).collect();
    let most = pids.chunk_by(PartialEq::eq).map(<[_]>::len).max();
    assert_matches!(most, Some(2..=3));
    site.stop();
}

#[test(wide("CPU time"))]
fn a_local_client_limits_its_handler() {
    let host = Host::new();
    let local = |how: &str| {
        let handler = format!("{} {how}", program());
        host.client(&[&LIMIT[..], &["--local", "--handler", &handler, "x"]].concat())
            .run()
    };
    local("c").code(1).says(EXCEEDED);
    local("l").code(0);
    let refused = host.client(&[&LIMIT[..], &["x"]].concat()).run();
    refused.code(2).says("only with --local --handler");
    host.stop();
}

#[test(wide("CPU time"))]
fn operators_see_a_kill_and_can_replay_its_hit() {
    let host = Host::new();
    let (log, records) = (host.room().join("log"), host.room().join("records"));
    let [log_path, records_path] = [&log, &records].map(|path| path.to_str().expect("a path"));
    let mut site = site_on(host, &["--access-log", log_path, "--record-failed", records_path]);
    let lost = site.host.client(&["--label", "/upload", "b"]).run().code(6);
    site.host.worker().wait_for_stderr(EXCEEDED);
    let report = wait_for_text(&report_in(&lost.stderr), "SIGKILL leaves no stacks");
    assert!(report.lines().next().is_some_and(|line| line.ends_with(EXCEEDED)));
    assert!(report.contains("method Image.open") && report.contains(": /upload\n"));
    let line: Value = serde_json::from_str(&wait_for_text(&log, "}\n")).expect("one line");
    assert_eq!(
        (&line["status"], &line["method"]),
        (&"lost".into(), &"Image.open".into())
    );
    assert!(line["note"].to_string().contains(EXCEEDED), "{line}");
    wait_for_kills(&site.host, 1);
    let metrics = || site.host.zhit(&["ping", "--format", "prometheus"]).run().text();
    for (name, value) in [("memory_kills", 1), ("server_crashes", 0), ("hits_lost", 1)] {
        let sample = format!("zhit_{name}_total{{pool=\"default\",worker=\"w1\"}} {value}\n");
        eventually(&sample, || metrics().contains(&sample).then_some(()));
    }
    let (_, rest) = report.split_once(" --replay ").expect(&report);
    let record = rest.lines().next().unwrap_or_default();
    eventually("the record", || fs::metadata(record).ok().filter(|file| file.len() > 0));
    site.host
        .client(&["--pool", "default", "--replay", record])
        .run()
        .says(EXCEEDED);
    site.stop();
}

#[test(wide("CPU time"))]
fn forks_and_mapped_files_kill_no_caller() {
    let site = site_on(Host::new(), &["--processes", "1"]);
    let mut caller = site.connect();
    let pid = text(caller.ask(b"i")).replace(" 67108864", "");
    caller.send(b"f");
    let reply = caller.reply();
    let _ = fs::remove_file(format!("/dev/shm/zhit-mapped-{pid}"));
    assert!(text(reply).starts_with(&pid));
    drop(caller);
    site.stop();
}

#[test(wide("CPU time"))]
fn a_handler_is_killed_with_its_children() {
    let script = format!("read -r how; {} \"$how\"; echo survived", program());
    for framing in [&[][..], &["--framing", "lines"]] {
        let host = Host::with_script(1, &[&LIMIT, framing].concat(), &script);
        let failed = host.client(&["c"]).run().code(1).says(EXCEEDED);
        assert_eq!(failed.text(), "");
        host.wait_for_handlers_to_end();
        wait_for_kills(&host, 1);
        assert_eq!(host.client(&["i"]).run().code(0).text().trim(), "survived");
        host.stop();
    }
}

#[test(wide("CPU time"))]
fn the_limit_holds_without_a_main_thread_and_for_broadcasts() {
    let (mut host, program) = (Host::new(), program());
    let command = format!("{program} b");
    host.start_worker(&[&LIMIT[..], &["--on-broadcast", &command, "--", &program, "t"]].concat());
    host.wait_for_slots(1);
    host.client(&["x"]).run().code(1).says(EXCEEDED);
    let answers = host.zhit(&["broadcast", "--format", "json", "x"]).run().code(1).text();
    assert!(answers.contains(EXCEEDED), "{answers}");
    host.stop();
}

#[test(wide("real time"))]
fn memory_bombs_never_cause_a_release_to_be_refused() {
    let mut site = site_on(Host::new(), &["--grace", "100ms"]);
    let old = text(site.connect().ask(b"i"));
    site.host.make_file("new");
    site.host.worker().signal(Signal::HUP);
    for bombs in 1..=4 {
        let lost = eventually("a page of the new version", || {
            Some(site.host.client(&["n"]).run().stderr).filter(|error| error.contains("was lost"))
        });
        assert!(lost.contains(EXCEEDED), "{lost}");
        site.host.worker().wait_for_stderr(&format!("has failed {bombs} Hit"));
    }
    eventually("the new version", || {
        (text(site.connect().ask(b"i")) != old).then_some(())
    });
    assert!(!site.host.worker().has_said("refused"));
    site.stop();
}

#[test]
fn a_limit_below_the_size_after_setup_fails_the_start() {
    let host = Host::new();
    let (socket, program) = (host.room().join("socket"), program());
    let serve = ["serve", "--listen", socket.to_str().expect("a path")];
    let failed = host.zhit(&[&serve[..], &LIMIT, &["--", &program]].concat());
    let why = "cannot start the server: its setup needs more memory than --kill-memory (64 MiB); raise the limit";
    failed.env("MODEL", "1").run().code(2).says(why);
    host.stop();
}

#[test]
fn a_limit_without_effect_is_refused_or_gets_a_warning() {
    let mut host = Host::new();
    for (words, what) in [
        (&["worker"][..], "a builtin"),
        (&["worker", "--connect", "./a"], "a server that zhit only connects to"),
        (&["serve", "--listen", "b", "--connect", "./a"], "a server that"),
    ] {
        let refused = host.zhit(&[words, &LIMIT].concat()).run().code(2);
        refused.says(&format!("cannot limit the memory of {what}"));
    }
    let limits = ["--kill-memory", "900000GiB", "--max-memory", "900001GiB"];
    let worker = host.start_worker(&[&limits[..], &["--grace", NEVER, "--server", "--", &program()]].concat());
    worker.wait_for_stderr("is not below the memory of this host or container");
    worker.wait_for_stderr("is not above --max-memory");
    host.wait_for_slots(1);
    host.stop();
}

#[test(wide("CPU time"))]
fn the_layout_sets_the_limit_for_a_pool_or_its_server() {
    let (dir, program) = (tempfile::tempdir().expect("a directory"), program());
    let layout = dir.path().join("layout.yaml");
    let pools = format!(
        "  a: {{handler: [{program}, b], kill_memory: 64MiB}}\n  b: {{handler: {{server: [{program}]}}, kill_memory: 64MiB}}\n  \
         c: {{handler: {{server: [{program}], kill_memory: 64MiB}}}}\n"
    );
    fs::write(&layout, format!("cluster: default\npools:\n{pools}")).expect("a file");
    let mut host = Host::of_cluster("alpha", &layout, None);
    for (slots, pool) in (1..).zip(["a", "b", "c"]) {
        host.start_worker(&["--pool", pool]);
        host.wait_for_slots(slots);
        host.client(&["--pool", pool, "b"]).run().says(EXCEEDED);
    }
    host.stop();
}
