//! Brokers, workers and clients follow their layout.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

use rustix::process::Signal;
use support::cluster::{example_layouts, remote_addresses, remote_hosts};
use support::host::{Host, NEVER, Process, Start, eventually};

/// The example layouts at the top of the repository.
const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples.yaml");

/// Builds a `zhit` command for one of the clusters in examples.yaml. The hosts' addresses are replaced with loopback
/// ones, so that nothing connects to another machine.
fn zhit_in_cluster(host: &Host, cluster: &str, arguments: &[&str]) -> Start {
    let file = host.room().join("examples.yaml");
    let new = host.room().join("examples.new");
    // Replace the file atomically, because a worker may be reading it.
    fs::write(&new, example_layouts()).expect("a layout");
    fs::rename(&new, &file).expect("a layout");
    let file = file.to_str().expect("a plain name");
    let all = [&["--layout", file, "--cluster", cluster], arguments].concat();
    host.zhit(&all)
}

/// Starts a worker for `pool`, sends it `requests`, and returns the replies.
fn ask_pool(host: &Host, cluster: &str, pool: &str, requests: &[&str]) -> String {
    let mut worker = zhit_in_cluster(host, cluster, &["worker", "--pool", pool]).start();
    let arguments = [&["client", "--wait", "30s", "--pool", pool], requests].concat();
    let text = zhit_in_cluster(host, cluster, &arguments).run().code(0).quiet().text();
    worker.signal(Signal::TERM);
    worker.wait().code(0);
    text
}

/// These guards keep the tests of examples.yaml and of the manual from dialling other machines.
#[test]
fn addresses_outside_the_loopback_network_are_detected() {
    let layouts = "{cluster: a, insecure: true, hosts: {here: '127.3.0.1:7420'}}\n---\n\
        {cluster: b, insecure: true, hosts: {four: '192.0.2.1:7420', six: '[2001:db8::1]:7420'}}\n---\n\
        {cluster: c, insecure: true, hosts: {named: 'db.example.com:7420'}}";
    assert_eq!(remote_hosts(layouts), ["four", "six", "named"]);
    let script = "zhit 0.12.0 listens on 127.0.0.1:7420 and dials tcp://192.0.2.5:7100";
    assert_eq!(remote_addresses(script), [Ipv4Addr::new(192, 0, 2, 5)]);
}

#[test(wide("real time"))]
fn pools_of_the_examples_serve_as_their_layout_says() {
    let host = Host::new();
    assert_eq!(ask_pool(&host, "desk", "render", &["10\n9\n"]), "9\n10\n");
    assert_eq!(ask_pool(&host, "desk", "count", &["one two one"]).trim(), "2");
    assert_eq!(ask_pool(&host, "desk", "sessions", &["a", "b"]), "a 1\nb 2\n");
    assert_eq!(ask_pool(&host, "desk", "echo", &["hello"]), "hello\n");
    assert_eq!(ask_pool(&host, "farm", "render", &["b\na\n"]), "a\nb\n");
    assert_eq!(ask_pool(&host, "attic", "default", &["hello"]), "hello\n");
    host.stop();
}

#[test(wide("CPU time"))]
fn ping_check_compares_a_new_layout_with_the_current_one() {
    let host = Host::new();
    let write = |name: &str, text: &str| {
        fs::write(host.room().join(name), text).expect("a layout");
        host.room().join(name).display().to_string()
    };
    let now = write("now.yaml", "cluster: shop\nslots: {a: }");
    let next = write(
        "next.yaml",
        "cluster: shop\npools: {render: {slots: 2, handler: [sort]}}\n",
    );
    let check = |now: &str, next: &str| host.zhit(&["--layout", now, "check", next]).run();
    // The current layout is invalid, but a corrected version can still be checked.
    let repaired = check(&now, &next)
        .code(0)
        .says("cannot compare with the current layout")
        .text();
    assert!(repaired.contains("next.yaml is valid: 0 hosts, 1 pool"), "{repaired}");
    check(&next, &now).code(2).says("now.yaml:2");
    assert!(check(&next, &next).code(0).text().contains("it is equivalent to"));
    // YAML treats the second half of this command as a comment.
    let cut = write(
        "cut.yaml",
        "cluster: shop\npools: {render: {handler: grep \"a #b\"\n}}\n",
    );
    check(&next, &cut)
        .code(2)
        .says("cut.yaml:2:27: pools.render.handler: the shell cannot read the command");
    // These handlers only cause a warning, because they might work on other hosts.
    let file = host.room().join("next.yaml");
    let file = file.to_str().expect("a plain name");
    for (command, doubt) in [
        (
            "[/opt/none/prog]",
            "cannot start \"/opt/none/prog\" on alpha: no such file",
        ),
        ("[cd-none, /tmp]", "no such command on PATH"),
        ("{server: [/tmp]}", "it is a directory"),
        (&format!("[{file}]"), "it may not be executed"),
        (
            "srot -n | head -1",
            "the shell cannot find the command \"srot\" on alpha",
        ),
        ("[sort, -n, '|', head, -1]", "\"|\" is an ordinary argument here"),
        ("[sort, '2>/dev/null']", "\"2>/dev/null\" is an ordinary argument here"),
        ("[sort, $HOME/x]", "\"$HOME/x\" is an ordinary argument here"),
    ] {
        let doubtful = write(
            "doubtful.yaml",
            &format!("cluster: shop\npools:\n  a: {{handler: {command}}}\n"),
        );
        let ended = check(&next, &doubtful).code(0);
        ended.says("doubtful.yaml:3:").says(doubt);
    }
    let delimiter = write(
        "cut.yaml",
        "cluster: shop\npools: {a: {handler: [cut, -d, '|', -f1]}, b: {handler: cd /tmp && ls}, c: {handler: [sh, -c, $HOME/x]}}\n",
    );
    check(&next, &delimiter).code(0).quiet();
    let more = write(
        "more.yaml",
        "cluster: shop\npools: {render: {slots: 3, handler: [sort]}, count: {handler: [wc]}}\n",
    );
    let changes = check(&next, &more).code(0).quiet().text();
    assert!(changes.contains("render") && changes.contains("count"), "{changes}");
    let ended = host
        .zhit(&["--cluster", "shop", "check", "--no-strict", EXAMPLES])
        .run()
        .code(0);
    assert!(ended.text().contains("examples.yaml is valid: 2 hosts"));
    let owners = ["alpha", "beta", "web"];
    owners
        .iter()
        .fold(ended, |ended, name| ended.says(&format!("run zhit keygen for {name}")));
    host.stop();
}

#[test]
fn flags_override_the_layout_and_the_layout_overrides_defaults() {
    let host = Host::new();
    let worker = ["worker", "--pool", "render", "--slots", "3", "--", "tr", "a", "b"];
    let mut worker = zhit_in_cluster(&host, "desk", &worker).start();
    // The layout makes `render` the client's default pool.
    zhit_in_cluster(&host, "desk", &["client", "--wait", "30s", "a"])
        .run()
        .code(0)
        .wrote("b\n");
    // The first slot can answer before the others have registered.
    eventually("all three slots", || {
        let ping = zhit_in_cluster(&host, "desk", &["ping"]).run().code(0).text();
        ping.contains("1 worker, 3 slots").then_some(())
    });
    worker.signal(Signal::TERM);
    worker.wait().code(0);
    host.stop();
}

#[test]
fn the_layout_comes_from_zhit_layout_or_from_the_users_directory() {
    let host = Host::new();
    let room = host.room();
    let write = |path: &Path, pool: &str| {
        fs::create_dir_all(path.parent().expect("a directory")).expect("a new directory");
        let text = format!("cluster: mine\npools:\n  {pool}:\n    handler: [cat]\n");
        fs::write(path, text).expect("a layout");
    };
    let named = room.join("named.yaml");
    write(&named, "named");
    let config = room.join("config");
    write(&config.join("zhit/layout.yaml"), "usual");
    let worker = || host.zhit(&["worker", "--pool", "none"]).env("XDG_CONFIG_HOME", &config);
    let refused = worker().run().code(2);
    refused.says("the layout of mine has no pool none; there are: usual");
    worker()
        .env("ZHIT_LAYOUT", &named)
        .run()
        .code(2)
        .says("there are: named");
    // If the cluster is missing from the user's default layout, zhit runs without a layout. If it is missing from
    // `$ZHIT_LAYOUT`, that is an error.
    let other = ["--cluster", "other", "client", "--wait", "0s", "x"];
    host.zhit(&other).env("XDG_CONFIG_HOME", &config).run().code(4);
    let refused = host.zhit(&other).env("ZHIT_LAYOUT", &named).run().code(2);
    refused.says("there is no cluster other; there are: mine");
    host.stop();
}

#[test]
fn errors_in_a_layout_name_file_line_and_column() {
    let host = Host::new();
    let path = host.room().join("layout.yaml");
    fs::write(&path, "cluster: mine\npools:\n  a:\n    handler: [cat]\n    slot: 4\n").expect("a layout");
    let error = format!(
        "{}:5:5: pools.a: unknown key \"slot\"; did you mean \"slots\"?",
        path.display()
    );
    for command in [&["broker"][..], &["worker"], &["client", "x"], &["ping"]] {
        let refused = host.zhit(command).env("ZHIT_LAYOUT", &path).run().code(2);
        refused.says(&error);
    }
    let refused = host.zhit(&["--layout", "/no/such/layout.yaml", "ping"]).run().code(2);
    refused.says("cannot read the layout /no/such/layout.yaml");
    host.stop();
}

/// A worker that started without its layout would reply `World`, and the mistake could go unnoticed.
#[test(wide("CPU time"))]
fn a_worker_uses_a_layout_in_a_default_location_or_refuses_to_start() {
    let host = Host::new();
    let config = host.room().join("config");
    let place = config.join("zhit");
    fs::create_dir_all(&place).expect("a directory");
    let worker = |arguments: &[&str]| {
        let worker = host.zhit(&[arguments, &["worker", "--pool", "render"]].concat());
        worker.env("XDG_CONFIG_HOME", &config)
    };
    std::os::unix::fs::symlink("/mnt/gone", place.join("layout.yaml")).expect("a link");
    worker(&[])
        .run()
        .code(2)
        .says("it is a link to /mnt/gone, which does not exist");
    fs::remove_file(place.join("layout.yaml")).expect("the link");
    let text = "cluster: desk\npools:\n  render: {handler: [tr, a-z, A-Z], slots: 4, grace: 5M}\n";
    fs::write(place.join("layout.yml"), text).expect("a layout");
    for name in [
        "layout.yaml.txt",
        "Layout.json",
        "layout (1).yaml",
        "layout.yaml ",
        "layout",
        "config.yaml",
        "zhit.yml",
    ] {
        fs::rename(place.join("layout.yml"), place.join(name)).expect("another name");
        let refused = worker(&[]).run().code(2);
        refused
            .says(&format!("{name} as the layout: rename it to layout.yaml"))
            .says("cannot choose a handler for pool render");
        fs::rename(place.join(name), place.join("layout.yml")).expect("another name");
    }
    let refused = worker(&["--cluster", "Desk"]).run().code(2);
    refused.says("has no cluster Desk; did you mean desk?");
    let mut worker = worker(&[]).start();
    let client = ["client", "--pool", "render", "--wait", "30s", "apple"];
    let ended = host.zhit(&client).env("XDG_CONFIG_HOME", &config).run().code(0);
    // `5M` gets a warning, but still means months, as in earlier releases.
    ended
        .wrote("APPLE\n")
        .says("grace: \"5M\" has the unit M, which means months");
    worker.wait_for_stderr("layout.yml, cluster desk");
    worker.signal(Signal::TERM);
    worker.wait().code(0);
    host.stop();
}

/// A pipe can only be read once, so the worker passes the text on to the broker that it starts.
#[test]
fn a_layout_can_come_from_a_pipe() {
    let host = Host::new();
    let script = "exec $0 --layout <(echo \"$1\") worker --pool render";
    let layout =
        "{cluster: default, insecure: true, hosts: {alpha: '127.88.0.1:7423'}, pools: {render: {handler: [cat]}}}";
    let zhit = env!("CARGO_BIN_EXE_zhit");
    let mut worker = host.run_program("bash", &["-c", script, zhit, layout]).start();
    host.wait_for_slots(1);
    eventually("the broker uses the same layout", || {
        let log = fs::read_to_string(host.runtime_dir().join("broker.log")).ok()?;
        (log.contains("layout stdin") && log.contains("127.88.0.1:7423")).then_some(())
    });
    worker.signal(Signal::TERM);
    worker.wait().code(0);
    let layout = "cluster: desk\npools: {render: {handler: [cat]}}\n";
    let check = host.zhit(&["check", "-"]).stdin(layout).run().code(0);
    assert!(check.text().starts_with("stdin is valid"));
    let both = host.zhit(&["--layout", "-", "client"]).stdin(layout).run().code(2);
    both.says("cannot read both the layout and the request from stdin");
    host.stop();
}

/// Starts a worker with this layout in a new session, so that no terminal sends it SIGHUP.
fn start_detached_worker(host: &Host, layout: &Path) -> Process {
    let layout = layout.to_str().expect("a path");
    let zhit = env!("CARGO_BIN_EXE_zhit");
    host.run_program("setsid", &[zhit, "--layout", layout, "worker", "--pool", "p"])
        .start()
}

#[test]
fn auto_counts_the_cores_that_a_worker_may_use() {
    let host = Host::new();
    let file = host.room().join("layout.yaml");
    let write_processes = |processes: &str| {
        let handler = format!("{{server: [{}], processes: {processes}}}", support::site::server());
        fs::write(
            &file,
            format!("cluster: default\npools:\n  p: {{handler: {handler}}}\n"),
        )
        .expect("a layout");
    };
    write_processes("auto, min_processes: 1000");
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let (_, allowed) = status.split_once("Cpus_allowed_list:\t").unwrap();
    let core = allowed.split(['-', ',', '\n']).next().unwrap();
    let zhit = [env!("CARGO_BIN_EXE_zhit"), "--layout", file.to_str().unwrap()];
    let command = [&["-c", core, "setsid"], &zhit[..], &["worker", "--pool", "p"]].concat();
    let mut worker = host.run_program("taskset", &command).start();
    worker.wait_for_stderr("processes auto is 1 here");
    host.wait_for_slots(1);

    write_processes("1");
    worker.signal(Signal::HUP);
    worker.wait_for_stderr("processes 1 (now auto), slots 1 (now auto); or start a second worker");
    worker.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_reload_gives_new_hits_the_new_handler_and_lets_old_ones_finish() {
    let host = Host::new();
    let file = host.room().join("layout.yaml");
    let write_pool =
        |pool: &str| fs::write(&file, format!("cluster: default\npools:\n  p: {pool}\n")).expect("a layout");
    let counter = "while read line; do n=$((n+1)); echo $line $n; done";
    write_pool(&format!("{{slots: 2, framing: lines, warm: 1, handler: '{counter}'}}"));
    let mut worker = start_detached_worker(&host, &file);
    host.wait_for_slots(2);
    let ask = |arguments: &[&str]| {
        let all = [&["client", "--pool", "p"], arguments].concat();
        host.zhit(&all).run().code(0).quiet().text()
    };
    let key = ask(&["--open"]);
    let key = key.trim();
    assert_eq!(ask(&["--hit", key, "a"]), "a 1\n");

    // If the new layout is invalid, the worker logs the error and keeps the old one.
    write_pool("{slots: 2, handler: [], warm: 1}");
    worker.signal(Signal::HUP);
    worker.wait_for_stderr("layout.yaml:3:");
    worker.wait_for_stderr("the worker keeps its options");
    assert_eq!(ask(&["b"]), "b 1\n");

    write_pool("{slots: 3, handler: [tr, a-z, A-Z]}");
    worker.signal(Signal::HUP);
    worker.wait_for_stderr("new Hits of pool p get its handler");
    worker.wait_for_stderr("slots 3 (now 2)");
    assert_eq!(ask(&["c"]), "C\n");
    assert_eq!(ask(&["--hit", key, "d"]), "d 2\n", "an open Hit keeps its old handler");
    ask(&["--close", key]);
    for _ in 0..2 {
        assert_eq!(ask(&["e"]), "E\n");
    }
    worker.signal(Signal::TERM);
    worker.wait().code(0);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_host_can_be_renamed_in_the_layout() {
    let host = Host::new();
    let file = host.room().join("layout.yaml");
    let write = |name: &str| {
        let text = format!(
            "{{cluster: default, insecure: true, hosts: {{{name}: '127.88.0.2:7424'}}, pools: {{p: {{handler: [cat]}}}}}}"
        );
        fs::write(&file, text).expect("a layout");
    };
    let layout = file.to_str().expect("a path");
    let start = |program: &str, words: &[&str]| {
        let words = [words, &["--layout", layout]].concat();
        host.run_program(program, &words).env("ZHIT_HOST", "")
    };
    let zhit = env!("CARGO_BIN_EXE_zhit");
    // Retry, because the broker with the old name has to exit first.
    let ping = |name: &str| {
        eventually(&format!("a ping to {name}"), || {
            let text = start(zhit, &["ping"]).run().text();
            let is_reachable = text.contains("1 worker, 1 slot") && !text.contains("local only");
            (text.starts_with(name) && is_reachable).then_some(())
        });
    };
    write("before");
    let mut worker = start("setsid", &[zhit, "worker", "--pool", "p"]).start();
    ping("before");
    write("after");
    worker.signal(Signal::HUP);
    worker.wait_for_stderr("this machine is host after now");
    ping("after");
    worker.signal(Signal::TERM);
    worker.wait().code(0);
    host.stop();
}

#[test]
fn a_reload_replaces_spare_processes_even_if_only_their_program_has_changed() {
    let host = Host::new();
    let (file, program) = (host.room().join("layout.yaml"), host.room().join("program"));
    let layout = "cluster: default\npools:\n  p: {framing: lines, warm: 1, handler: 'exec sh $ROOM/program'}\n";
    fs::write(&file, layout).expect("a layout");
    let install = |reply: &str| {
        let script = format!("echo {reply} > $ROOM/started; while read line; do echo {reply}; done\n");
        fs::write(&program, script).expect("a program");
    };
    install("old");
    let mut worker = start_detached_worker(&host, &file);
    host.wait_for_slots(1);
    assert_eq!(host.wait_for_file("started"), "old");
    install("new");
    worker.signal(Signal::HUP);
    worker.wait_for_stderr("the layout was read again");
    let command = ["client", "--pool", "p", "x"];
    host.zhit(&command).run().code(0).quiet().wrote("new\n");
    worker.signal(Signal::TERM);
    worker.wait().code(0);
    host.stop();
}

#[test(wide("real time"))]
fn clients_cannot_exceed_the_limits_of_a_pool() {
    let host = Host::new();
    let file = host.room().join("layout.yaml");
    let layout = "cluster: default
pools:
  p:
    handler: [sh, -c, 'while read line; do [ $line = hang ] && exec sleep 1000; echo ${#line}; done']
    framing: lines
    limits: {timeout: 2s, frame_max: 10}
";
    fs::write(&file, layout).expect("a layout");
    let mut worker = start_detached_worker(&host, &file);
    host.wait_for_slots(1);
    let ask = |arguments: &[&str]| host.zhit(&[&["client", "--pool", "p"], arguments].concat()).run();
    ask(&["0123456789"]).code(0).wrote("10\n");
    ask(&["0123456789a"])
        .code(1)
        .says("longer than 10 bytes")
        .says("frame_max");
    ask(&["hang"]).code(124).says("deadline of 2s passed");
    ask(&["--timeout", NEVER, "hang"])
        .code(124)
        .says("deadline of 2s passed");
    worker.signal(Signal::TERM);
    worker.wait().code(0);
    host.stop();
}

#[test]
fn check_prints_json() {
    let host = Host::new();
    let check = host.zhit(&["check", "-", "--format", "json"]);
    let text = check
        .stdin("cluster: default\npools: {a: {handler: [cat]}}\n")
        .run()
        .code(0)
        .text();
    let object: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    assert!(object["kind"] == "check" && object["pools"] == 1, "{text}");
}

#[test]
fn check_refuses_a_sandbox_that_every_worker_refuses() {
    let host = Host::new();
    let layout = "cluster: default\npools:\n  a: {handler: [cat], sandbox: true, allow_write: [/tmp, .]}\n  b: {handler: [cat]}\n";
    let cause = "cannot let the sandbox write \".\"";
    let check = host.zhit(&["check", "-"]).stdin(layout).run();
    check.code(2).says(&format!(":3:58: pools.a.allow_write: {cause}"));

    let file = host.room().join("sandbox.yaml");
    fs::write(&file, layout).expect("a layout");
    let worker = host.zhit(&["worker", "--pool", "a", "--layout"]).arg(&file);
    worker.run().code(2).says(cause);
    // Other commands can still use the layout.
    let client = host.zhit(&["client", "--local", "x", "--layout"]).arg(&file);
    client.run().code(0);
}

#[test]
fn check_fails_for_each_pool_that_would_refuse_to_start() {
    let host = Host::new();
    let wide = format!("sandbox: true, allow_read: [{}]", host.room().join("..").display());
    let everywhere = "hosts: {far: {address: '192.0.2.1:7420'}}\ninsecure: true\n";
    for (keys, cause, needs_host) in [
        ("listen: '127.0.0.1:7000'", "insecure: true", false),
        ("framing: lines, reuse: true", "cannot reuse", false),
        (
            "listen: {address: a.sock, group: no-such-group}",
            "no group no-such-group",
            true,
        ),
        (&wide, "zhit's runtime directory", true),
    ] {
        let layout =
            format!("cluster: default\npools:\n  a: {{handler: [cat], {keys}}}\n  b: {{handler: [cat], {keys}}}\n");
        let check = |flags: &[&str], layout: &str| host.zhit(&[&["check", "-"], flags].concat()).stdin(layout).run();
        let ended = check(&[], &layout).code(3).says("--no-strict");
        assert_eq!(ended.stderr.matches(cause).count(), 2, "{ended:?}");
        assert!(ended.text().starts_with("stdin would not start in full:"), "{ended:?}");
        check(&["--no-strict"], &layout).code(0).says(cause);
        let object: serde_json::Value = serde_json::from_str(&check(&["--json"], &layout).code(3).text()).unwrap();
        assert!(object["refusals"][1].as_str().unwrap().contains(cause), "{object}");
        check(&[], &format!("{layout}{everywhere}")).code(if needs_host { 0 } else { 3 });
    }
}

#[test]
fn check_notes_a_missing_path_of_a_sandbox() {
    let host = Host::new();
    let check = |keys: &str| {
        let layout = format!("cluster: default\npools:\n  a: {{handler: [cat], sandbox: true, {keys}}}\n");
        host.zhit(&["check", "-"]).stdin(layout).run().code(0)
    };
    for key in ["allow_read", "allow_write"] {
        check(&format!("{key}: [/no/such/path]")).says("/no/such/path does not exist");
    }
    check("allow_read: [/usr/share, only/beside/the/worker]").quiet();
}

#[test]
fn check_notes_a_pool_that_fails_on_stderr_only_by_default() {
    let host = Host::new();
    let check = |keys: &str| {
        let layout = format!("cluster: default\npools:\n  a: {{handler: [sh], request_end: 'echo {{mark}}'{keys}}}\n");
        host.zhit(&["check", "-"]).stdin(layout).run().code(0)
    };
    check("").says("pools.a: a request fails if the program writes to stderr");
    check(", fail_on_stderr: true").quiet();
    check(", fail_on_stderr: false").quiet();
}
