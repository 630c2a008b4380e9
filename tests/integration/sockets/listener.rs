//! `zhit listen`: its socket and options, and how it handles clients and servers that break the protocol.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;

use rustix::process::{Gid, getegid, geteuid, getgroups};
use support::host::{AMPLE, Host};
use support::site::{Client, Reply, SocketHost, compile, text};

#[test]
fn an_invalid_frame_ends_only_its_own_hit_and_gives_a_reason() {
    let site = SocketHost::new(2, &[], &[]);
    let mut good = site.connect();
    assert!(text(good.ask(b"t")).ends_with("request 1"));
    for (bytes, error) in [
        (&b"E\xff\xff\xff\xffabc"[..], "claims 4294967295 bytes"),
        (
            b"H\0\0\0\x0btimout=5s\n\n",
            "the options are pool, wait, timeout, label",
        ),
        (b"H\0\xff\xff\xff", "too long"),
        (b"C\0\0\0\x03abc", "too few"),
    ] {
        let mut client = site.connect();
        client.write_raw(bytes);
        let over = client.over();
        assert!(over.code == 2 && over.text.contains(error), "{over:?}");
        assert_eq!(client.reply(), Reply::End);
    }
    // A truncated frame ends its Hit, but a frame of an unknown type is ignored.
    let mut half = site.connect();
    half.write_raw(b"E\0\0\0\x09half");
    assert_matches!(half.finish_raw()[..], [b'X', ..]);
    let mut strange = site.connect();
    strange.write_raw(b"?\0\0\0\x04what");
    assert!(text(strange.ask(b"t")).ends_with("request 1"));
    assert!(text(good.ask(b"t")).ends_with("request 2"));
    drop((good, strange));
    site.stop();
}

#[test]
fn clients_that_do_not_read_or_write_slowly_do_not_disturb_others() {
    let site = SocketHost::new(3, &[], &[]);
    let mut not_reading = site.connect();
    not_reading.send(b"b1000000000");
    let mut writing_slowly = site.connect();
    for byte in b"E\0\0\0\x01t" {
        writing_slowly.write_raw(&[*byte]);
        assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
    }
    assert!(text(writing_slowly.reply()).ends_with("request 1"));
    assert!(site.listener.peak_kib() < 12 * 1024 && site.host.peak_kib() < 12 * 1024);
    drop((not_reading, writing_slowly));
    site.host.wait_for_slots(3);
    site.stop();
}

#[test(wide("real time"))]
fn errors_name_servers_that_do_not_answer() {
    let assert_error = |worker: &[&str], timeout: &str, expected: &str| {
        let site = SocketHost::of(Host::serving(1, worker), &["--timeout", timeout]);
        let mut client = site.connect();
        let error = match client.ask(b"t") {
            Reply::Failed(_, why) => why,
            Reply::Over(over) => over.text,
            other => panic!("{other:?}"),
        };
        assert!(error.contains(expected), "{error}");
        drop(client);
        site.stop();
    };
    let closes = compile("cc", "tests/support/site/closes.c", &[]);
    assert_error(
        &["--grace", "200ms", "--server", "--", &closes],
        "20s",
        "closes each connection at once",
    );
    // This server never accepts a connection.
    let timing = [
        "--grace",
        "200ms",
        "--interval",
        "50ms",
        "--liveness",
        "80",
        "--patience",
        "50ms",
    ];
    assert_error(
        &[&timing, &["--server", "--", "sleep", "60"][..]].concat(),
        "20s",
        "has taken no connection for 50ms",
    );
    assert_error(
        &["--server", "--", "./not-there"],
        "20s",
        "cannot start \"./not-there\"",
    );
    assert_error(
        &["--grace", "200ms", "--connect", "/nowhere/socket"],
        "20s",
        "cannot connect to the server at /nowhere/socket",
    );
}

/// Returns a group that this user may assign to a file. Prefers one that differs from the default group for new files.
fn other_group() -> u32 {
    let first = getegid().as_raw();
    if geteuid().is_root() {
        return first + 1;
    }
    let all = getgroups().expect("the groups of this user");
    all.into_iter()
        .map(Gid::as_raw)
        .find(|group| *group != first)
        .unwrap_or(first)
}

#[test]
fn the_flags_set_the_group_and_mode_of_the_socket() {
    let group = other_group();
    let mut site = SocketHost::new(1, &[], &["--mode", "640", "--group", &group.to_string()]);
    site.listener
        .wait_for_stderr("cannot connect to the socket; add --mode 660");
    let found = fs::symlink_metadata(site.path()).expect("the socket");
    assert_eq!((found.mode() & 0o777, found.gid()), (0o640, group));
    let path = site.path();
    let second = site.host.zhit(&["listen", path.to_str().expect("a path")]).run();
    second.code(2).says("another process listens on");
    assert!(UnixStream::connect(&path).is_ok(), "the first listener still accepts");
    let unknown = site.host.zhit(&["listen", "x", "--group", "no-such-group"]).run();
    unknown.code(2).says("there is no group no-such-group");
    site.stop();
}

#[test]
fn a_listener_does_not_replace_a_file() {
    let host = Host::new();
    let file = host.room().join("notes");
    fs::write(&file, "my notes").expect("a file");
    let refused = host.zhit(&["listen"]).arg(&file).run();
    refused.code(2).says("notes exists and is not a socket; move it away");
    assert_eq!(fs::read_to_string(&file).expect("the file"), "my notes");
    host.stop();
}

#[test(wide("real time"))]
fn the_log_names_each_caller_of_a_burst_that_got_no_slot() {
    let mut site = SocketHost::new(1, &[], &[]);
    let mut first = site.connect();
    first.ask(b"t");
    let labels: Vec<_> = (0..40).map(|number| format!("/order/{number}")).collect();
    let ask = |label: &String| {
        let mut caller = site.connect();
        caller.choose(&format!("wait={AMPLE}\nlabel={label}"));
        caller.send(b"t");
        caller
    };
    let callers: Vec<_> = labels.iter().map(ask).collect();
    for (mut caller, label) in callers.into_iter().zip(&labels) {
        assert_eq!(caller.over().code, 5);
        site.listener.wait_for_stderr(&format!("{label}: no slot"));
    }
    drop(first);
    site.stop();
}

#[test]
fn a_listener_without_a_broker_names_the_one_that_runs_with_other_settings() {
    let mut site = SocketHost::of(Host::serving(1, &[]), &["--cluster", "mistyped", "--wait", "100ms"]);
    let mut caller = site.connect();
    caller.send(b"t");
    assert_eq!(caller.over().code, 4);
    site.listener
        .wait_for_stderr("zhit runs here with other settings; to use them: ");
    drop(caller);
    site.stop();
}

#[test(wide("real time"))]
fn clients_can_choose_pool_and_wait() {
    let site = SocketHost::new(1, &["--pool", "web"], &[]);
    let connect = |options: &str| {
        let mut client = Client::connect(&site.path());
        client.write_raw(b"H");
        client.write_raw(&u32::try_from(options.len()).expect("short options").to_be_bytes());
        client.write_raw(options.as_bytes());
        client
    };
    let mut first = connect("pool=web\nlabel=page /orders");
    assert!(text(first.ask(b"t")).ends_with("request 1"));
    let mut second = connect(&format!("pool=web\nwait={AMPLE}"));
    let Reply::Over(over) = second.ask(b"t") else {
        panic!("there is no slot");
    };
    assert_eq!((over.code, over.answered, over.maybe), (5, 0, 0), "{over:?}");
    drop((first, second));
    site.stop();
}

/// The worker buffers the rest of the reply until the client reads it.
#[test(wide("CPU time"))]
fn a_slow_reader_frees_its_slot_after_the_last_reply() {
    for framing in ["zhit", "raw"] {
        let options = ["--framing", framing];
        let site = SocketHost::new(1, &options, &options);
        let mut slow_reader = site.connect();
        slow_reader.send(b"b250000");
        slow_reader.shut_down_writing();
        for _ in 0..3 {
            assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
        }
        assert!(slow_reader.reply() == Reply::Answer(vec![b'.'; 250_000]));
        assert_eq!(slow_reader.reply(), Reply::End);
        site.stop();
    }
}

#[test]
fn flags_without_effect_are_refused() {
    let host = Host::new();
    for (words, flag) in [
        (&["client", "--mode", "600", "a"][..], "--mode"),
        (&["client", "--limit", "5"], "--limit"),
        (&["listen", "x", "--handler", "cat"], "--handler"),
    ] {
        host.zhit(words)
            .run()
            .code(2)
            .says(&format!("unexpected argument '{flag}'"));
    }
}

#[test(wide("CPU time"))]
fn a_listener_uses_the_socket_it_inherits_or_makes_one_if_that_is_missing() {
    let activate = compile("cc", "tests/support/site/activate.c", &[]);
    let host = Host::serving(1, &["--builtin", "whoami"]);
    for socket in ["passed", "closed"] {
        let path = host.room().join(socket);
        let name = path.to_str().expect("a path");
        let zhit = env!("CARGO_BIN_EXE_zhit");
        let words = [name, socket, zhit, "listen", name];
        let mut listener = host.run_program(&activate, &words).start();
        listener.wait_for_stderr("is a Hit");
        assert!(text(Client::connect(&path).ask(b"x")).ends_with("request 1"));
        listener.end_by(rustix::process::Signal::TERM).code(0);
        assert_eq!(
            path.exists(),
            socket == "passed",
            "a listener removes only a socket that it has made"
        );
    }
    host.stop();
}
