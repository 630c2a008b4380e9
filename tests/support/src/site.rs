//! A host with a C server (`--server`) and a listener for plain sockets.

mod client;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::host::{Host, Process};
use crate::paths;

pub use client::{Client, Reply};

/// Compiles a C or C++ program that depends only on zhit's C headers, and returns its path.
pub fn compile(compiler: &str, source: &str, flags: &[&str]) -> String {
    let top = paths::repository();
    let files = [source, "libraries/c/zhit.h", "libraries/c/zhit_methods.h"];
    let texts = files.map(|file| fs::read(top.join(file)).expect("cannot read a source"));
    let build = |directory: &Path| {
        let language = if compiler.ends_with("++") { "c++" } else { "c" };
        let mut command = Command::new(compiler);
        // The linker needs the libraries after the source.
        command
            .current_dir(top)
            .args(["-O1", "-pthread", "-o"])
            .arg(directory.join("program"))
            .args(["-x", language, source, "-x", "none"])
            .args(flags);
        let status = command.status().expect("cannot run the C compiler");
        assert!(status.success(), "cannot compile {source} with {flags:?}");
    };
    let directory = harness::build_once(paths::build_cache(), "c", (compiler, source, flags, texts), build);
    format!("{}/program", directory.to_str().expect("the path is not UTF-8"))
}

/// Returns the path of the test server.
pub fn server() -> &'static str {
    static PROGRAM: OnceLock<String> = OnceLock::new();
    PROGRAM.get_or_init(|| compile("cc", "tests/support/site/server.c", &[]))
}

/// A host with the test server and a listener.
pub struct SocketHost {
    pub host: Host,
    pub listener: Process,
}

impl SocketHost {
    pub fn new(slots: u32, worker: &[&str], listener: &[&str]) -> Self {
        let all = [&["--server"], worker, &["--", server()]].concat();
        Self::of(Host::serving(slots, &all), listener)
    }

    /// For tests that wait for the worker's grace period to expire.
    pub fn with_short_grace(slots: u32, worker: &[&str], listener: &[&str]) -> Self {
        Self::new(slots, &[&["--grace", "1s"], worker].concat(), listener)
    }

    pub fn of(host: Host, options: &[&str]) -> Self {
        let listener = listen(&host, "socket", options);
        Self { host, listener }
    }

    pub fn path(&self) -> PathBuf {
        self.host.room().join("socket")
    }

    pub fn connect(&self) -> Client {
        Client::connect(&self.path())
    }

    pub fn stop(self) {
        self.listener.end_by(rustix::process::Signal::TERM).code(0);
        assert!(
            !self.host.room().join("socket").exists(),
            "the listener has not removed its socket"
        );
        self.host.stop();
    }
}

pub fn listen(host: &Host, name: &str, options: &[&str]) -> Process {
    let path = host.room().join(name);
    let path = path.to_str().expect("the path is not UTF-8");
    let mut listener = host.zhit(&[&["listen", path], options].concat()).start();
    listener.wait_for_stderr("is a Hit");
    listener
}

pub fn text(reply: Reply) -> String {
    match reply {
        Reply::Answer(body) => String::from_utf8(body).expect("the answer is not UTF-8"),
        other => panic!("expected an answer, got {other:?}"),
    }
}
