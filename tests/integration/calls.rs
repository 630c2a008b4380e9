//! `zhit client --call`, `--methods` and `--exit-status`.

use std::fs;

use rustix::process::Signal;
use support::host::{Ended, Host, Process};
use support::site::compile;
use zhit_core::text::NEWLINE_HINT;

pub(crate) fn server() -> String {
    compile("cc", "tests/integration/calls.c", &[])
}

fn shell(host: &Host, script: &str) -> Ended {
    host.run_program("bash", &["-ec", &format!("cd \"$ROOM\"\n{script}")])
        .run()
}

fn serving() -> Host {
    Host::serving(1, &["--server", "--", "env", "NAME=ann", &server()])
}

#[test(wide("CPU time"))]
fn methods_are_listed_and_called() {
    let host = serving();
    let list = host.client(&["--methods"]).run().code(0).text();
    assert!(list.contains("copy(stream source)\n"), "{list}");
    host.client(&["--call", "numbers"]).run().code(0).wrote("1\n2\n3\n4\n");
    host.client(&["--call", "fail", "--exit-status"])
        .run()
        .code(1)
        .says("Broken: on purpose");
    host.zhit(&["client", "--pool", "none", "--wait", "0s", "--methods", "--json"])
        .run()
        .code(5)
        .wrote("{\"error\":{\"message\":\"no reply\"}}\n");
    let script = "zhit client --hold -- sh -ec 'counter=$(zhit client --call create)
        zhit client --object $counter --call advance
        zhit client --call ignore @- < /dev/zero
        zhit client --object $counter --call advance --last'";
    shell(&host, script).code(0).quiet().wrote("1\nann\n2\n");
    host.stop();
}

#[test(wide("CPU time"))]
fn a_download_replaces_its_file_only_on_success() {
    let host = serving();
    let script = "mkdir files; cd files; head -c 10000000 /dev/urandom > in; echo old > out; chmod 640 out; ln -s out link; mkfifo pipe
        zhit client --call fail --into link || cat out
        for method in name numbers; do zhit client --call $method --into link > /dev/null || cat out; done
        zhit client --call copy @- --into link < in; cmp in out; stat -c %a out
        zhit client --call copy @in --into pipe & cmp in pipe; wait $!
        zhit client --call ignore @- < /dev/zero
        ls -AF";
    shell(&host, script)
        .code(0)
        .wrote("old\nold\nold\n640\nann\nin\nlink@\nout\npipe|\n");
    host.stop();
}

#[test(wide("CPU time"))]
fn without_a_piece_into_empties_the_file_only_with_allow_empty_and_a_fitting_result() {
    let host = Host::serving(1, &["--", "sh", "-c", "cat \"$ROOM/reply\""]);
    let file = host.room().join("out").display().to_string();
    for (values, code, content) in [(["false", "-1", "42"], 1, "old"), (["null", "true", "0"], 0, "")] {
        for value in values {
            fs::write(&file, "old").unwrap();
            fs::write(host.room().join("reply"), format!("{{\"value\":{value}}}\n")).unwrap();
            let words = ["--call", "export", "--into", &file];
            let ended = host.client(&words).run().code(1);
            if code == 0 {
                ended.says("add --allow-empty");
            }
            assert_eq!(fs::read_to_string(&file).unwrap(), "old", "{value}");
            host.client(&words).arg("--allow-empty").run().code(code);
            assert_eq!(fs::read_to_string(&file).unwrap(), content, "{value}");
        }
    }
    host.stop();
}

#[test(wide("CPU time"))]
fn no_empty_keeps_the_file_unless_bytes_arrive() {
    let server = r#"if grep -q export; then cat "$ROOM/pieces"; fi; echo '{"value":null}'"#;
    let host = Host::serving(1, &["--", "sh", "-c", server]);
    let file = host.room().join("out").display().to_string();
    let export = |pieces: &str, flags: &[&str]| {
        fs::write(host.room().join("pieces"), pieces).unwrap();
        host.client(&[&["--call", "export", "--into", &file], flags].concat())
            .run()
    };
    let empty_piece = "{\"piece\":0}\n";
    fs::write(&file, "old").unwrap();
    for pieces in ["", empty_piece] {
        export(pieces, &["--no-empty"]).code(1).says("produced no bytes");
        assert_eq!(fs::read_to_string(&file).unwrap(), "old");
    }
    export(&format!("{{\"piece\":3}}\nnew{empty_piece}"), &["--no-empty"])
        .code(0)
        .quiet();
    assert_eq!(fs::read_to_string(&file).unwrap(), "new");
    export(empty_piece, &[]).code(0).quiet();
    assert_eq!(fs::read_to_string(&file).unwrap(), "");
    host.stop();
}

#[test]
fn an_endless_reply_of_a_plain_program_is_refused() {
    let host = Host::serving(1, &["--", "yes"]);
    host.client(&["--methods"])
        .run()
        .code(1)
        .says("use a plain zhit client")
        .wrote("");
    host.stop();
}

#[test(wide("CPU time"))]
fn a_socket_path_selects_the_pool_that_currently_serves_it() {
    let mut host = Host::new();
    host.start_broker(&[]);
    let socket = host.room().join("app.sock").display().to_string();
    let serve = |name: &str, flags: &[&str]| -> Process {
        let program = server();
        let words = [&["serve", "--listen", &socket], flags, &["--", &program]].concat();
        host.zhit(&words).env("NAME", name).start()
    };
    let ask = |flags: &[&str]| {
        host.zhit(&[&["client", "--pool", &socket, "--call", "name"], flags].concat())
            .run()
    };
    let old = serve("old", &[]);
    let hit = host.patient_client(&["--pool", &socket, "--open"]).run().code(0).text();
    shell(&host, "zhit client --pool app.sock --wait 0s --methods")
        .code(5)
        .says("write --pool ./app.sock");
    fs::remove_file(&socket).expect("a socket");
    let new = serve("new", &[]);
    ask(&["--wait", "1m"]).code(0).wrote("new\n");
    ask(&["--hit", hit.trim()]).code(0).wrote("old\n");
    new.end_by(Signal::TERM).code(0);
    let mut named = serve("named", &["--pool", "web"]);
    named.wait_for_stderr("ready");
    ask(&["--wait", "0s"]).code(5).says("no private pool");
    host.client(&["--close", hit.trim()]).run().code(0);
    named.end_by(Signal::TERM);
    old.end_by(Signal::TERM);
    host.stop();
}

#[test(wide("CPU time"))]
fn exit_status_distinguishes_program_failures_from_zhit_failures() {
    let host = Host::serving(1, &["--", "sh"]);
    for (words, code) in [
        (&["true"][..], 0),
        (&["true", "exit 5", "exit 6"], 5),
        (&["kill -9 $$"], 137),
        (&["--timeout", "50ms", "exec sleep 600"], 255),
        (&["--pool", "none", "--wait", "0s", "true"], 255),
        (&["--no-such-flag"], 255),
    ] {
        host.zhit(&[&["client", "--exit-status"], words].concat())
            .run()
            .exited(code);
    }
    host.stop();
}

#[test]
fn several_silent_failures_get_one_hint() {
    let host = Host::serving(1, &["--", "sh", "-c", "read line"]);
    let stderr = host.client(&["a", "b"]).run().code(1).says("request 2").stderr;
    assert_eq!(stderr.matches(NEWLINE_HINT).count(), 1, "{stderr}");
    host.stop();
}

#[test(wide("CPU time"))]
fn a_long_list_is_printed_without_a_tree_of_its_values() {
    let host = Host::serving(
        1,
        &[
            "--",
            "sh",
            "-c",
            "read -r request; case $request in *close*) echo '{\"value\":null}';; *) cat \"$ROOM/reply\";; esac",
        ],
    );
    let count = 1_500_000;
    let list = format!("[{}0]", "0,".repeat(count));
    fs::write(host.room().join("reply"), format!("{{\"value\":{list}}}\n")).unwrap();
    // The client cannot exit while its output is unread, so its memory can still be measured. Parsing the list into a
    // tree would take 40 bytes per number.
    let script = "mkfifo pipe; zhit client --call list > pipe & exec < pipe
        head -c 1 > /dev/null; awk '/VmHWM/ { print $2 }' /proc/$!/status; cat > /dev/null; wait $!";
    let peak_kib: usize = shell(&host, script).code(0).text().trim().parse().unwrap();
    assert!(peak_kib * 1024 < count * 40, "{peak_kib} KiB");
    host.stop();
}
