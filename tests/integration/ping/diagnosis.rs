//! Each common fault, seen with each command from its own host, from another host and from a workstation.

use std::fs;
use std::io::Write as _;

use rustix::process::Signal;
use support::cluster::Cluster;
use support::host::{Ended, Host, NEVER, Process, eventually};

/// A host with one fault, and the pool that only this host serves.
struct Fault {
    host: &'static str,
    pool: &'static str,
    /// A view must contain one of these. A host sees its own broker differently than others do.
    causes: &'static [&'static str],
    /// The exit codes of `ping HOST --wait-ready`: on the host itself, and elsewhere.
    codes: [i32; 2],
    /// A sample in the host's own metrics that a healthy host lacks. Without one, the others count it as unreachable.
    metric: Option<&'static str>,
}

const FULL: Fault = Fault {
    host: "beta",
    pool: "pdf",
    causes: &["full"],
    codes: [0, 0],
    metric: Some(r#"zhit_slots{pool="pdf",worker="w1",state="busy"} 1"#),
};
const BROKEN: Fault = Fault {
    host: "gamma",
    pool: "ocr",
    causes: &["no such file"],
    codes: [5, 5],
    metric: Some("zhit_healthy 0"),
};
const HUNG: Fault = Fault {
    host: "delta",
    pool: "cad",
    causes: &["hung: its loop has stopped"],
    codes: [5, 5],
    metric: Some("zhit_healthy 0"),
};
const DOWN: Fault = Fault {
    host: "epsilon",
    pool: "tex",
    causes: &["no connection", "Connection refused", "no broker is running there"],
    codes: [4, 4],
    metric: None,
};
const FROZEN: Fault = Fault {
    host: "zeta",
    pool: "svg",
    causes: &["but no broker answers", "it is stopped, hung or overloaded"],
    codes: [4, 4],
    metric: None,
};
const DRAINED: Fault = Fault {
    host: "theta",
    pool: "zip",
    causes: &["drained"],
    codes: [0, 0],
    metric: Some("zhit_drained 1"),
};
const REFUSING: Fault = Fault {
    host: "kappa",
    pool: "xml",
    causes: &["does not know your key"],
    codes: [0, 4],
    metric: None,
};

/// The host without a fault.
const HEALTHY: &str = "alpha";

/// A cluster in which each host but one has a fault, and an operator's workstation.
struct Site {
    cluster: Cluster,
    desk: Host,
}

impl Site {
    fn start(faults: &[Fault]) -> Self {
        let mut names = vec![HEALTHY];
        names.extend(faults.iter().map(|fault| fault.host));
        let mut cluster = Cluster::with_keys(&names).with_default_timing();
        let desk = Host::of_cluster("desk", &cluster.layout, None);
        let key = desk.zhit(&["keygen"]).run().code(0).text();
        let mut layout = fs::OpenOptions::new().append(true).open(&cluster.layout).unwrap();
        writeln!(layout, "access: {{ann: {{key: {}, operator: true}}}}", key.trim_end()).unwrap();
        cluster.hosts[0].start_worker(&["--", "cat"]);
        cluster.hosts[0].wait_for_slots(1);
        for (fault, host) in faults.iter().zip(&mut cluster.hosts[1..]) {
            fault.cause(host, &fs::read_to_string(&cluster.layout).unwrap());
        }
        let site = Self { cluster, desk };
        for fault in faults {
            eventually(fault.causes[0], || {
                let ping = site.host(HEALTHY).zhit(&["ping", fault.host]).run();
                fault.is_named_in(&output(&ping)).then_some(())
            });
        }
        site
    }

    fn host(&self, name: &str) -> &Host {
        let mut hosts = self.cluster.hosts.iter().chain([&self.desk]);
        hosts.find(|host| host.runtime_dir().ends_with(name)).unwrap()
    }

    /// Runs each command on each machine that can see the fault, and returns the output of those that are wrong.
    fn examine(&self, fault: &Fault) -> Vec<String> {
        let Fault { host, pool, .. } = fault;
        // A host cannot see whom it refuses.
        let machines = [*host, HEALTHY, "desk"]
            .into_iter()
            .filter(|from| *from != REFUSING.host);
        // The waits take longest, so the other commands run meanwhile.
        let mut waits = Vec::new();
        let mut wrong = Vec::new();
        for from in machines {
            let code = fault.codes[usize::from(from != *host)];
            let patience = if code == 0 { NEVER } else { "4s" };
            waits.extend(self.look(from, &format!("ping {host} --wait-ready {patience}"), Some(code)));
            let lines = [
                "ping",
                &format!("ping {host}"),
                &format!("ping --pool {pool}"),
                "top --count 1 --interval 10ms",
            ];
            let views: Vec<View> = lines.iter().flat_map(|line| self.look(from, line, None)).collect();
            wrong.extend(views.into_iter().filter_map(|view| view.judge(fault)));
        }
        wrong.extend(waits.into_iter().filter_map(|view| view.judge(fault)));
        wrong
    }

    /// Waits until each fault shows in a metric.
    fn check_metrics(&self, faults: &[Fault]) {
        let has = |host: &str, sample: &str| {
            let text = self.host(host).zhit(&["ping", "--format", "prometheus"]).run().text();
            text.lines().any(|line| line == sample)
        };
        for fault in faults {
            if let Some(sample) = fault.metric {
                eventually(sample, || has(fault.host, sample).then_some(()));
                assert!(!has(HEALTHY, sample), "{sample}");
            }
        }
        let unreachable = faults.iter().filter(|fault| fault.metric.is_none()).count();
        let sample = format!("zhit_hosts_unreachable {unreachable}");
        eventually(&sample, || has(HEALTHY, &sample).then_some(()));
    }

    /// Starts a command twice: with a pipe, and in a terminal of 80 columns.
    fn look(&self, from: &'static str, line: &str, code: Option<i32>) -> [View; 2] {
        [in_pipe, in_terminal].map(|start| View {
            from,
            line: line.to_owned(),
            code,
            process: start(self.host(from), line),
        })
    }

    fn stop(mut self) {
        for host in &mut self.cluster.hosts {
            host.signal_workers(Signal::CONT);
            if host.runtime_dir().ends_with(FROZEN.host) {
                host.broker().signal(Signal::CONT);
            }
        }
        self.cluster.stop();
    }
}

/// A running command, and the exit code that it must have, if that depends on one fault alone.
struct View {
    from: &'static str,
    line: String,
    code: Option<i32>,
    process: Process,
}

impl View {
    /// Returns the output if it is wrong.
    fn judge(self, fault: &Fault) -> Option<String> {
        let Self {
            from,
            line,
            code,
            process,
        } = self;
        let ended = process.wait();
        let text = output(&ended);
        let is_right = fault.is_named_in(&text)
            && code.is_none_or(|code| code == ended.code)
            && (from == fault.host || !misleads(&text))
            && !has_blank_state(&text);
        (!is_right).then(|| format!("{} from {from}: zhit {line}: code {}\n{text}", fault.host, ended.code))
    }
}

impl Fault {
    fn cause(&self, host: &mut Host, layout: &str) {
        if self.host == DOWN.host {
            return;
        }
        if self.host == REFUSING.host {
            let is_stranger = |line: &&str| line.contains("key:") && !line.contains(self.host);
            let alone: Vec<&str> = layout.lines().filter(|line| !is_stranger(line)).collect();
            let file = host.room().join("alone.yaml");
            fs::write(&file, alone.join("\n")).unwrap();
            host.start_broker(&["--layout", file.to_str().unwrap()]);
        } else {
            host.start_broker(&[]);
        }
        let program = host.write_program("program", "755", "#!/bin/sh\nexec cat\n");
        let program = program.to_str().unwrap();
        host.start_worker(&["--pool", self.pool, "--slots", "1", "--grace", "0s", "--", program]);
        host.wait_for_slots(1);
        if self.host == FULL.host || self.host == HUNG.host {
            host.patient_client(&["--pool", self.pool, "--open"]).run().code(0);
        }
        if self.host == BROKEN.host {
            fs::remove_file(program).unwrap();
        } else if self.host == DRAINED.host {
            host.zhit(&["drain", "--force", self.host]).run().code(0);
        } else if self.host == HUNG.host || self.host == FROZEN.host {
            host.signal_workers(Signal::STOP);
        }
        if self.host == FROZEN.host {
            host.broker().signal(Signal::STOP);
        }
    }

    /// Whether the text names the host, and gives the cause in a row or sentence about the host or its pool.
    fn is_named_in(&self, text: &str) -> bool {
        let is_about_it = |statement: &String| statement.contains(self.host) || statement.contains(self.pool);
        let has_cause = |statement: String| self.causes.iter().any(|cause| statement.contains(cause));
        text.contains(self.host) && statements(text).into_iter().filter(is_about_it).any(has_cause)
    }
}

/// Whether the text sends the reader to the machine where the command ran.
fn misleads(text: &str) -> bool {
    ["broker.sock", "start a worker on this host", "start a worker:"]
        .iter()
        .any(|advice| text.contains(advice))
}

/// Whether a row ends with the dashes that stand for a host's unknown figures.
fn has_blank_state(text: &str) -> bool {
    text.lines()
        .any(|line| line.split_whitespace().rev().take(2).eq(["-", "-"]))
}

/// The rows and sentences of a text, with wrapped lines joined.
fn statements(text: &str) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for line in text.lines() {
        let is_reason = line.split_whitespace().next().is_some_and(|word| word.ends_with(':'));
        match all.last_mut() {
            Some(last) if line.starts_with("  ") && !(is_reason && is_host(line)) => last.push_str(&line[1..]),
            _ => all.push(line.trim_end().to_owned()),
        }
    }
    all
}

fn is_host(line: &str) -> bool {
    let all = [FULL, BROKEN, HUNG, DOWN, FROZEN, DRAINED, REFUSING];
    all.iter().any(|fault| line.trim_start().starts_with(fault.host))
}

fn in_pipe(host: &Host, line: &str) -> Process {
    host.zhit(&line.split(' ').collect::<Vec<_>>()).start()
}

fn in_terminal(host: &Host, line: &str) -> Process {
    let script = format!("stty rows 60 cols 80; zhit {line}");
    let terminal = host.run_program("script", &["-qec", &script, "/dev/null"]);
    terminal.env("TERM", "xterm").env("NO_COLOR", "1").hold_stdin().start()
}

/// Both streams as plain text, in which each cursor movement starts a line.
fn output(ended: &Ended) -> String {
    let whole = ended.text().replace('\r', "") + &ended.stderr;
    let mut parts = whole.split("\x1b[");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|letter: char| letter.is_ascii_alphabetic()).unwrap();
        if part[end..].starts_with('H') {
            text.truncate(text.trim_end_matches(' ').len());
            text.push('\n');
        }
        text += &part[end + 1..];
    }
    text
}

#[test(wide("real time"))]
fn every_view_names_the_host_and_the_cause_and_a_metric_changes() {
    let faults = [FULL, BROKEN, HUNG, DOWN, FROZEN, DRAINED, REFUSING];
    let site = Site::start(&faults);
    let wrong: Vec<String> = faults.iter().flat_map(|fault| site.examine(fault)).collect();
    assert!(wrong.is_empty(), "{} wrong views:\n{}", wrong.len(), wrong.join("\n"));
    site.check_metrics(&faults);
    site.stop();
}

#[test]
fn a_pipe_gets_the_pools_of_other_hosts_unless_it_opts_out() {
    let site = Site::start(&[FULL]);
    site.check_metrics(&[FULL]);
    let ping = |from: &str, flags: &[&str]| {
        site.host(from)
            .zhit(&[&["ping", "--wait", NEVER], flags].concat())
            .run()
    };
    let shown = eventually("an answer from both hosts", || {
        Some(ping("desk", &[])).filter(|ended| ended.code == 0)
    });
    let shown = shown.text();
    let (earlier, added) = shown.split_once("\n\n@").unwrap();
    assert!(earlier.lines().last().unwrap().starts_with("layout "), "{shown}");
    assert_eq!(earlier.matches("  ok\n").count(), 2, "{shown}");
    let expected = "\
HOST   POOL     SLOTS  IDLE  BUSY  WAITING  STATE
@beta   pdf          1     0     1        0  full
@alpha  default      1     1     0        0  ok
";
    assert_eq!(added, expected);
    for from in ["desk", HEALTHY] {
        let piped = ping(from, &["--no-remote-pools"]).code(0).text();
        assert!(piped.lines().last().unwrap().starts_with("layout "), "{piped}");
        assert!(!piped.contains("pdf") && !piped.contains("full"), "{piped}");
    }
    let found = ping(HEALTHY, &["--pool", "pdf"]).code(0).text();
    assert!(FULL.is_named_in(&found) && !found.contains("start a worker"), "{found}");
    let typo = ping(HEALTHY, &["--pool", "pfd"]).code(3).says("did you mean pdf?");
    assert!(!output(&typo).contains("start a worker"), "{typo:?}");
    ping(HEALTHY, &[HEALTHY, "--pool", "default2"])
        .code(3)
        .says("did you mean default? If not, look on all hosts");
    site.stop();
}
