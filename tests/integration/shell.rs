//! What shell users rely on: progress, `--json`, completions, and warnings about generated layouts.

use std::fs;

use rustix::process::Signal;
use support::host::Host;

#[test]
fn json_is_short_for_format_json() {
    let host = Host::serving(1, &[]);
    for words in [&["client", "--wait", "1m", "a"][..], &["ping"], &["broadcast", "stats"]] {
        let text = host.zhit(words).arg("--json").run().text();
        assert!(text.starts_with('{'), "{words:?}: {text}");
    }
    host.stop();
}

#[test]
fn completions_prints_the_shipped_scripts_even_without_a_valid_layout() {
    let host = Host::new();
    for (shell, file) in [("bash", "zhit.bash"), ("zsh", "_zhit"), ("fish", "zhit.fish")] {
        let script = fs::read_to_string(format!("{}/completions/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap();
        host.zhit(&["completions", shell])
            .env("ZHIT_LAYOUT", "/none")
            .run()
            .code(0)
            .quiet()
            .wrote(&script);
    }
}

#[test]
fn a_decimal_mode_causes_a_warning() {
    let host = Host::new();
    let check = |mode: &str| {
        let layout = format!("cluster: a\npools: {{b: {{handler: [cat], listen: {{address: s, mode: {mode}}}}}}}");
        host.zhit(&["check", "-"]).stdin(layout).run().code(0)
    };
    check("432").says("every user").says("mode: \"0660\"");
    check("\"0660\"").quiet();
    let socket = host.room().join("s");
    host.zhit(&["listen", socket.to_str().unwrap(), "--mode", "416", "--", "true"])
        .run()
        .code(0)
        .says("mode: \"0640\"");
}

#[test]
fn a_truncated_layout_does_not_replace_the_handler() {
    let mut host = Host::new();
    let layout = host.room().join("layout.yaml");
    fs::write(
        &layout,
        "cluster: default\npools: {default: {handler: [sh], request_end: 'echo {mark}'}}",
    )
    .unwrap();
    let worker = host.zhit(&["worker"]).env("ZHIT_LAYOUT", &layout).start();
    host.add_worker(worker);
    host.wait_for_slots(1);
    for (pools, log, reply) in [
        ("", "would lose its handler", "a\n"),
        ("{default: {handler: {builtin: hello}}}", "get its handler", "World\n"),
    ] {
        fs::write(&layout, format!("cluster: default\npools: {pools}\n")).unwrap();
        host.worker().signal(Signal::HUP);
        host.worker().wait_for_stderr(log);
        host.patient_client(&["echo a"]).run().code(0).wrote(reply);
    }
    host.stop();
}

#[test(wide("real time"))]
fn progress_counts_answers_rather_than_sent_requests() {
    let host = Host::with_script(2, &[], "[ $(cat) = a ] || exec sleep 1000");
    fs::write(host.room().join("lines"), "a\nb\nc\nd\n").unwrap();
    let clients = [("a b c d", "1 of 4 requests"), ("--lines <$ROOM/lines", "25%")].map(|(input, wanted)| {
        let line = format!(
            "exec {} client --wait 1m --progress always {input}",
            env!("CARGO_BIN_EXE_zhit")
        );
        (host.run_program("sh", &["-c", &line]).start(), wanted)
    });
    for (mut client, wanted) in clients {
        client.wait_for_stderr(wanted);
        client.end_by(Signal::TERM);
    }
    host.stop();
}

#[test(wide("real time"))]
fn the_progress_bar_is_hidden_while_typing_and_in_pipelines() {
    let host = Host::new();
    let cases = [
        ("a", true),
        ("a | cat", false),
        ("--lines", false),
        ("--progress always a | cat", true),
    ];
    let terminals = cases.map(|(rest, has_bar)| {
        let line = format!(
            "{} client --local --handler 'sleep 3' {rest}",
            env!("CARGO_BIN_EXE_zhit")
        );
        let terminal = host.run_program("script", &["-qec", &line, "/dev/null"]);
        (terminal.env("TERM", "xterm").stdin("a\n").start(), rest, has_bar)
    });
    for (terminal, rest, has_bar) in terminals {
        let text = terminal.wait().code(0).text();
        assert_eq!(text.contains("client  "), has_bar, "{rest}: {text:?}");
    }
}
