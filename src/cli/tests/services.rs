//! Tests of `zhit serve`, `zhit listen` and `zhit worker` with the keys of a pool.

use std::assert_matches;
use std::path::Path;

use zhit_core::protocol::SocketFraming;

use super::*;
use crate::layout::OnBroadcast;
use crate::layout::PoolSize;
use crate::layout::Recording;
use crate::layout::ServerAddress;

const POOLS: &str = "client: {wait: 7s}
pools:
  full:
    handler: {server: [./app], processes: 2}
    access_log: log/full.jsonl
    record_failed: /var/hits
    crashes: crashes
    broadcast_to_server: true
    listen: {address: full.sock, mode: 0660, group: web, wait: 1s, timeout: 2s, ttl: 3s, idle: 4s, limit: 5}
  tls:
    handler: {server: [./db]}
    framing: raw
    access_log: '-'
    on_broadcast: cat VERSION
    listen: {address: '127.0.0.1:7000', tls_cert: a.pem, tls_key: a.key, tls_clients: /ca.pem, server_speaks_first: true}
  raw: {handler: {server: [./db]}, framing: raw, slots: 8}
  slow: {handler: {server: [./db]}, limits: {timeout: 5m}}
  calc: {handler: [bc], framing: u32, reuse: true, max_hits: 5, slots: 3, listen: calc.sock}
  sort: {handler: [sort], listen: sort.sock}";

fn serve(line: &str) -> ServeOptions {
    match read_with_layout(POOLS, &format!("serve {line}")).expect(line) {
        Command::Serve(options) => *options,
        other => panic!("{line}: {other:?}"),
    }
}

fn listen(line: &str) -> ListenOptions {
    match read_with_layout(POOLS, &format!("listen {line}")).expect(line) {
        Command::Listen(options) => *options,
        other => panic!("{line}: {other:?}"),
    }
}

fn seconds(options: &ListenOptions) -> [Option<u64>; 4] {
    let hit = &options.hit;
    [hit.wait, hit.timeout, Some(hit.ttl), options.settings.idle].map(|time| time.map(|time| time.as_secs()))
}

fn beside_layout(place: &PlaceInCluster, name: &str) -> PathBuf {
    place.layout.as_ref().expect("a layout").with_file_name(name)
}

#[test]
fn serve_has_limits_and_one_process_by_default() {
    let Ok(Command::Serve(options)) = read("zhit serve --listen app.sock --slots 8 -- app") else {
        panic!("no options");
    };
    assert_eq!(seconds(&options.listen)[..2], [Some(10), Some(30)]);
    assert_eq!(
        (
            options.worker.fixed.slots,
            options.worker.reloadable.handler.server_settings().processes
        ),
        (8, Some(PoolSize::ONE))
    );
    assert!(options.is_private && options.worker.fixed.pool.starts_with("app.sock-"));
    assert_eq!(options.listen.pool, Some(options.worker.fixed.pool));
    let cores = u32::try_from(std::thread::available_parallelism().unwrap().get()).unwrap();
    for (flag, processes) in [("--slots", 1), ("--processes", cores)] {
        let line = format!("zhit serve --listen s {flag} auto --min-processes 1024 -- ./app");
        let Ok(Command::Serve(options)) = read(&line) else {
            panic!("{line}");
        };
        let minimum = options.worker.reloadable.handler.server_settings().min_processes;
        let fixed = &options.worker.fixed;
        assert_eq!(
            (
                fixed.settings.slots().here(),
                fixed.settings.processes().here(),
                minimum
            ),
            (cores, processes, Some(processes))
        );
    }
    let options = serve("--pool raw --listen s");
    assert_eq!(seconds(&options.listen)[..2], [Some(7), Some(30)]);
    assert_eq!(
        (options.is_private, options.listen.framing),
        (false, SocketFraming::Raw)
    );
    assert_eq!(seconds(&serve("--pool slow --listen s").listen)[1], Some(300));
    let ServeOptions { worker, listen, .. } = serve("--listen s --grace 4s -- app");
    assert_eq!([worker.reloadable.grace.as_secs(), listen.grace.as_secs()], [4, 4]);
}

#[test]
fn only_an_explicit_timeout_of_a_private_pool_is_the_default_for_all_its_requests() {
    let default = |flags| {
        serve(flags)
            .worker
            .reloadable
            .timeout_default
            .map(|span| span.as_secs())
    };
    assert_eq!(default("--listen s --timeout 4s -- app"), Some(4));
    assert_eq!(default("--listen s -- app"), None);
    assert_eq!(default("--pool full --timeout 4s"), None);
}

#[test]
fn the_keys_of_a_pool_are_the_defaults_and_their_paths_begin_beside_the_layout() {
    let ServeOptions {
        worker, listen: served, ..
    } = serve("--pool full");
    assert_eq!(
        worker.fixed.settings.records().access_log,
        Some(beside_layout(&worker.fixed.place, "log/full.jsonl"))
    );
    assert_eq!(
        worker.fixed.settings.records().crashes,
        Some(beside_layout(&worker.fixed.place, "crashes"))
    );
    assert_eq!(
        worker.fixed.settings.records().recording(),
        Recording::of(None, Some("/var/hits".into()))
    );
    assert_eq!(
        (worker.fixed.slots, worker.fixed.settings.on_broadcast()),
        (2, OnBroadcast::Servers)
    );
    for options in [served, listen("--pool full")] {
        assert_eq!(
            options.address,
            ServerAddress::Path(beside_layout(&options.place, "full.sock"))
        );
        assert_eq!(seconds(&options), [1, 2, 3, 4].map(Some));
        assert_eq!(
            (
                options.settings.mode,
                options.settings.group.as_deref(),
                options.settings.limit
            ),
            (Some(0o660), Some("web"), Some(5))
        );
    }
    let worker = serve("--pool tls").worker;
    assert_eq!(
        worker.fixed.settings.records().access_log.as_deref(),
        Some(Path::new("-"))
    );
    assert_eq!(
        worker.fixed.settings.on_broadcast(),
        OnBroadcast::Command("cat VERSION".as_ref())
    );
    let options = listen("--pool tls");
    let tls = options.settings.tls().expect("files");
    assert_eq!(
        (tls.key, tls.clients),
        (beside_layout(&options.place, "a.key"), "/ca.pem".into())
    );
    assert!(options.framing == SocketFraming::Raw && options.hit.server_speaks_first);
}

#[test]
fn flags_override_the_keys_and_their_paths_begin_in_the_working_directory() {
    let here = |name| std::env::current_dir().unwrap().join(name);
    let flags = "--listen s --mode 600 --wait 5s --timeout 6s --ttl 7s --idle 8s --record all --access-log l --on-broadcast date";
    let ServeOptions {
        worker,
        listen: options,
        ..
    } = serve(&format!("--pool full {flags}"));
    assert_eq!(seconds(&options), [5, 6, 7, 8].map(Some));
    assert_eq!(
        (options.address, options.settings.mode),
        (ServerAddress::Path(here("s")), Some(0o600))
    );
    assert_eq!(
        (
            worker.fixed.settings.records().recording(),
            worker.fixed.settings.records().access_log.clone()
        ),
        (Recording::of(Some("all".into()), None), Some("l".into()))
    );
    assert_eq!(
        worker.fixed.settings.on_broadcast(),
        OnBroadcast::Command("date".as_ref())
    );
    assert_eq!(listen("--pool tls s").settings.tls(), None);
    assert_eq!(listen("--pool tls --insecure").settings.tls(), None);
    assert_eq!(listen("--pool full 127.0.0.1:7000").settings.group, None);
}

#[test]
fn only_the_server_of_the_layout_gets_its_broadcasts() {
    assert_eq!(
        serve("--pool full -- ./app").worker.fixed.settings.on_broadcast(),
        OnBroadcast::Servers
    );
    assert_eq!(
        serve("--pool full -- ./other").worker.fixed.settings.on_broadcast(),
        OnBroadcast::Stats
    );
}

#[test]
fn without_the_key_listen_a_listener_ignores_its_pool() {
    let options = listen("s --pool raw");
    assert_eq!(options.framing, SocketFraming::Zhit);
    assert_eq!(seconds(&options)[..2], [Some(7), None]);
}

#[test]
fn reload_watches_the_files_of_the_command() {
    let here = |name| std::env::current_dir().unwrap().join(name);
    assert_eq!(serve("--listen s -- cat Cargo.toml").watched, None);
    assert_eq!(
        serve("--listen s --reload -- cat -n Cargo.toml src").watched,
        Some(vec![here("Cargo.toml")])
    );
    assert_eq!(serve("--listen s --watch src -- cat").watched, Some(vec![here("src")]));
}

#[test]
fn an_end_flag_or_a_framing_for_pipes_makes_cmd_a_program() {
    for flags in [
        "--request-end {mark}",
        "--reply-end EOS",
        "--framing lines",
        "--framing u32",
    ] {
        let ServeOptions { worker, listen, .. } = serve(&format!("--listen s --slots 3 {flags} -- app"));
        assert_matches!(worker.reloadable.handler, Handler::Coprocess { .. }, "{flags}");
        assert_eq!(
            (worker.fixed.slots, listen.framing),
            (3, SocketFraming::Zhit),
            "{flags}"
        );
    }
    for flags in ["--framing zhit", "--framing raw", "--max-hits 5", "--pool calc"] {
        let worker = serve(&format!("--listen s {flags} -- app")).worker;
        assert!(worker.reloadable.handler.is_started_server(), "{flags}");
    }
}

#[test]
fn a_pool_can_have_a_program_and_flags_replace_its_keys() {
    let max_hits = |options: &ServeOptions| options.worker.reloadable.handler.reuse().unwrap().max_hits;
    let options = serve("--pool calc");
    assert_eq!((options.worker.fixed.slots, max_hits(&options)), (3, Some(5)));
    assert_eq!(max_hits(&serve("--pool calc --max-hits 7")), Some(7));
}

#[test]
fn errors_say_what_a_service_lacks() {
    for (line, advice) in [
        ("listen", "cannot choose a socket: name its path"),
        ("listen --pool raw", "as listen under the pool raw"),
        ("serve --pool raw", "as listen under the pool raw"),
        ("serve -- app", "--listen <PATH>"),
        ("serve --listen s", "<CMD>"),
        ("serve --pool calc --per-request", "keeps running between requests"),
        (
            "serve --listen s --per-request --processes 2 -- app",
            "number of programs with --slots",
        ),
        (
            "serve --listen s --per-request --framing lines -- app",
            "cannot be used with",
        ),
        ("serve --pool calc --processes 2", "number of programs with --slots"),
        (
            "serve --pool calc --preload",
            "cannot use --preload: it applies only to servers",
        ),
        (
            "serve --pool calc --no-deadlines",
            "--no-deadlines: it applies only to servers",
        ),
        (
            "serve --pool calc --watch src",
            "cannot use --watch: it applies only to servers",
        ),
        ("serve --pool calc --reply-end EOS", "need a CMD after --"),
        ("serve --listen s --reuse -- app", "add --request-end"),
        ("serve --listen s --framing lines --connect ./t", "choose zhit or raw"),
        ("serve --pool srot", "has no pool srot"),
        ("serve --listen s --reload -- app", "with --watch PATH"),
        (
            "serve --listen s --watch missing -- app",
            "cannot watch missing: No such file",
        ),
    ] {
        let error = read_with_layout(POOLS, line).expect_err(line).to_string();
        assert!(error.contains(advice), "{line}: {error}");
    }
}
