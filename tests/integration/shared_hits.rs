//! Hits that several commands share: `zhit client` with `--hold`, `--open`, `--hit` and `--close`.

use std::io::Write as _;

use rustix::process::Signal;
use support::host::{AMPLE, Host, NEVER, Start, eventually};

/// A script that answers each line with the line itself, its line number and the script's pid.
const COUNTER: &str = "n=0; while read -r line; do n=$((n+1)); echo \"$line $n $$\"; done";

fn host_with_counter() -> Host {
    Host::with_script(2, &["--framing", "lines"], COUNTER)
}

fn wait_for_idle(host: &Host) {
    host.wait_for("idle slots", |pong| pong.workers.iter().all(|worker| worker.busy == 0));
}

/// Builds a `zhit client --hold` command that runs a bash script, in which `$ZHIT` is the zhit binary.
fn hold(host: &Host, script: &str) -> Start {
    let script = format!("ZHIT={}; {script}", env!("CARGO_BIN_EXE_zhit"));
    host.patient_client(&["--hold", "--", "bash", "-c", &script])
}

/// Opens a Hit with these flags, and returns its name.
fn open(host: &Host, flags: &[&str]) -> String {
    let arguments = [&["--open"], flags].concat();
    let name = host.client(&arguments).run().code(0).quiet().text();
    assert!(
        name.starts_with("alpha/") && name.len() == "alpha/".len() + 33,
        "{name}"
    );
    name.trim().to_owned()
}

#[test]
fn commands_of_one_hold_share_a_hit() {
    let host = host_with_counter();
    let ended = hold(&host, "$ZHIT client a; $ZHIT client b c; echo $ZHIT_HIT; exit 3").run();
    let text = ended.code(3).quiet().text();
    let lines: Vec<Vec<&str>> = text.lines().map(|line| line.split(' ').collect()).collect();
    assert!(
        lines[0].starts_with(&["a", "1"]) && lines[1].starts_with(&["b", "2"]),
        "{text}"
    );
    assert!(
        lines[2].starts_with(&["c", "3"]) && lines[3][0].starts_with("alpha/"),
        "{text}"
    );
    assert!(
        lines[..3].iter().all(|line| line[2] == lines[0][2]),
        "one process: {text}"
    );
    wait_for_idle(&host);
    host.wait_for_handlers_to_end();
    let next = host.client(&["a"]).run().code(0).text();
    assert!(next.starts_with("a 1 "), "the next Hit has a new process: {next}");
    host.stop();
}

#[test]
fn a_holder_exits_with_the_code_of_its_command() {
    let host = host_with_counter();
    hold(&host, "exit 0").run().code(0).quiet();
    hold(&host, "kill -KILL $$").run().code(137);
    // Signal only the holder, which must forward the signal to its command.
    for signal in [Signal::TERM, Signal::INT] {
        let script = "trap 'echo signalled; kill $!; exit 7' TERM INT; echo up; sleep 1000 >/dev/null 2>&1 & wait";
        let mut holder = hold(&host, script).start();
        holder.wait_for_stdout(3);
        holder.signal(signal);
        holder.wait().code(7).wrote("up\nsignalled\n");
    }
    wait_for_idle(&host);
    host.stop();
}

#[test]
fn two_clients_of_one_hit_take_turns() {
    let host = host_with_counter();
    let text = hold(&host, "$ZHIT client a & $ZHIT client b & wait")
        .run()
        .code(0)
        .quiet()
        .text();
    let mut seconds: Vec<&str> = text.lines().filter_map(|line| line.split(' ').nth(1)).collect();
    seconds.sort_unstable();
    assert_eq!(seconds, ["1", "2"], "{text}");
    host.stop();
}

#[test]
fn killing_a_holder_ends_its_hit_and_its_command() {
    let host = host_with_counter();
    let script =
        "trap 'echo TERM > $ROOM/signal; kill $!; exit' TERM; $ZHIT client a; sleep 1000 >/dev/null 2>&1 & wait";
    let mut holder = hold(&host, script).start();
    holder.wait_for_stdout(4);
    holder.signal(Signal::KILL);
    // The ttl outlasts the test, so only the holder's death can end the Hit.
    wait_for_idle(&host);
    assert_eq!(host.wait_for_file("signal"), "TERM", "the signal that ends the command");
    holder.wait().code(137);
    let next = host.client(&["a"]).run().code(0).text();
    assert!(next.starts_with("a 1 "), "the next Hit has a new process: {next}");
    host.stop();
}

/// An interactive shell or interpreter keeps running after Ctrl-C, so its Hit must survive too.
#[test(wide("CPU time"))]
fn ctrl_c_interrupts_only_the_command_of_a_holder() {
    let host = host_with_counter();
    // The script counts fifty signals. Sending that many takes longer than the window in which zhit treats repeated
    // signals as one.
    let script = "n=0; trap 'n=$((n+1))' INT; echo >$ROOM/up; while [ $n -lt 50 ]; do sleep 1000; done; echo >$ROOM/counted; \
                  trap '' INT; $ZHIT client a >$ROOM/answer";
    std::fs::write(host.room().join("hold.sh"), script).expect("a file");
    let command = "exec $ZHIT client --hold -- sh $ROOM/hold.sh";
    let terminal = host.run_program("script", &["-qec", command, "/dev/null"]);
    let mut terminal = terminal.env("ZHIT", env!("CARGO_BIN_EXE_zhit")).hold_stdin().start();
    let mut keys = terminal.stdin.take().expect("stdin is a pipe");
    host.wait_for_file("up");
    eventually("fifty signals", || {
        let (written, is_counted) = (keys.write_all(b"\x03"), host.room().join("counted").exists());
        // The write may fail if the script has exited since the last check.
        assert!(written.is_ok() || is_counted, "the terminal does not read: {written:?}");
        is_counted.then_some(())
    });
    terminal.wait().code(0);
    let answer = std::fs::read_to_string(host.room().join("answer")).expect("a file");
    assert!(answer.starts_with("a 1 "), "{answer}");
    wait_for_idle(&host);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_hold_survives_its_broker_but_not_its_worker() {
    let mut host = Host::new();
    host.start_worker(&["--framing", "lines", "--", "sh", "-c", COUNTER]);
    host.wait_for_slots(1);
    let script = "trap 'echo ended; kill $!; exit' TERM; trap 'echo no' INT; $ZHIT client a; \
                  until [ -e $ROOM/go ]; do sleep 0.02; done; $ZHIT client b; sleep 1000 >/dev/null 2>&1 & \
                  until wait; do :; done";
    let mut holder = hold(&host, script).start();
    holder.wait_for_stdout(4);
    let broker = host.elected_broker().expect("a broker");
    let number = i32::try_from(broker)
        .ok()
        .and_then(rustix::process::Pid::from_raw)
        .expect("a pid");
    rustix::process::kill_process(number, Signal::KILL).expect("the broker runs");
    eventually("the next broker", || {
        host.elected_broker().filter(|next| *next != broker)
    });
    host.make_file("go");
    holder.wait_for_stdout(13);
    // The command survives SIGINT, but must still be terminated when its Hit is lost.
    holder.signal(Signal::INT);
    holder.wait_for_stdout(16);
    let mut worker = host.take_worker();
    worker.signal(Signal::KILL);
    let ended = holder.wait().code(6);
    assert!(ended.text().ends_with("ended\n"), "{}", ended.text());
    ended
        .says("the Hit was lost")
        .says("--hold cannot see which requests ran");
    worker.wait();
    host.stop();
}

/// Rule H5: a client reports only on its own requests, and `--close` says that it cannot tell which requests ran.
#[test]
fn commands_do_not_claim_that_requests_of_earlier_commands_never_ran() {
    let host = Host::with_script(
        1,
        &["--framing", "lines"],
        "read -r line; echo $line; read -r line; exit 3",
    );
    let name = open(&host, &[]);
    host.client(&["--hit", &name, "a"]).run().code(0).wrote("a\n");
    host.client(&["--hit", &name, "b"]).run().code(1).says("exit 3");
    wait_for_idle(&host);
    let late = host.client(&["--hit", &name, "c"]).run().code(6);
    late.says("; this command sent no request\n");
    let closed = host.client(&["--close", &name]).run().code(6);
    closed.says("; --close cannot see which requests ran");
    host.stop();
}

#[test(wide("CPU time"))]
fn separate_commands_can_open_use_and_close_a_hit() {
    let host = host_with_counter();
    let name = open(&host, &[]);
    let first = host.client(&["--hit", &name, "a"]).run().code(0).quiet().text();
    assert!(first.starts_with("a 1 "), "{first}");
    let second = host.client(&["b"]).env("ZHIT_HIT", &name).run().code(0).quiet().text();
    assert!(second.starts_with("b 2 "), "{second}");
    assert_eq!(first.rsplit(' ').next(), second.rsplit(' ').next(), "one process");
    host.client(&["--close", &name]).run().code(0).quiet().wrote("");
    wait_for_idle(&host);
    host.client(&["--hit", &name, "c"])
        .run()
        .code(6)
        .wrote("")
        .says("there is no such Hit here");
    host.client(&["--close", &name])
        .run()
        .code(6)
        .says("there is no such Hit here");
    host.stop();
}

#[test(wide("real time"))]
fn an_unused_hit_ends_after_its_ttl() {
    let host = host_with_counter();
    let name = open(&host, &["--ttl", AMPLE]);
    wait_for_idle(&host);
    host.client(&["--hit", &name, "a"])
        .run()
        .code(6)
        .says("there is no such Hit here");
    host.stop();
}

#[test(wide("real time"))]
fn a_command_changes_the_ttl_only_if_it_names_one() {
    let host = Host::with_script(1, &[], "sleep 3.5; echo $ZHIT_SEQ");
    let name = open(&host, &["--ttl", NEVER]);
    // The request outlasts the new ttl, so the client must adapt its heartbeats.
    let shortens = host.client(&["--hit", &name, "--ttl", AMPLE, "a"]);
    shortens.run().code(0).quiet().wrote("1\n");
    host.client(&["--hit", &name, "b"]).run().code(0).quiet().wrote("2\n");
    wait_for_idle(&host);
    host.stop();
}

/// Anyone who can reach a broker can read the ids of its Hits, so an id must not allow sending requests. It does allow
/// closing the Hit.
#[test]
fn the_id_that_ping_shows_can_close_a_hit_but_not_use_it() {
    let host = host_with_counter();
    let name = open(&host, &[]);
    let ping = |arguments: &[&str]| {
        host.zhit(&[&["ping", "alpha/w1"], arguments].concat())
            .run()
            .code(0)
            .text()
    };
    let id = &name[.."alpha/".len() + 16];
    let shown = ping(&["--format", "json"]);
    assert!(shown.contains(&format!(r#""hit":"{id}""#)), "{shown}");
    let all = shown + &ping(&[]);
    assert!(!all.contains(&name[id.len()..]), "the rest of the key is secret: {all}");
    host.client(&["--hit", id, "a"])
        .run()
        .code(2)
        .says("32 hexadecimal digits");
    let elsewhere = id.replace("alpha", "beta");
    host.client(&["--close", &elsewhere])
        .run()
        .code(2)
        .says("there is no host beta; known hosts: alpha");
    host.client(&["--close", "alpha/0011"])
        .run()
        .code(2)
        .says("32 hexadecimal digits");
    host.client(&["--close", id]).run().code(0).quiet().wrote("");
    wait_for_idle(&host);
    host.client(&["--close", id])
        .run()
        .code(6)
        .says("there is no such Hit here");
    host.stop();
}

#[test]
fn invalid_names_of_hits_are_refused() {
    let host = host_with_counter();
    for (name, hint) in [
        ("alpha", "HOST/HEX"),
        ("alpha/12", "32 hexadecimal digits"),
        (
            "beta/00112233445566778899aabbccddeeff",
            "from alpha: no layout has the address of beta",
        ),
    ] {
        host.client(&["--hit", name, "a"]).run().code(2).says(hint);
        host.client(&["a"]).env("ZHIT_HIT", name).run().code(2).says(hint);
    }
    host.client(&["--hold"]).run().code(2).says("REQUEST");
    host.client(&["--open", "a"]).run().code(2).says("--open");
    host.stop();
}

/// Rule O8: if a client dies while sending a request, the slot stops that request and tells the next client.
#[test(wide("real time"))]
fn an_incomplete_request_is_stopped_and_reported_to_the_next_client() {
    let host = Host::with_script(1, &["--grace", "200ms"], "cat; echo end");
    let name = open(&host, &[]);
    let mut first = host.client(&["--hit", &name]).hold_stdin().start();
    let stdin = first.stdin.as_mut().expect("stdin is a pipe");
    stdin.write_all(b"half of it").expect("the client reads");
    first.wait_for_stdout(10);
    first.signal(Signal::KILL);
    first.wait().code(137);
    let second = host.client(&["--wait", "20s", "--hit", &name, "whole"]).run().code(0);
    second.says("request 1 of the previous client").wrote("wholeend\n");
    host.client(&["--close", &name]).run().code(0);
    host.stop();
}

/// Rule O8: when a client exits, its running request continues, but its queued requests never run.
#[test]
fn the_next_client_learns_what_became_of_the_last_clients_requests() {
    let script = "read -r line; echo $line > $ROOM/$line; until [ -e $ROOM/go ]; do sleep 0.01; done; echo $ZHIT_SEQ";
    let host = Host::with_script(1, &[], script);
    let name = open(&host, &[]);
    let mut first = host.client(&["--hit", &name, "a\n", "b\n", "c\n"]).start();
    host.wait_for_file("a");
    first.signal(Signal::TERM);
    first.wait().code(143).wrote("").says("interrupted; ");
    let mut second = host.client(&["--hit", &name, "d\n"]).start();
    second.wait_for_stderr("the previous client has left while its request 1 ran; the reply was discarded");
    host.make_file("go");
    second
        .wait()
        .code(0)
        .wrote("4\n")
        .says("requests 2 to 3 of the previous client never ran");
    assert!(!host.room().join("b").exists(), "a waiting request never runs");
    host.client(&["--close", &name]).run().code(0).quiet();
    host.stop();
}

#[test]
fn a_deadline_ends_a_request_but_not_the_shared_hit() {
    let host = Host::with_script(1, &[], "read -r line; [ $line = quick ] || sleep 1000; echo $ZHIT_SEQ");
    let name = open(&host, &[]);
    let late = host.client(&["--hit", &name, "--timeout", "200ms", "slow\n"]).run();
    late.code(124).says("request 1");
    host.client(&["--hit", &name, "quick\n"])
        .run()
        .code(0)
        .quiet()
        .wrote("2\n");
    host.client(&["--close", &name]).run().code(0);
    host.stop();
}

#[test(wide("real time"))]
fn a_hit_has_the_ttl_of_its_current_client() {
    let host = Host::with_script(1, &[], "sleep 3.5; echo $ZHIT_SEQ");
    let name = open(&host, &["--ttl", AMPLE]);
    host.client(&["--hit", &name, "x"]).run().code(0).quiet().wrote("1\n");
    wait_for_idle(&host);
    host.stop();
}

/// Ctrl-Z stops the holder, but the slot only checks that the holder's process still exists.
#[test(wide("real time"))]
fn a_stopped_holder_keeps_its_hit() {
    let host = host_with_counter();
    let script = "$ZHIT client a; echo up > $ROOM/up; until [ -e $ROOM/go ]; do sleep 0.02; done; sleep 2.5; $ZHIT client b; \
                  echo over > $ROOM/over";
    let command = format!("ZHIT={}; {script}", env!("CARGO_BIN_EXE_zhit"));
    let mut holder = host
        .client(&["--hold", "--ttl", "1s", "--", "bash", "-c", &command])
        .start();
    host.wait_for_file("up");
    holder.signal(Signal::STOP);
    host.make_file("go");
    host.wait_for_file("over");
    holder.signal(Signal::CONT);
    let text = holder.wait().code(0).quiet().text();
    assert!(text.contains("b 2 "), "{text}");
    host.stop();
}

#[test]
fn a_holder_reports_why_its_hit_has_ended() {
    let mut host = Host::serving(1, &["--grace", "0s", "--builtin", "hello"]);
    let mut holder = hold(&host, "$ZHIT client a; exec sleep 1000 >/dev/null 2>&1").start();
    holder.wait_for_stdout(6);
    host.take_worker().end_by(Signal::TERM).code(0);
    holder.wait().code(6).says("its worker was asked to end");
    host.stop();
}

#[test]
fn a_hit_whose_key_cannot_be_printed_ends() {
    let host = Host::serving(1, &["--builtin", "whoami"]);
    let script = r#"exec "$0" client --open >/dev/full"#;
    let open = host.run_program("sh", &["-c", script, env!("CARGO_BIN_EXE_zhit")]);
    open.run().code(2);
    host.patient_client(&["x"]).run().code(0);
    host.stop();
}
