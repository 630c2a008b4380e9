//! Hints name the real cause of a mistake.

use rustix::process::Signal;
use support::cluster::Cluster;
use support::host::{Host, eventually, signal};
use zhit_core::text::NEWLINE_HINT;

/// Runs an invalid command line and returns the error message.
fn usage_error(host: &Host, words: &[&str]) -> String {
    host.zhit(words).run().code(2).stderr_without_slow_notes()
}

#[test(wide("CPU time"))]
fn an_unexpected_argument_gets_a_fitting_tip() {
    let host = Host::new();
    for (words, tip) in [
        (&["client", "-json\nphoto.jpg"][..], "put it last, after --"),
        (&["client", "first", "-5"], "put it last, after --"),
        (&["broadcast", "-- a comment"], "put it last, after --"),
        (&["broadcast", "systemctl", "restart", "nginx"], "quote a request"),
        (&["broadcast", "ls", "-l"], "quote a request"),
        (&["broadcast", "--", "ls", "--all"], "quote a request"),
        (&["broadcast", "--to", "-db1", "x"], "use --except"),
        (&["worker", "shop.yaml"], "write --layout shop.yaml"),
        (&["serve", "shop.yml", "--pool", "a"], "write --layout shop.yml"),
        (&["worker", "yq", "shop.yaml"], "worker -- yq shop.yaml"),
        (&["worker", "--config", "shop.yaml"], "use --layout FILE"),
        (&["--config=shop.yaml", "ping"], "use --layout FILE"),
        (&["worker", "--threads", "4"], "use --slots N"),
        (&["serve", "--threads=4", "--", "cat"], "use --slots N"),
        (&["worker", "--workers", "4"], "use --slots N"),
        (&["worker", "sort -n"], "worker -- sh -c 'sort -n'\n"),
        (&["start"], "with zhit serve"),
        (&["client", "--pol", "a"], "'--pool'"),
        (&["worker", "--max-waiting=4"], "of zhit serve and zhit listen\n"),
        (&["listen", "--max-hits", "4"], "--max-hits is an option of zhit "),
        (&["worker", "-q"], "-q is an option of zhit "),
        (&["--pool", "pdf", "client", "x"], "as in zhit client --pool\n"),
        (
            &["-v", "--slots=2", "worker", "--", "sort"],
            "as in zhit worker --slots\n",
        ),
        (&["-q", "broadcast", "x"], "as in zhit broadcast -q\n"),
        (&["client", "--to", "beta", "x"], "zhit client --on HOST"),
        (&["--to", "beta", "client", "x"], "zhit client --on HOST"),
        (&["broadcast", "--on=beta", "x"], "zhit broadcast --to HOST"),
        (&["status", "--on", "beta"], "zhit ping HOST"),
        (&["drain", "--to", "beta"], "zhit drain HOST"),
        (&["worker", "--on", "beta"], "run this command on that host"),
        (&["serve", "--listen", "a.sock", "./app"], "a.sock -- ./app\n"),
        (&["serve", "./app"], "--listen app.sock -- CMD"),
        (&["serve", "./app", "--listen", "a.sock"], "--listen app.sock -- CMD"),
        (&["serve", "a.sock", "--", "./app"], "--listen app.sock -- CMD"),
        (&["client", "--hold", "sh", "-c", "ls"], "--hold -- sh -c ls\n"),
        (
            &["client", "--hold", "--pool", "a", "make", "all", "--jobs=2"],
            "a -- make all --jobs=2\n",
        ),
        (&["broadcast", "x", "--pol", "a"], "'--pool'"),
    ] {
        let error = usage_error(&host, words);
        assert!(
            error.contains(tip) && error.matches("tip:").count() == 1,
            "{words:?}: {error}"
        );
    }
    let error = usage_error(&host, &["client", "--timeout", "-5s"]);
    assert!(!error.contains("tip:"), "{error}");
    let error = usage_error(&host, &["worker", "--max-waiting", "4"]);
    assert!(!error.contains("--max-hits"), "{error}");
}

#[test]
fn a_brokers_address_leads_to_the_layout() {
    let host = Host::new();
    for line in [
        "broker --bind tcp://*:5555",
        "broker tcp://*:5555",
        "worker --broker tcp://localhost:5555 -- sort",
        "worker --connect tcp://localhost:5555 -- sort",
        "worker --builtin echo --connect localhost:5555",
        "serve --bind=localhost:5555 -- ./app",
        "client --connect tcp://localhost:5555 hello",
        "broadcast --broker localhost:5555 hello",
        "--connect localhost:5555 ping",
    ] {
        let error = usage_error(&host, &line.split(' ').collect::<Vec<_>>());
        assert!(error.contains("see zhit help layout"), "{line}: {error}");
    }
}

#[test]
fn a_flag_in_a_call_shows_how_to_write_arguments() {
    let host = Host::new();
    for (word, tip) in [("-5", ":=-5"), ("--sides=6", "name:=JSON"), ("--pol", "'--pool'")] {
        let error = usage_error(&host, &["client", "--call", "roll", word]);
        assert!(error.contains(tip), "{error}");
    }
}

#[test]
fn a_broadcast_mentions_the_newline_once() {
    let mut host = Host::new();
    host.start_broker(&[]);
    for script in ["exit 1", "exit 2"] {
        host.start_worker(&["--slots", "1", "--on-broadcast", script]);
    }
    host.wait_for_slots(2);
    for (flags, count) in [(&[][..], 1), (&["--stream"], 1), (&["--json"], 0)] {
        let ended = host.zhit(&[&["broadcast", "x"], flags].concat()).run().code(1);
        assert!(!ended.text().contains("newline"));
        assert_eq!(ended.stderr.matches(NEWLINE_HINT).count(), count, "{}", ended.stderr);
    }
    host.stop();
}

#[test]
fn a_broadcast_without_any_broker_names_only_a_few_hosts() {
    let cluster = Cluster::new(&["a", "b", "c", "d", "e", "f"]);
    let ended = cluster.hosts[0].zhit(&["broadcast", "--patience", "1s", "x"]).run();
    ended
        .code(4)
        .says(", nor that of b, nor that of c, nor that of d, nor any on 2 more hosts: ");
}

#[test]
fn a_negated_pattern_is_refused() {
    let host = Host::new();
    for (to, except) in [
        ("--to=*,!db*", "'db*'"),
        ("--to=*, !db*", "'db*'"),
        ("--to=*,-db[1,2]", "'db[1,2]'"),
        ("--to=!alpha", "alpha"),
    ] {
        let error = usage_error(&host, &["broadcast", to, "restart"]);
        assert!(error.contains(&format!("use --except {except}\n")), "{error}");
    }
}

#[test]
fn an_empty_layout_flag_is_refused_but_an_empty_variable_is_not() {
    let host = Host::new();
    for words in [["--layout", "", "check", "-"], ["check", "-", "--layout", ""]] {
        let check = host.zhit(&words).env("ZHIT_LAYOUT", "").stdin("cluster: a");
        check.run().code(2).says("cannot use --layout: it is empty");
    }
    let check = host.zhit(&["check", "-"]).env("ZHIT_LAYOUT", "");
    check.stdin("cluster: a").run().code(0).quiet();
}

#[test]
fn a_misplaced_server_key_gets_a_hint_to_move_it_under_handler() {
    let host = Host::new();
    for key in ["processes", "min_processes"] {
        let layout = format!("cluster: a\npools:\n  p:\n    handler: [cat]\n    {key}: 2\n");
        let check = host.zhit(&["check", "-"]).stdin(layout).run().code(2);
        check.says(&format!("write handler: {{server: [CMD], {key}: VALUE}}"));
    }
}

#[test]
fn check_without_a_file_checks_the_layout_in_use() {
    let host = Host::new();
    host.zhit(&["check"]).run().code(2).says("no layout is in use");
    let file = host.room().join("layout.yaml");
    let check = |text: &str| {
        std::fs::write(&file, text).unwrap();
        host.zhit(&["check"]).env("ZHIT_LAYOUT", &file).run()
    };
    let valid = format!("{} is valid: 0 hosts, 1 pool, 0 guests\n", file.display());
    check("cluster: a\npools: {p: {handler: [cat]}}\n")
        .code(0)
        .wrote(&valid);
    let invalid = check("cluster: a\ncolour: red\n").code(2);
    assert_eq!(invalid.stderr.matches(":2:1: unknown key").count(), 1, "{invalid:?}");
}

#[test]
fn a_socket_that_is_served_gets_no_advice_to_start_a_server() {
    let host = Host::new();
    let other = Host::new();
    let serve = ["serve", "--per-request", "--listen"];
    for (words, program, reason) in [
        (&["listen"][..], &[][..], "it belongs to zhit listen (pid "),
        (&serve, &["--", "cat"], "use the same --cluster and $ZHIT_RUNTIME_DIR"),
    ] {
        let socket = other.room().join(words[0]);
        let socket = socket.to_str().unwrap();
        let process = other.zhit(&[words, &[socket], program].concat()).start();
        eventually("the socket", || std::os::unix::net::UnixStream::connect(socket).ok());
        let client = host.zhit(&["client", "--pool", socket, "--wait", "0", "x"]);
        let error = client.run().code(5).says(reason).stderr;
        assert!(!error.contains("start zhit serve"), "{error}");
        process.end_by(Signal::TERM).code(0);
    }
}

#[test]
fn check_covers_every_cluster() {
    let host = Host::new();
    let check = |text: &str| host.zhit(&["check", "-"]).stdin(text).run();
    let two = "cluster: a\npools: {p: {handler: [cat]}}\n---\ncluster: b\npools: {q: {handler: [cat]}}\n";
    let text = check(two).code(0).text();
    assert!(text.contains("2 pools, 0 guests\nit has 2 clusters: a, b\n"), "{text}");
    check(&format!("{two}colour: red\n")).code(2).says(":6:1: unknown key");
}

#[test(wide("real time"))]
fn a_full_pool_points_to_its_hits() {
    let host = Host::serving(1, &["--builtin", "echo"]);
    let key = host.client(&["--open"]).run().code(0).text();
    host.zhit(&["client", "--wait", "0s", "x"])
        .run()
        .code(5)
        .says("ping --hits\n");
    host.zhit(&["client", "--close", key.trim()]).run().code(0);
    host.stop();
}

#[test(wide("real time"))]
fn a_literal_newline_is_pointed_out_when_the_mark_is_overdue() {
    let host = Host::serving(1, &["--request-end", r"true\necho {mark}", "--", "sh"]);
    let mut client = host.patient_client(&["true"]).start();
    client.wait_for_stderr(r"contains a literal \n; if you meant a newline");
    client.end_by(Signal::TERM);
    host.stop();
}

#[test(wide("needs a terminal"))]
fn a_program_that_wants_the_terminal_is_explained() {
    const HINT: &str = "was stopped because it wants the worker's terminal";
    let host = Host::new();
    let worker = format!(
        "cd $ROOM; echo $$ >pid; exec {} worker --slots 1 --access-log access --on-broadcast sh -- sh 2>log",
        env!("CARGO_BIN_EXE_zhit")
    );
    let terminal = host
        .run_program("script", &["-qec", &worker, "/dev/null"])
        .hold_stdin()
        .start();
    host.wait_for_slots(1);
    for request in ["read word </dev/tty", "stty -echo </dev/tty"] {
        let mut client = host.patient_client(&[request]).start();
        client.wait_for_stderr(HINT);
        client.wait_for_stderr("unless it wants the terminal, kill -CONT");
        client.end_by(Signal::TERM);
    }
    let read = |name| std::fs::read_to_string(host.room().join(name)).unwrap();
    let broadcast = host.zhit(&["broadcast", "--stream", "read word </dev/tty"]).start();
    eventually("the hint in the log", || read("log").contains(HINT).then_some(()));
    broadcast.end_by(Signal::TERM);
    signal(host.wait_for_file("pid").parse().unwrap(), Signal::TERM);
    terminal.wait().code(0);
    assert!(!read("access").contains("terminal"));
    host.stop();
}

#[test(wide("needs a terminal"))]
fn the_bar_makes_no_estimate_before_the_first_answer() {
    let host = Host::serving(
        1,
        &[
            "--on-broadcast",
            "until grep -q '0 of 1' $ROOM/screen; do sleep 0.02; done",
        ],
    );
    let command = format!(
        "stty cols 100 rows 24; {} broadcast --progress always x",
        env!("CARGO_BIN_EXE_zhit")
    );
    let terminal = host
        .run_program("script", &["-qfec", &command])
        .arg(host.room().join("screen"));
    let screen = terminal.env("TERM", "xterm").stdin("").run().code(0).text();
    let (start, _) = screen.split_once("0 of 1").unwrap();
    assert!(start.contains(" 0%") && !start.contains("left"), "{screen}");
    host.stop();
}

#[test]
fn an_interrupted_single_request_mentions_no_later_ones() {
    let host = Host::with_script(1, &[], "echo >$ROOM/began; exec sleep 3600");
    let client = host.patient_client(&[]).stdin(vec![0; 32 << 20]).start();
    host.wait_for_file("began");
    let ended = client.end_by(Signal::TERM).says("request 1 ");
    assert!(!ended.stderr.contains("request 2"), "{}", ended.stderr);
    host.stop();
}
