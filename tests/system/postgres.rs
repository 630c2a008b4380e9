//! Connects an unmodified `psql` to an unmodified `PostgreSQL` through zhit. Each database session is a Hit.

use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use harness::Test;
use nix::unistd::{User, geteuid};
use support::host::{Host, eventually};
use support::site::listen;

use crate::test;

pub(crate) fn trials() -> Vec<Test> {
    let needs = ["postgres", "psql"];
    vec![test(&needs, a_postgresql_session_works_with_raw_framing)]
}

/// The directory of the newest version's programs.
fn programs() -> PathBuf {
    let versions = fs::read_dir("/usr/lib/postgresql").expect("PostgreSQL").flatten();
    let programs = versions.map(|version| version.path().join("bin"));
    programs
        .filter(|path| path.join("initdb").exists())
        .max()
        .expect("PostgreSQL")
}

/// Prepares one of `PostgreSQL`'s programs. They refuse to run as root, so root runs them as the user `postgres`.
fn command(program: &Path) -> Command {
    if !geteuid().is_root() {
        return Command::new(program);
    }
    let mut command = Command::new("setpriv");
    command
        .args(["--reuid=postgres", "--regid=postgres", "--clear-groups", "--"])
        .arg(program);
    command
}

pub(crate) struct Server(Child);

impl Server {
    /// Creates a database and starts a server for it, with its socket in `room`.
    pub(crate) fn start(room: &Path) -> Self {
        let programs = programs();
        let data = room.join("data");
        fs::create_dir(&data).expect("a directory");
        if geteuid().is_root() {
            let user = User::from_name("postgres").ok().flatten().expect("the user postgres");
            for path in [room, &data] {
                chown(path, Some(user.uid.as_raw()), None).expect("a new owner");
            }
        }
        let mut made = command(&programs.join("initdb"));
        made.args(["--auth=trust", "--username=zhit", "--no-sync", "--pgdata"])
            .arg(&data);
        assert!(made.stdout(Stdio::null()).status().expect("initdb").success());
        let mut server = command(&programs.join("postgres"));
        server
            .args(["-c", "listen_addresses=", "-c", "fsync=off", "-k"])
            .arg(room)
            .arg("-D")
            .arg(&data);
        let server = server.stderr(Stdio::null()).stdout(Stdio::null()).spawn();
        Self(server.expect("postgres"))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The session processes exit when the server dies.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn a_postgresql_session_works_with_raw_framing() {
    let room = tempfile::tempdir().expect("a directory");
    let _server = Server::start(room.path());
    let socket = room.path().join(".s.PGSQL.5432");
    eventually("the database", || socket.exists().then_some(()));
    let socket = socket.to_str().expect("a path");
    let host = Host::serving(2, &["--framing", "raw", "--connect", socket]);
    // psql finds the socket by its directory and port.
    let listener = listen(&host, ".s.PGSQL.5433", &["--framing", "raw"]);
    let room = host.room().to_str().expect("a path").to_owned();
    let script = "create temp table t as select generate_series(1, 200000) n; select count(*), sum(n) from t";
    let words = ["-h", &room, "-p", "5433", "-U", "zhit", "-At", "-c", script, "postgres"];
    let output = eventually("an answer", || {
        let ended = host.run_program("psql", &words).run();
        (ended.code == 0).then(|| ended.text())
    });
    assert!(output.ends_with("200000|20000100000\n"), "{output}");
    host.wait_for_slots(2);
    listener.end_by(rustix::process::Signal::TERM).code(0);
    host.stop();
}
