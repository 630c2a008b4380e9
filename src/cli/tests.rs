//! Tests of the flags, their help, and the options that they become.

mod flags;
mod services;

use std::assert_matches;
use std::collections::BTreeMap;
use std::os::unix::ffi::OsStringExt as _;
use std::time::Duration;

use zhit_core::protocol::{Timing, ids, limits};

use super::*;
use crate::client::Input;
use crate::layout::{Builtin, Handler};

const IN_TERMINAL: ParseContext = ParseContext {
    stdin_is_terminal: true,
    is_reload: false,
};

fn read(line: &str) -> Result<Command, clap::Error> {
    convert::parse(line.split_whitespace().map(OsString::from), ParseContext::default())
}

/// The error for this command line.
fn error_of(line: &str) -> String {
    let error = read(line).expect_err(line);
    assert_eq!(error.exit_code(), 2, "{line}");
    error.to_string()
}

fn client(line: &str) -> ClientOptions {
    match read(line).expect(line) {
        Command::Client(options, _) => *options,
        other => panic!("{line}: {other:?}"),
    }
}

fn worker(line: &str) -> WorkerOptions {
    match read(line).expect(line) {
        Command::Worker(options) => *options,
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn every_flag_has_help_and_every_value_a_name() {
    let mut whole = command();
    // This also checks the definitions.
    whole.build();
    let commands: Vec<_> = std::iter::once(&whole).chain(whole.get_subcommands()).collect();
    // A doc comment on a struct of shared flags would replace the help of a command.
    let abouts = [
        "Run a library",
        "Route",
        "Serve requests",
        "Send requests",
        "Send a request",
        "Show the",
        "Run your",
        "Create a socket",
        "Show pools",
        "Serve metrics",
        "Make hosts",
        "Stop sending new",
        "Return a drained",
        "Check",
        "Create a key",
        "Print the completion",
        "Print",
    ];
    assert_eq!(commands.len(), abouts.len());
    for (part, begins) in commands.iter().zip(abouts) {
        let about = part.get_about().map_or_default(ToString::to_string);
        assert!(about.starts_with(begins), "{}: {about}", part.get_name());
    }
    for part in commands {
        assert!(part.get_about().is_some(), "{}", part.get_name());
        for flag in part.get_arguments() {
            let what = format!("{} {}", part.get_name(), flag.get_id());
            assert!(flag.get_help().is_some(), "{what} has no help");
            if flag.get_action().takes_values() {
                let names = flag.get_value_names().unwrap_or_default();
                assert!(
                    !names.is_empty() && names.iter().all(|n| n.chars().all(|c| c.is_ascii_uppercase())),
                    "{what}"
                );
                // `--help` would show clap's text about the default as an extra paragraph.
                let help = flag.get_help().map_or_default(ToString::to_string);
                for default in flag.get_default_values() {
                    let default = format!("[default: {}]", default.display());
                    assert!(help.contains(&default), "{what} has no {default}");
                }
            }
        }
    }
}

#[test]
fn examples_and_exit_codes_fit_into_80_columns() {
    let zhit = command();
    for command in zhit.get_subcommands().map(clap::Command::get_name).chain(["zhit"]) {
        let text = texts::after_long_help(command);
        assert_eq!(text.lines().find(|line| line.chars().count() > 80), None, "{command}");
    }
}

#[test]
fn each_short_help_has_at_most_50_lines_of_80_columns() {
    let mut zhit = command().term_width(80);
    zhit.build();
    for mut command in zhit.get_subcommands().chain([&zhit]).cloned() {
        let help = command.render_help().to_string();
        assert!(help.lines().count() <= 50, "{help}");
        let name = command.get_name();
        assert!(name == "help" || help.contains("--layout <FILE>"), "{help}");
        assert!(name == "help" || help.contains("-v, --verbose"), "{help}");
        assert!(name != "worker" || help.contains("--on-broadcast <TEXT>"), "{help}");
        assert!(name != "broadcast" || help.contains("--call <"), "{help}");
        for flag in ["--record-failed <DIR>", "--broadcast-to-server"] {
            assert!(name != "serve" || help.contains(flag), "{help}");
        }
        assert_eq!(help.contains("--max-waiting <N>"), matches!(name, "serve" | "listen"));
        assert_eq!(help.lines().find(|line| line.chars().count() > 80), None);
    }
}

#[test]
fn the_help_lists_all_commands_in_groups() {
    let mut zhit = command();
    let names: Vec<String> = zhit.get_subcommands().map(|one| one.get_name().to_owned()).collect();
    let help = zhit.render_help().to_string();
    let (groups, _) = help.split_once("Options:").expect("options");
    let listed = groups
        .lines()
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    assert_eq!(listed.collect::<Vec<_>>(), names);
    assert_eq!(names[..5], ["broker", "worker", "client", "broadcast", "ping"]);
}

#[test]
fn status_is_another_name_for_ping() {
    let read = |line| read(line).expect(line);
    assert_eq!(read("zhit status --hits"), read("zhit ping --hits"));
}

#[test]
fn every_command_shows_valid_examples() {
    let mut whole = command().disable_help_subcommand(true);
    whole.build();
    for part in whole.get_subcommands_mut() {
        let name = part.get_name().to_owned();
        assert!(part.render_help().to_string().contains("Examples:"), "{name}");
        for (_, line) in examples(&name) {
            // A quoted text is one word.
            let parts: Vec<&str> = line.split('\'').step_by(2).collect();
            let unquoted = parts.join("TEXT");
            let words = unquoted
                .split(['&', '|', '(', ')'])
                .find(|l| l.trim().starts_with("zhit"))
                .expect(line);
            let words = words
                .split_whitespace()
                .take_while(|w| !matches!(*w, "<" | ">"))
                .collect::<Vec<_>>()
                .join(" ");
            // tests/system/examples.rs runs them, with the files that they name.
            assert!(Cli::try_parse_from(words.split(' ')).is_ok(), "{words}");
        }
    }
}

#[test]
fn defaults_match_the_protocol() {
    let options = client("zhit client x");
    assert_eq!(options.timing, Timing::default());
    let hit = options.hit;
    assert_eq!((hit.wait, hit.ttl, hit.timeout), (None, limits::TTL, None));
    assert_eq!(worker("zhit worker").reloadable.grace, limits::GRACE);
    let read = |line| read(line).expect(line);
    assert_matches!(read("zhit broker"), Command::Broker(options) if options.grace == limits::GRACE);
    assert_matches!(read("zhit ping"), Command::Inspect(_, options) if options.wait == limits::WAIT);
    assert_eq!(
        worker("zhit worker").reloadable.handler,
        Handler::Builtin(Builtin::Hello)
    );
}

#[test]
fn common_flags_work_before_and_after_the_command() {
    for line in [
        "zhit --host a --cluster b client x",
        "zhit client --host a --cluster b x",
    ] {
        assert_eq!(
            client(line).place,
            PlaceInCluster {
                host: "a".into(),
                dir: "a".into(),
                possible_hosts: BTreeMap::new(),
                possible_records: Vec::new(),
                cluster: "b".into(),
                layout: None,
                key: None,
                lacks_key: false,
                is_given: true,
            },
            "{line}"
        );
    }
    assert!(ids::is_name(&client("zhit client x").place.host));
    assert!(error_of("zhit client --host ../x x").contains("invalid name"));
    assert!(error_of("zhit worker --pool a/b").contains("--pool"));
}

#[test]
fn requests_keep_their_bytes_and_order() {
    assert_eq!(
        client("zhit client a bc").input,
        Input::Arguments(vec![b"a".to_vec(), b"bc".to_vec()])
    );
    assert_eq!(
        client("zhit client -- --lines").input,
        Input::Arguments(vec![b"--lines".to_vec()])
    );
    for odd in [vec![0xff], vec![]] {
        let words = ["zhit".into(), "client".into(), OsString::from_vec(odd.clone())];
        match convert::parse(words, IN_TERMINAL) {
            Ok(Command::Client(options, _)) => assert_eq!(options.input, Input::Arguments(vec![odd])),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn without_arguments_the_request_is_stdin_unless_that_is_a_terminal() {
    assert_eq!(client("zhit client").input, Input::Stdin);
    assert_eq!(client("zhit client --lines").input, Input::Lines);
    let words = ["zhit", "client"].map(OsString::from);
    let error = convert::parse(words, IN_TERMINAL).expect_err("a terminal");
    assert_eq!(error.exit_code(), 2);
    let error = error.to_string();
    assert!(
        error.contains("stdin is a terminal") && !error.contains("Usage"),
        "{error}"
    );
    assert!(error_of("zhit client --lines x").contains("cannot be used with"));
}

#[test]
fn handlers_of_clients_need_local() {
    assert_eq!(client("zhit client --local x").local, Some(Handler::default()));
    assert_eq!(
        client("zhit client --local --handler wc x").local,
        Some(Handler::Shell("wc".into()))
    );
    assert_eq!(
        client("zhit client --local --builtin sink x").local,
        Some(Handler::Builtin(Builtin::Sink))
    );
    assert_eq!(client("zhit client x").local, None);
    assert!(error_of("zhit client --builtin echo x").contains("--local"));
    assert!(error_of("zhit client --handler wc x").contains("--local"));
    assert!(error_of("zhit client --local --handler wc --builtin echo x").contains("cannot be used with"));
    assert!(error_of("zhit client --local --builtin cat x").contains("whoami"));
}

#[test]
fn a_local_client_knows_no_other_hosts() {
    let dir = tempfile::tempdir().unwrap();
    let (layout, record) = (dir.path().join("layout.yaml"), dir.path().join("record"));
    let hosts = "cluster: c\ninsecure: true\nhosts: {alpha: 127.0.0.2:7420, beta: 127.0.0.3:7420}\n";
    std::fs::write(&layout, hosts).unwrap();
    std::fs::write(&record, b"H\0\0\0\0E\0\0\0\x01x").unwrap();
    let line = format!("zhit client --host alpha --layout {}", layout.display());
    assert_eq!(client(&format!("{line} x")).hit.hosts.others, ["beta"]);
    for input in ["x", "--lines", &format!("--replay {}", record.display())] {
        let options = client(&format!("{line} --local {input}"));
        assert!(
            options.others.is_empty() && options.hit.hosts.others.is_empty(),
            "{input}"
        );
    }
    for flag in ["--open", "--hold cat", "--close 1933f5b764407117"] {
        assert!(error_of(&format!("{line} --local {flag}")).contains("cannot be used with"));
    }
}

/// The server may be in the layout.
#[test]
fn flags_of_servers_override_the_layout_and_need_a_server() {
    let dir = tempfile::tempdir().unwrap();
    let layout = dir.path().join("layout.yaml");
    let pool = "{handler: {server: [./app], processes: 2, max_hits: 5, max_memory: 1GiB}}";
    std::fs::write(&layout, format!("cluster: c\npools: {{pages: {pool}}}\n")).unwrap();
    let line = format!("zhit worker --layout {} --pool pages --max-hits 60", layout.display());
    let Ok(Command::Worker(options)) = read(&line) else {
        panic!("{line}");
    };
    let server_settings = options.reloadable.handler.server_settings();
    assert_eq!(
        (
            options.fixed.slots,
            server_settings.max_hits,
            server_settings.max_memory
        ),
        (2, Some(60), Some(1 << 30))
    );
    for flag in ["--max-hits 60", "--stop-first"] {
        let error = error_of(&format!("zhit worker {flag} -- ./app"));
        assert!(error.contains("works only with --server -- CMD"), "{error}");
    }
}

/// Clap does not check that a flag requires another one if that conflicts with a third flag on the command line.
#[test]
fn a_flag_without_its_required_flag_is_an_error() {
    const HIT: &str = "--hit alpha/00112233445566778899aabbccddeeff";
    const CLOSE: &str = "--close alpha/00112233445566778899aabbccddeeff";
    let table: [(_, &[_], &[_]); 4] = [
        (
            "client",
            &["--builtin echo", "--handler wc"],
            &[HIT, CLOSE, "--hold x", "--open"],
        ),
        (
            "worker",
            &["--max-hits 5", "--server"],
            &["--builtin echo", "--connect ./s"],
        ),
        ("worker", &["--warm 2"], &["--builtin echo"]),
        (
            "ping",
            &["--request x"],
            &[
                "alpha",
                "--hits",
                "--vote",
                "--wait-ready 1s",
                "--workers 2",
                "--remote-pools",
                "--no-remote-pools",
            ],
        ),
    ];
    for (command, flags, others) in table {
        for (flag, other) in flags
            .iter()
            .flat_map(|flag| others.iter().map(move |other| (flag, other)))
        {
            let error = error_of(&format!("zhit --host alpha {command} {flag} {other}"));
            let name = flag.split(' ').next().expect("a flag");
            assert!(error.contains("cannot be used with") && error.contains(name), "{error}");
        }
    }
}

#[test]
fn a_flag_that_can_never_apply_is_an_error() {
    let refuses = |line: &str, advice: &str| {
        let error = error_of(&format!("zhit --host alpha {line}"));
        assert!(error.contains(advice), "{line}: {error}");
    };
    let closes = [
        "--close alpha/00112233445566778899aabbccddeeff",
        "--close 0011223344556677",
    ];
    for hit_use in [&["--hold x", "--open"], &closes[..]].concat() {
        for flag in ["--timeout 5s", "--route broker", "--format json", "--json"] {
            refuses(&format!("client {flag} {hit_use}"), "move it to the clients");
            refuses(&format!("client {hit_use} {flag}"), "move it to the clients");
        }
    }
    for close in closes {
        refuses(&format!("client --label night {close}"), "cannot be used with");
    }
    refuses("ping --vote --wait 1s", "cannot be used with");
    refuses("ping --vote --pool web", "cannot be used with");
    refuses("broadcast --stop-after 1 x", "--batch 1");
    assert!(read("zhit client --timeout 5s --json --label night x").is_ok());
}

#[test]
fn a_worker_passes_all_words_after_the_dashes_to_its_program() {
    let handler = worker("zhit worker --slots 4 -- sort --host x").reloadable.handler;
    assert_eq!(
        handler,
        Handler::Command(vec!["sort".into(), "--host".into(), "x".into()])
    );
    assert!(error_of("zhit worker --builtin echo -- sort").contains("cannot be used with"));
    assert!(error_of("zhit worker --").contains("no CMD after --"));
    assert!(error_of("zhit worker --slots 0").contains("--slots"));
    assert!(error_of("zhit worker sort").contains("zhit worker -- sort"));
    assert!(!error_of("zhit worker --thread 4").contains("-- --thread"));
}

#[test]
fn the_tip_for_missing_dashes_keeps_all_words() {
    for (before, program) in [
        ("zhit worker --pool shop --server", "python3 shop.py"),
        ("./zhit --cluster c worker --pool sort", "sort -n --slots 2"),
        ("zhit serve --listen s", "python3 shop.py"),
        ("zhit listen s", "python3 web.py"),
        ("zhit worker", &"x".repeat(100)),
    ] {
        let error = error_of(&format!("{before} {program}"));
        assert!(error.contains(&format!(": {before} -- {program}\n")), "{error}");
    }
    assert!(error_of("zhit worker echo $HOME").contains("-- echo '$HOME'"));
    for line in [
        "zhit worker --slots 4 8 -- sort",
        "zhit worker --builtin echo sort",
        "zhit keygen worker",
    ] {
        assert!(!error_of(line).contains("put --"), "{line}");
    }
}

#[test]
fn a_duration_needs_a_unit() {
    let error = error_of("zhit client --timeout 5 x");
    assert!(
        error.contains("'5' for '--timeout <TIME>': \"5\" has no unit: write 5s, 250ms or 2m"),
        "{error}"
    );
    for line in [
        "zhit client --timeout 0s x",
        "zhit client --ttl 0s x",
        "zhit ping --interval 0s",
    ] {
        assert!(error_of(line).contains("too short"), "{line}");
    }
    assert_eq!(client("zhit client --wait 0s x").hit.wait, Some(Duration::ZERO));
}

#[test]
fn the_longest_deadline_is_given_in_days() {
    let error = error_of("zhit client --timeout 366d x");
    assert!(error.contains("the maximum is 365d"), "{error}");
}

#[test]
fn patience_must_not_be_shorter_than_the_interval() {
    let error = error_of("zhit broker --interval 10s");
    assert!(
        error.contains("--patience 5s is shorter than --interval 10s"),
        "{error}"
    );
    assert!(read("zhit broker --interval 10s --patience 20s").is_ok());
}

/// Parses a command line with this text as its layout. `FILE` stands for the layout's path.
fn read_with_layout(text: &str, line: &str) -> Result<Command, clap::Error> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("layout.yaml");
    std::fs::write(&file, format!("cluster: c\n{text}\n")).unwrap();
    read(&format!("zhit --layout FILE {line}").replace("FILE", file.to_str().unwrap()))
}

#[test]
fn check_refuses_the_layouts_with_which_commands_do_not_start() {
    for (timing, error) in [
        (
            "{interval: 10s}",
            Some("layout.yaml:2:20: timing.patience 5s is shorter than timing.interval 10s"),
        ),
        (
            "{patience: 500ms}",
            Some("layout.yaml:2:20: timing.patience 500ms is shorter than timing.interval 1s"),
        ),
        ("{interval: 5s}", None),
        ("{interval: 10s, patience: 10s}", None),
    ] {
        let read = |line| read_with_layout(&format!("timing: {timing}"), line);
        match (read("check FILE"), error) {
            (Err(found), Some(error)) => assert!(found.to_string().contains(error), "{found}"),
            (found, _) => assert!(found.is_ok() && error.is_none(), "{timing}: {found:?}"),
        }
        for line in [
            "broker",
            "worker",
            "client x",
            "listen s",
            "serve --listen s -- app",
            "broadcast x",
        ] {
            assert_eq!(read(line).is_err(), error.is_some(), "{timing}: {line}");
        }
        for line in [
            "worker --patience 10s",
            "ping",
            "ping --hops",
            "client --close 1933f5b764407117",
        ] {
            assert!(read(line).is_ok(), "{timing}: {line}");
        }
    }
}

#[test]
fn ping_has_the_heartbeats_of_the_layout() {
    for line in ["ping --vote", "ping --hops --interval 5ms"] {
        let timing = match read_with_layout("timing: {interval: 4s, liveness: 5}", line).expect(line) {
            Command::Inspect(_, options) => options.timing,
            Command::Hops(options) => options.timing,
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(timing.silence_max(), Duration::from_secs(20), "{line}");
    }
}

/// A slot would cap it at one day.
#[test]
fn a_ttl_above_a_day_is_an_error() {
    for (layout, line) in [
        ("", "client --ttl 7d x"),
        ("", "client --open --ttl 7d"),
        ("client: {ttl: 7d}", "client x"),
    ] {
        let error = read_with_layout(layout, line).expect_err(line).to_string();
        assert!(error.contains("\"7d\" is too long: the maximum is 24h"), "{error}");
    }
    assert_eq!(client("zhit client --ttl 1d x").hit.ttl, limits::TTL_MAX);
}

/// With one interval of patience, each heartbeat would come too late.
#[test]
fn a_liveness_of_one_counts_as_two() {
    let liveness = ["1", "2", "5"].map(|number| {
        worker(&format!("zhit worker --liveness {number} -- cat"))
            .fixed
            .timing
            .liveness
    });
    assert_eq!(liveness, [2, 2, 5]);
}

#[test]
fn ping_hops_has_its_own_defaults() {
    let ping = |line: &str| match read(line).expect(line) {
        Command::Inspect(_, options) => options,
        other => panic!("{line}: {other:?}"),
    };
    let hops = |line: &str| match read(line).expect(line) {
        Command::Hops(options) => options,
        other => panic!("{line}: {other:?}"),
    };
    let options = ping("zhit ping");
    assert_eq!((options.count, options.interval), (1, limits::INTERVAL));
    let options = hops("zhit ping --hops");
    assert_eq!((options.count, options.interval), (100, Duration::ZERO));
    assert_eq!((options.pool.as_str(), options.request), ("default", None));
    let options = hops("zhit ping --hops --pool web --count 7 --interval 5ms --request x");
    assert_eq!((options.count, options.interval), (7, Duration::from_millis(5)));
    assert_eq!((options.pool.as_str(), options.request), ("web", Some(b"x".to_vec())));
    let options = ping("zhit ping --wait-ready 1s --pool web");
    assert_eq!(options.pool.as_deref(), Some("web"));
    let error = error_of("zhit ping --request x");
    assert!(error.contains("--hops"), "{error}");
    for other in ["alpha/w1", "--vote", "--wait-ready 1s"] {
        let error = error_of(&format!("zhit ping --hops {other}"));
        assert!(error.contains("cannot be used with"), "{error}");
    }
}

#[test]
fn options_with_long_dashes_are_errors() {
    for (line, advice) in [
        ("zhit client –wait 5s x", "write --wait"),
        ("zhit client —wait=5s x", "write --wait=5s"),
        ("zhit worker --slots 4 – sort -n", "write --;"),
    ] {
        let error = error_of(line);
        assert!(error.contains("a long dash") && error.contains(advice), "{error}");
    }
    for line in [
        "zhit client –hello",
        "zhit client -- –wait",
        "zhit client 10–20",
        "zhit client –",
    ] {
        assert_matches!(client(line).input, Input::Arguments(_), "{line}");
    }
}
