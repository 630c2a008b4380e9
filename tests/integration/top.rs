//! `zhit top`, with and without a terminal.

use std::io::Write as _;

use rustix::process::{Pid, Signal, kill_process};
use support::host::{Host, Process};

/// Starts `zhit top` in an 80 × 24 terminal, and waits for its first screen. When it exits, the shell prints its exit
/// code and the terminal's settings.
fn watch(host: &Host, fault: &str) -> Process {
    let script =
        "trap : INT; stty rows 24 cols 80; sh -c 'echo $$ > $ROOM/pid; exec zhit top'; echo \"exit $?\"; stty -a";
    std::fs::write(host.room().join("watch.sh"), script).expect("a file");
    let terminal = host.run_program("script", &["-qec", "sh $ROOM/watch.sh", "/dev/null"]);
    let mut terminal = terminal
        .env("TERM", "xterm")
        .env("ZHIT_FAULT", fault)
        .hold_stdin()
        .start();
    terminal.wait_for_line("q quit");
    terminal
}

#[test(wide("CPU time"))]
fn the_terminal_is_restored_however_the_command_ends() {
    let host = Host::serving(2, &["--pool", "pages", "--builtin", "hello"]);
    let type_keys = |keys: &[u8], terminal: &mut Process| {
        let stdin = terminal.stdin.as_mut().expect("stdin is a pipe");
        stdin.write_all(keys).expect("the terminal reads");
    };
    for (how, code) in [("q", 0), ("\x03", 130), ("SIGTERM", 143), ("panic", 101)] {
        let mut terminal = watch(&host, if how == "panic" { "Drawn=panic" } else { "" });
        match how {
            "panic" => {}
            "SIGTERM" => {
                let pid = host.wait_for_file("pid").parse().ok().and_then(Pid::from_raw);
                kill_process(pid.expect("a pid"), Signal::TERM).expect("the command runs");
            }
            keys => type_keys(keys.as_bytes(), &mut terminal),
        }
        let shown = terminal.wait().text();
        let (screen, after) = shown.split_once("\x1b[?1049l").expect("the second screen ends");
        assert!(
            screen.contains("\x1b[?1049h") && screen.contains("pages"),
            "{how:?}: {screen:?}"
        );
        assert!(
            shown.rfind("\x1b[?25h") > shown.rfind("\x1b[?25l"),
            "{how:?} shows the cursor: {shown:?}"
        );
        assert!(after.contains(&format!("exit {code}\r\n")), "{how:?}: {after}");
        for setting in ["icanon", "echo", "isig"] {
            let is_on = after.split_whitespace().any(|word| word == setting);
            assert!(is_on, "{how:?}: {setting}: {after}");
        }
    }
    host.stop();
}

#[test]
fn top_prints_plain_text_without_a_terminal() {
    let host = Host::serving(2, &["--pool", "pages", "--builtin", "echo"]);
    host.client(&["--pool", "pages", "a", "b", "c"]).run().code(0);
    host.wait_for_slots(2);
    let watch = ["top", "--count", "2", "--interval", "100ms"];
    let text = host.zhit(&watch).run().code(0).quiet().text();
    assert_eq!(
        text.matches("default: 1 host, 2 slots: 2 idle, 0 busy; 0 waiting\n")
            .count(),
        2,
        "{text}"
    );
    assert!(text.contains("\npages      2     2     0        0  "), "{text}");
    assert!(
        text.contains("no slow requests") && text.contains("no clients waiting"),
        "{text}"
    );
    Host::new()
        .zhit(&watch)
        .run()
        .code(4)
        .says("no broker is running there");
    host.stop();
}
