//! Stages everyday accidents, such as a deleted socket or a full disk. After each one, `zhit ping` and `/healthz` must
//! agree with what a real caller experiences.

use harness::Test;
use support::cluster::addresses;
use support::host::{Host, Process, Start, eventually};
use support::site::server;

use crate::{name_of, named};

const NEEDS: [&str; 6] = ["root", "nsenter", "python3", "openssl", "curl", "cc"];

/// Creates the files that the accidents use. `certify NAME SECONDS` issues a certificate that expires after that time.
const PREPARE: &str = r#"
printf '#!/bin/sh\n. ./library\ncat >"$ZHIT_DIR/in" && cat "$ZHIT_DIR/in"\n' >program && chmod +x program && touch library index
cp /bin/cat cat
printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\nunique_subject=no\n' >ca.cnf
printf 'default_md=sha256\npolicy=any\ncopy_extensions=copy\n[any]\ncommonName=supplied\n' >>ca.cnf
key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
openssl req -x509 $key -subj /CN=ca -keyout ca.key -out ca.pem
openssl req $key -subj /CN=host -addext "subjectAltName=IP:${TLS%:*},DNS:host" -keyout host.key -out host.csr
cat >certify <<'END'
day() { date -u -d "$1 seconds" +%y%m%d%H%M%SZ; }
openssl ca -batch -notext -config ca.cnf -cert ca.pem -keyfile ca.key -in host.csr -out new.pem -startdate "$(day -9999)" -enddate "$(day "$2")"
mv new.pem "$1"
END
sh certify host.pem 9999999 && cat host.pem host.key >client.pem
"#;

/// Sends one request through the listener's socket, as an application does.
const CALL: &str = r#"
import os, sys, zhit
options = {} if os.path.exists("plain") else {"certificate": "client.pem", "ca": "ca.pem"}
with zhit.Hit("tls://" + os.environ["TLS"] if options else "./app.sock", wait=1, timeout=float(sys.argv[2]), **options) as hit:
    hit.ask(sys.argv[1].encode())
"#;

const PROGRAM: &[&str] = &["zhit serve --pool shop --listen app.sock --per-request -- ./program"];
const BINARY: &[&str] = &["zhit serve --pool shop --listen app.sock --per-request -- ./cat"];
const PRIVATE: &[&str] = &["zhit serve --listen app.sock --per-request -- ./program"];
const SERVER: &[&str] = &["zhit serve --pool shop --listen app.sock -- $SERVER"];
const APART: &[&str] = &[
    "zhit worker --pool shop -- ./program",
    "zhit listen app.sock --pool shop",
];
const WITH_TLS: &[&str] = &[
    "zhit serve --pool shop --listen $TLS --tls-cert host.pem --tls-key host.key --tls-clients ca.pem --per-request -- ./program",
];
const BACKEND: &[&str] = &[
    "zhit serve --pool shop --listen app.sock --slots 2 --grace 1s --connect $BACKEND",
    "python3 -c \"import zhit; zhit.serve(lambda: None, lambda state, request: request, address='$BACKEND')\"",
];

/// What users see after an accident.
#[derive(Clone, Copy)]
enum Effect {
    /// Callers are served, and `ping` exits with 0.
    None,
    /// Callers are served, and `ping` exits with 0 but prints this warning.
    Warning(&'static str),
    /// Every request fails, which may be the callers' fault. `ping` prints this message but exits with 0.
    Failures(&'static str),
    /// No caller is served. `ping` prints the message and exits with 3, and `/healthz` returns the HTTP status.
    Outage(&'static str, &'static str),
}

/// The name, the processes to start, a script that causes the accident, its effect, and an optional script that undoes
/// it. In the scripts, `$LAST` is the pid of the process that was started last.
type Accident = (
    &'static str,
    &'static [&'static str],
    &'static str,
    Effect,
    &'static str,
);

const FILL: &str = "! head -c 20M /dev/zero >$ZHIT_RUNTIME_DIR/other";
const CANNOT_RUN: Effect = Effect::Failures("keeps crashing or cannot run");

#[rustfmt::skip]
const ACCIDENTS: &[Accident] = &[
    ("missing package", PROGRAM, "echo 'exit 1' >library", Effect::Failures("requests failed, the first"), ": >library"),
    ("missing library", PROGRAM, "echo 'exit 127' >library", CANNOT_RUN, ": >library"),
    ("crashing program", PROGRAM, "echo 'kill -SEGV $$' >library", CANNOT_RUN, ": >library"),
    ("exiting server", SERVER, "printf x >request", CANNOT_RUN, "rm request"),
    ("failing server", SERVER, "printf f >request", Effect::Failures("(failed with code 70000)"), "rm request"),
    ("bad uploads", PROGRAM, "echo 'exit 127' >library; for i in 1 2 3 4; do ! call; done; : >library", Effect::None, ""),
    ("deleted program", PROGRAM, "mv program old", Effect::Outage("no such file", "503"), "mv old program"),
    ("other processor", BINARY, "printf '\\113\\0' | dd of=cat bs=1 seek=18 conv=notrunc",
        Effect::Outage("another processor", "503"), "cp /bin/cat cat; zhit reload"),
    ("script without interpreter", BINARY, "echo 'exec /bin/cat' >cat", Effect::None, ""),
    ("overwritten program", BINARY, "! call 9>>cat", Effect::None, ""),
    ("full tmpfs", PROGRAM, FILL, Effect::Failures("no free space"), "rm $ZHIT_RUNTIME_DIR/other"),
    ("oversized upload", PROGRAM, "! head -c 20M /dev/zero | zhit client --pool shop", Effect::None, ""),
    ("deleted socket", APART, "rm app.sock", Effect::Outage("socket file is gone", "200"), "kill -HUP $LAST"),
    ("deleted private socket", PRIVATE, "rm app.sock", Effect::Outage("socket file is gone", "200"), ""),
    ("replaced listener", APART, "kill -HUP $LAST", Effect::None, ""),
    ("stopped listener", APART, "kill -STOP $LAST", Effect::Outage("stopped responding", "200"), "kill -CONT $LAST"),
    ("expiring certificate", WITH_TLS, "sh certify host.pem 99999", Effect::Warning("certificate expires at"), "sh certify host.pem 9999999"),
    ("expired certificate", WITH_TLS, "sh certify host.pem -5", Effect::Outage("certificate expired at", "200"), "sh certify host.pem 9999999"),
    ("frozen backend", BACKEND, "kill -STOP $LAST", Effect::Outage("cannot serve", "503"), "kill -CONT $LAST"),
];

pub(crate) fn trials() -> Vec<Test> {
    let trial = |accident: &'static Accident| {
        named(format!("accidents::{}", name_of(accident.0)), &NEEDS, || {
            stage(accident);
        })
    };
    ACCIDENTS.iter().map(trial).collect()
}

/// A host whose runtime directory is a small tmpfs, as under systemd.
struct Stage {
    host: Host,
    /// A process that keeps the mount namespace alive.
    holder: Process,
    /// The addresses for TLS, the backend and the metrics.
    addresses: Vec<String>,
    processes: Vec<Process>,
}

impl Stage {
    fn new() -> Self {
        let host = Host::new();
        let mount = "mkdir -p $0 && mount -t tmpfs -o size=16m,mode=700 none $0 && echo ready >&2 && exec sleep 600";
        let holder = Start::new("unshare", &["-m", "sh", "-c", mount]).arg(host.runtime_base());
        let mut holder = holder.start();
        holder.wait_for_stderr("ready");
        Self {
            host,
            holder,
            addresses: addresses(&["tls", "backend", "metrics"]),
            processes: Vec::new(),
        }
    }

    fn shell(&self, script: &str) -> Start {
        let functions = "call() { timeout 5 python3 -c \"$CALL\" \"$(cat request 2>/dev/null || echo i)\" ${1:-60}; }";
        let script = format!("cd $ROOM; ulimit -c 0; {functions}; set -e; {script}");
        let holder = self.holder.pid().to_string();
        self.host
            .run_program("nsenter", &["-t", &holder, "-m", "sh", "-c", &script])
            .env("CALL", CALL)
            .env("SERVER", server())
            .env("TLS", &self.addresses[0])
            .env("BACKEND", &self.addresses[1])
            .env("METRICS", &self.addresses[2])
            .env("LAST", self.processes.last().map_or(0, Process::pid).to_string())
    }

    fn succeeds(&self, script: &str) -> bool {
        let marked = format!("if {script}; then echo; echo succeeded; fi");
        self.shell(&marked).run().text().ends_with("succeeded\n")
    }

    /// The output of `zhit ping`, followed by its exit code and the status of `/healthz`.
    fn verdict(&self) -> String {
        let script =
            "zhit ping && echo exit 0 || echo exit $?; curl -s -o /dev/null -w %{http_code} $METRICS/healthz || :";
        self.shell(script).run().text()
    }

    /// Keeps calling until callers and `zhit ping` both show this effect.
    #[track_caller]
    fn wait_for(&self, effect: Effect) {
        let (is_served, words, end) = match effect {
            Effect::None => (true, None, "exit 0\n200".to_owned()),
            Effect::Warning(words) => (true, Some(words), "exit 0\n200".to_owned()),
            Effect::Failures(words) => (false, Some(words), "exit 0\n200".to_owned()),
            Effect::Outage(words, status) => (false, Some(words), format!("exit 3\n{status}")),
        };
        eventually("the same verdict from a caller and from ping", || {
            let was_served = self.succeeds(if is_served { "call" } else { "call 1" });
            let verdict = self.verdict();
            eprintln!("served: {was_served}\n{verdict}");
            let has_note = verdict.lines().any(|line| line.starts_with("pool "));
            let has_words = words.map_or(!has_note, |words| verdict.contains(words));
            (was_served == is_served && has_words && verdict.ends_with(&end)).then_some(())
        });
    }
}

fn stage(&(_, commands, accident, effect, repair): &Accident) {
    let mut stage = Stage::new();
    let transport = if commands == WITH_TLS { "" } else { "touch plain" };
    stage.shell(&format!("{PREPARE}{transport}")).run().code(0);
    for command in ["zhit broker", "zhit metrics $METRICS"].iter().chain(commands) {
        let mut process = stage.shell(&format!("exec {command}")).start();
        if *command == "zhit broker" {
            process.wait_for_stderr("serves (pid");
        }
        stage.processes.push(process);
    }
    stage.wait_for(Effect::None);
    assert!(stage.succeeds("zhit ping --format json | grep -q '\"unreachable\":false'"));
    stage.shell(accident).run().code(0);
    stage.wait_for(effect);
    if !repair.is_empty() {
        stage.shell(repair).run().code(0);
        stage.wait_for(Effect::None);
    }
}
