//! What `zhit reload`, `drain`, `resume` and `broadcast` leave out. Each command either reaches everything, or says
//! what it missed, and the tests check its effect without trusting its output.

use std::cell::Cell;
use std::fs;

use rustix::process::Signal;
use serde_json::Value;
use support::cluster::addresses;
use support::host::{Ended, eventually};

use super::copies::{HEAD, Machine};
use super::{LONG, start_in_room};

/// A program that keeps answering with the version that it found at its start.
const PRIVATE: &str = "serve --listen app.sock --slots 1 --framing lines --reuse --reuse-without-marks -- \
                       sh -c 'v=$(cat version); while read -r _; do echo private $v; done'";

/// The hosts alpha and beta have a worker, and gamma has only a broker. ann is an operator, and web is a guest.
struct Site {
    machines: [Machine; 5],
    addresses: Vec<String>,
    /// The handlers answer with their host's name and this number.
    version: Cell<u32>,
}

const NAMES: [&str; 5] = ["alpha", "beta", "gamma", "ann", "web"];

/// One cell of the table: the machine, the command, its exit code, the entries under `omitted`, and the places where it
/// has taken effect. With `--strict`, any entry must make `reload` and `drain` exit with 3. With `--no-strict`, none
/// makes a command fail that has had an effect.
type Row<'a> = (&'a str, &'a str, i32, &'a str, &'a str);

impl Site {
    fn start() -> Self {
        let mut site = Self {
            machines: NAMES.map(Machine::new),
            addresses: addresses(&NAMES[..3]),
            version: Cell::new(0),
        };
        site.deploy(&NAMES);
        for (index, machine) in site.machines[..3].iter_mut().enumerate() {
            machine.host.start_broker(&[]);
            if index < 2 {
                machine.host.start_worker(&[]);
            }
        }
        site.on("ann")
            .sh(&format!("zhit ping --wait-ready {LONG} --workers 2"))
            .code(0);
        site
    }

    fn on(&self, name: &str) -> &Machine {
        &self.machines[NAMES.iter().position(|one| *one == name).unwrap()]
    }

    fn layout(&self) -> String {
        let hosts = NAMES.iter().zip(&self.addresses);
        let hosts: String = hosts
            .map(|(name, address)| self.on(name).entry(name, address))
            .collect();
        let [ann, web] = ["ann", "web"].map(|name| &self.on(name).key);
        let version = self.version.get();
        format!(
            "{HEAD}{hosts}access:\n  ann: {{key: {ann}, operator: true}}\n  web: {{key: {web}, pools: [default]}}\n\
             pools: {{default: {{handler: [sh, -c, 'echo $ZHIT_HOST {version}'], on_broadcast: 'echo >$ROOM/asked'}}}}\n"
        )
    }

    /// Makes a new version, and copies it to these machines.
    fn deploy(&self, names: &[&str]) {
        self.version.set(self.version.get() + 1);
        for name in names {
            self.on(name).receive(&self.layout());
        }
        let room = self.on("alpha").host.room();
        fs::write(room.join("version"), self.version.get().to_string()).unwrap();
        fs::write(room.join("new.yaml"), self.layout()).unwrap();
    }

    fn ask(&self, name: &str, flags: &str) -> String {
        let ended = self.on(name).sh(&format!("zhit client --wait {LONG} {flags} x"));
        ended.code(0).text().trim_end().to_owned()
    }

    /// The places where this command has taken effect. The private pool counts only while it runs.
    fn effect_of(&self, command: &str) -> String {
        let mut places = vec![("alpha", "alpha", ""), ("beta", "beta", "")];
        if self.on("alpha").host.room().join("app.sock").exists() {
            places.push(("private", "alpha", "--pool ./app.sock"));
        }
        places.retain(|(place, host, flags)| match command.split(' ').next().unwrap() {
            "reload" => self.ask(host, &format!("--on {host} {flags}")) == format!("{place} {}", self.version.get()),
            "drain" => !self.ask(host, flags).starts_with(place),
            "resume" => self.ask(host, flags).starts_with(place),
            _ => fs::remove_file(self.on(host).host.room().join("asked")).is_ok(),
        });
        places.iter().map(|(place, ..)| *place).collect::<Vec<_>>().join(" ")
    }

    /// Checks these rows in order. `prepare` runs before each reload.
    fn check(&self, prepare: impl Fn(), rows: &[Row<'_>]) {
        for &(name, command, code, omitted, effect) in rows {
            let has_strict = command.starts_with("reload") || command.starts_with("drain");
            let strict_code = if omitted.is_empty() { code } else { 3 };
            let mut ways = vec![("", code)];
            if has_strict {
                ways.push(("--strict", strict_code));
            }
            if code == 3 && !effect.is_empty() {
                ways.push(("--no-strict", 0));
            }
            for (flag, code) in &ways {
                if command.starts_with("reload") {
                    prepare();
                }
                let line = format!("zhit {command} {flag} --format json");
                eprintln!("on {name}: {line}");
                let ended = self.on(name).sh(&line).code(*code);
                assert_eq!(entries_of(&ended), omitted, "{ended:?}");
                let is_normal = omitted.is_empty() && *code == 0 && !command.starts_with("broadcast");
                assert!(!is_normal || ended.stderr.is_empty(), "{ended:?}");
                assert_eq!(self.effect_of(command), effect);
            }
        }
    }

    fn stop(self) {
        self.machines.into_iter().for_each(|machine| machine.host.stop());
    }
}

fn summary(ended: &Ended) -> Value {
    serde_json::from_str(ended.text().lines().last().unwrap()).unwrap()
}

/// The entries under `omitted`, such as `host beta`. Each must also be a note. Names that vary are cut short.
fn entries_of(ended: &Ended) -> String {
    let summary = summary(ended);
    let entries = summary["omitted"].as_array().unwrap().iter().map(|entry| {
        let [what, name, why] = ["what", "name", "why"].map(|key| entry[key].as_str().unwrap());
        assert!(ended.stderr.contains(why) && why.contains("; "), "{ended:?}");
        format!("{what} {}", name.rsplit('/').next().unwrap().split('-').next().unwrap())
    });
    entries.collect::<Vec<_>>().join(", ")
}

#[test(wide("CPU time"))]
fn a_host_without_workers_is_left_out_only_if_the_command_names_it() {
    let site = Site::start();
    site.check(
        || site.deploy(&NAMES),
        &[
            ("ann", "reload --all", 0, "", "alpha beta"),
            ("ann", "reload --all --except beta", 0, "", "alpha"),
            ("ann", "reload --all --pool default", 0, "", "alpha beta"),
            ("ann", "reload alpha gamma --pool default", 0, "host gamma", "alpha"),
            ("gamma", "reload gamma", 0, "host gamma", ""),
            ("ann", "reload --all --pool pdf", 5, "", ""),
            ("ann", "drain gamma", 0, "", ""),
            ("ann", "resume gamma", 0, "host gamma", "alpha beta"),
            ("ann", "drain beta", 0, "", "beta"),
            ("ann", "resume beta", 0, "", "alpha beta"),
            ("ann", "broadcast x", 0, "", "alpha beta"),
            ("ann", "broadcast x --to alpha,gamma", 3, "host gamma", "alpha"),
            (
                "ann",
                "broadcast x --to alpha,gamma --expect 1",
                0,
                "host gamma",
                "alpha",
            ),
            ("ann", "broadcast x --to alpha,beta/w7", 3, "worker w7", "alpha"),
            (
                "ann",
                "broadcast x --to alpha,beta/w7 --allow-none",
                0,
                "worker w7",
                "alpha",
            ),
        ],
    );
    let mut listener = start_in_room(&site.on("gamma").host, "listen pdf.sock --pool pdf");
    listener.wait_for_stderr("is a Hit");
    site.on("gamma").host.wait_for("the listener", |pong| {
        !pong.state.as_ref().unwrap().listeners.is_empty()
    });
    site.check(
        || site.deploy(&NAMES),
        &[
            ("ann", "reload --all --pool pdf", 3, "pool pdf", ""),
            ("ann", "reload gamma --pool pdf", 0, "pool pdf", ""),
        ],
    );
    listener.end_by(Signal::TERM).code(0);
    site.stop();
}

/// Brokers outlive workers that fail to start, and reloading them ships no release.
#[test(wide("CPU time"))]
fn a_rollout_that_finds_no_worker_fails() {
    let mut site = Site::start();
    for (index, code, omitted) in [(0, 0, ""), (1, 3, "host alpha, host beta, host gamma")] {
        let host = &mut site.machines[index].host;
        host.take_worker().end_by(Signal::TERM).code(0);
        host.wait_for("the worker's exit", |pong| pong.workers.is_empty());
        let ended = site.on("ann").sh("zhit reload --all --json").code(code);
        assert_eq!(entries_of(&ended), omitted);
    }
    // Keys and guests need no worker, and neither does a host that only runs listeners.
    for flags in ["--all --no-strict", "--all --layout-only --strict", "--strict"] {
        site.on("gamma").sh(&format!("zhit reload {flags}")).code(0);
    }
    site.stop();
}

#[test(wide("CPU time"))]
fn a_layout_that_lacks_a_host_or_that_nobody_reads_is_named() {
    let site = Site::start();
    let layout = site.layout();
    let short = layout.lines().take_while(|line| *line != "access:");
    let short: Vec<&str> = short.filter(|line| !line.contains("beta")).collect();
    site.on("ann").receive(&short.join("\n"));
    site.check(
        || site.deploy(&NAMES[..3]),
        &[
            ("ann", "reload --all", 3, "host beta", "alpha"),
            ("ann", "reload alpha", 0, "", "alpha"),
            ("ann", "drain alpha", 3, "host beta", ""),
            ("ann", "resume alpha", 0, "", "alpha beta"),
            ("ann", "broadcast x", 3, "host beta", "alpha"),
            ("ann", "broadcast x --expect 1", 3, "host beta", "alpha"),
            ("ann", "broadcast x --to alpha", 0, "", "alpha"),
        ],
    );
    let reload = site.on("ann").sh("zhit reload --all --json").code(3);
    assert_eq!(summary(&reload)["old_keys"], serde_json::json!(["beta"]));
    site.check(
        || site.deploy(&[]),
        &[
            ("alpha", "reload --layout new.yaml", 3, "layout new.yaml", ""),
            (
                "alpha",
                "reload --layout new.yaml --pool default",
                3,
                "layout new.yaml",
                "",
            ),
            ("alpha", "drain --layout new.yaml", 0, "", "alpha"),
            ("alpha", "resume --layout new.yaml", 0, "", "alpha beta"),
            ("alpha", "broadcast x --layout new.yaml", 0, "", "alpha beta"),
        ],
    );
    let copied = ("alpha", "reload --layout new.yaml", 0, "", "alpha");
    site.check(|| site.deploy(&["alpha"]), &[copied]);
    site.stop();
}

#[test(wide("CPU time"))]
fn a_private_pool_is_named_on_any_machine_and_reloaded_by_name() {
    let site = Site::start();
    let serve = start_in_room(&site.on("alpha").host, PRIVATE);
    assert_eq!(site.ask("alpha", "--pool ./app.sock"), "private 1");
    let entry = "private_pool app.sock";
    site.check(
        || site.deploy(&NAMES),
        &[
            ("alpha", "reload", 0, entry, "alpha"),
            ("ann", "reload --all", 0, entry, "alpha beta"),
            ("ann", "reload --all --layout-only", 0, "", "alpha beta"),
            ("alpha", "reload --pool default", 0, "", "alpha"),
            ("alpha", "reload --pool ./app.sock", 0, "", "private"),
            ("alpha", "drain", 3, entry, "alpha"),
            ("ann", "drain alpha", 3, entry, "alpha"),
            ("ann", "resume alpha", 0, "", "alpha beta private"),
            ("alpha", "broadcast x", 0, "", "alpha beta"),
        ],
    );
    let drained = site.on("ann").sh("zhit drain alpha --no-strict").code(0).text();
    assert!(
        drained.ends_with("has ended, not counting private pools\n"),
        "{drained}"
    );
    // Only its own host may use the pool.
    let skipped = summary(&site.on("ann").sh("zhit reload alpha --json"));
    let pool = skipped["omitted"][0]["name"].as_str().unwrap();
    site.deploy(&[]);
    site.on("ann")
        .sh(&format!("zhit reload alpha --pool {pool}"))
        .code(5)
        .says("on that host");
    assert_eq!(site.effect_of("reload"), "");
    serve.end_by(Signal::TERM).code(0);
    site.stop();
}

#[test(wide("CPU time"))]
fn a_skipped_private_pool_fails_a_reload_that_reaches_no_worker() {
    let site = Site::start();
    let gamma = site.on("gamma");
    fs::write(gamma.host.room().join("version"), "1").unwrap();
    let serve = start_in_room(&gamma.host, PRIVATE);
    assert_eq!(site.ask("gamma", "--pool ./app.sock"), "private 1");
    gamma.sh("zhit reload").code(3).says("skipped the private pool");
    for flag in ["--no-strict", "--layout-only", "--all"] {
        gamma.sh(&format!("zhit reload {flag}")).code(0);
    }
    serve.end_by(Signal::TERM).code(0);
    site.stop();
}

#[test(wide("real time"))]
fn a_drained_host_that_is_off_fails_only_a_reload_that_revokes() {
    let mut site = Site::start();
    site.on("ann").sh("zhit drain gamma").code(0);
    for name in ["alpha", "beta"] {
        site.on(name).host.wait_for("the news of the drain", |pong| {
            pong.state.iter().any(|state| state.drained_hosts == ["gamma"])
        });
    }
    site.machines[2].host.take_broker().end_by(Signal::TERM).code(0);
    let reload = |flag: &str| site.on("ann").sh(&format!("zhit reload --all --json {flag}"));
    eventually("the brokers notice", || (reload("").code == 0).then_some(()));
    site.deploy(&NAMES);
    assert_eq!(entries_of(&reload("").code(0)), "host gamma");
    reload("--strict").code(3);
    for name in NAMES {
        site.on(name).receive(&site.layout().replace("  web: ", "# web: "));
    }
    assert_eq!(entries_of(&reload("").code(3)), "host gamma");
    site.stop();
}

#[test(wide("CPU time"))]
fn a_host_that_missed_a_change_is_named_and_a_missed_revocation_fails_the_reload() {
    let site = Site::start();
    let reload_all = || site.on("ann").sh("zhit reload --all --layout-only --json");
    let miss_beta = || {
        site.deploy(&NAMES);
        reload_all().code(0);
        site.deploy(&["alpha", "gamma"]);
    };
    site.check(
        miss_beta,
        &[
            ("ann", "reload --all", 3, "host beta", "alpha"),
            ("ann", "reload --all --pool default", 0, "", "alpha"),
            ("ann", "drain beta", 0, "", "beta"),
            ("ann", "resume beta", 0, "", "alpha beta"),
            ("ann", "broadcast x", 0, "", "alpha beta"),
        ],
    );
    // The last reload of that table named a pool, and so left the brokers out.
    reload_all().code(3).says("were equal before this reload");
    // From now on, beta has its own pool settings, which is normal.
    site.on("ann").sh("zhit reload --all --strict").code(0).quiet();

    let revoke = |name: &str| {
        let text = fs::read_to_string(&site.on(name).layout).unwrap();
        site.on(name).receive(&text.replace("  web: ", "# web: "));
    };
    let visit = |host: &str| site.on("web").sh(&format!("zhit client --wait {LONG} --on {host} x"));
    revoke("alpha");
    revoke("gamma");
    let missed = reload_all().code(3).says("a key of web still works on beta");
    assert_eq!(summary(&missed)["old_keys"], serde_json::json!(["beta"]));
    assert_eq!(entries_of(&missed), "host beta");
    visit("beta").code(0);
    // This reload removes nothing, so web could be beta's own guest, but the operator has to say so.
    reload_all()
        .code(3)
        .says("on beta and on alpha,gamma disagree about web");
    site.on("ann").sh("zhit reload --all --layout-only --no-strict").code(0);
    revoke("beta");
    let finished = reload_all().code(0).quiet();
    assert_eq!(summary(&finished)["old_keys"], serde_json::json!([]));
    site.on("web").sh("zhit ping beta").code(7);
    site.stop();
}

#[test(wide("CPU time"))]
fn a_reload_names_each_host_that_still_admits_a_guest_without_a_key() {
    let site = Site::start();
    let reload = |flags: &str| site.on("ann").sh(&format!("zhit reload --all --layout-only {flags}"));
    let admit_on = |hosts: &[&str]| {
        for name in &NAMES[..3] {
            let entry = if hosts.contains(name) {
                "  iis: {pools: [default]}\n"
            } else {
                ""
            };
            site.on(name)
                .receive(&site.layout().replace("access:\n", &format!("access:\n{entry}")));
        }
    };
    admit_on(&NAMES);
    reload("--strict").code(0).quiet();
    admit_on(&["beta", "gamma"]);
    let missed = reload("--json").code(3);
    let missed = missed.says("the certificate of iis still works on beta,gamma");
    assert_eq!(summary(&missed)["old_keys"], serde_json::json!(["beta", "gamma"]));
    admit_on(&[]);
    reload("--except gamma").code(0).says("may still have access on gamma,");
    reload("--strict").code(0).quiet();

    // The brokers agree, but a listener reads another file.
    admit_on(&NAMES);
    reload("--strict").code(0).quiet();
    let alpha = &site.on("alpha").host;
    let [socket, copy] = ["web.sock", "copy.yaml"].map(|name| alpha.room().join(name));
    fs::copy(&site.on("alpha").layout, &copy).unwrap();
    let words = ["listen", socket.to_str().unwrap(), "--layout", copy.to_str().unwrap()];
    let listener = alpha.zhit(&words).start();
    alpha.wait_for("the listener's heartbeat", |pong| {
        pong.state.iter().any(|state| !state.listeners.is_empty())
    });
    admit_on(&[]);
    reload("")
        .code(3)
        .says("a removed key or certificate may still work on alpha");
    listener.end_by(Signal::TERM).code(0);
    site.stop();
}

#[test(wide("real time"))]
fn a_revocation_names_a_listener_that_reads_another_file() {
    let site = Site::start();
    let alpha = &site.on("alpha").host;
    let [socket, copy] = ["web.sock", "new.yaml"].map(|name| alpha.room().join(name));
    let words = ["listen", socket.to_str().unwrap(), "--layout", copy.to_str().unwrap()];
    let listener = alpha.zhit(&words).start();
    alpha.wait_for("the listener's heartbeat", |pong| {
        pong.state.iter().any(|state| !state.listeners.is_empty())
    });
    for name in NAMES {
        site.on(name).receive(&site.layout().replace("  web: ", "# web: "));
    }
    let reload = site.on("ann").sh("zhit reload --all --layout-only --json");
    let reload = reload.code(3).says("a removed key may still work on alpha");
    assert_eq!(summary(&reload)["old_keys"], serde_json::json!(["alpha"]));
    listener.end_by(Signal::TERM).code(0);
    site.stop();
}

#[test(wide("real time"))]
fn only_a_typed_strict_waits_for_trials_and_a_pending_restart_fails_even_during_one() {
    let mut alpha = Machine::new("alpha");
    let server = support::site::server();
    let layout = |slots: u32| {
        format!("cluster: default\npools: {{default: {{handler: {{server: ['{server}']}}, slots: {slots}}}}}\n")
    };
    alpha.receive(&layout(2));
    alpha.host.start_worker(&[]);
    alpha.sh(&format!("zhit ping --wait-ready {LONG}")).code(0);
    let mut reload = alpha.host.zhit(&["reload", "--strict", "--wait", LONG]).start();
    alpha.host.wait_for("the trial", |pong| {
        let servers = &pong.workers[0].processes.list;
        servers
            .iter()
            .any(|server| server.state == zhit_core::protocol::message::ProcessState::OnTrial)
    });
    assert!(reload.is_running());
    eventually("the end of the trial", || {
        alpha.sh(&format!("zhit client --wait {LONG} 1")).code(0);
        (!reload.is_running()).then_some(())
    });
    reload
        .wait()
        .code(0)
        .wrote("alpha/broker: done\nalpha/w1 (default): done\n");
    alpha.receive(&layout(3));
    alpha.sh("zhit reload --layout-only --no-strict").code(0);
    for (flag, outcome) in [("--layout-only", "needs a restart"), ("", "on trial")] {
        let ended = alpha.sh(&format!("zhit reload --wait {LONG} {flag}")).code(3);
        let text = ended.says("without restarting alpha/w1").text();
        assert!(text.contains(&format!("alpha/w1 (default): {outcome}")), "{text}");
    }
    alpha.receive(&layout(2));
    let text = alpha.sh(&format!("zhit reload --wait {LONG}")).code(0).text();
    assert!(text.contains("on trial"), "{text}");
    alpha.host.stop();
}
