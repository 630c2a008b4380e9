//! The Python module, with its own server and pages in `python.py`.

use std::process::Command;

use harness::Test;

use super::documents::bash;
use crate::support::host::Host;
use crate::support::site::{Reply, Site};
use crate::{named, prepared, test};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/surroundings/python.py");

/// A test, the page in `python.py` that checks it, and the worker.
const PAGES: [(&str, &str, &[&str]); 6] = [
    (
        "a_server_sends_all_bytes_of_typed_buffers",
        "typed_replies",
        &["--server", "--", "python3", SCRIPT, "numbers"],
    ),
    (
        "a_deadline_never_runs_the_start_of_a_request",
        "slow_upload",
        &["--server", "--", "python3", SCRIPT, "counter"],
    ),
    (
        "each_outcome_has_its_exception",
        "outcomes",
        &["--server", "--", "python3", SCRIPT, "counter"],
    ),
    (
        "an_interrupted_request_ends_the_hit",
        "interruptions",
        &["--server", "--", "python3", SCRIPT, "counter"],
    ),
    (
        "large_bodies_pass_in_both_directions_at_once",
        "large_bodies",
        &["--server", "--", "python3", SCRIPT, "upper"],
    ),
    ("a_page_limits_its_times_in_seconds", "times", &["--builtin", "sleep"]),
];

pub(crate) fn trials() -> Vec<Test> {
    let pages = PAGES.map(|(name, page, worker)| {
        named(format!("python::{name}"), &["python3"], move || {
            let site = Site::of(Host::serving(1, worker), &[]);
            let path = site.path();
            let words = [SCRIPT, page, path.to_str().expect("a path")];
            site.host.run_program("python3", &words).run().code(0).quiet();
            site.stop();
        })
    });
    let patches = PATCHES.map(|(module, patch)| {
        let name = format!("python::a_server_refuses_the_threads_of_{module}");
        prepared(
            name,
            move || python_with(module),
            move |python| server_refuses_greenlets(python, patch),
        )
    });
    let others = [
        test(&["python3", "venv"], the_module_finds_its_program_beside_python),
        test(&["python3"], a_server_below_a_worker_needs_its_socket),
        test(
            &["python3", "root", "bridges"],
            a_server_without_a_worker_serves_only_its_user_and_root,
        ),
    ];
    pages.into_iter().chain(patches).chain(others).collect()
}

/// Modules that replace threads by greenlets, and the code for it.
const PATCHES: [(&str, &str); 2] = [
    ("gevent", "import gevent.monkey; gevent.monkey.patch_all()"),
    ("eventlet", "import eventlet; eventlet.monkey_patch()"),
];

/// Returns a Python that has this module: the first one on the PATH, or the system's.
fn python_with(module: &str) -> Result<&'static str, String> {
    let has_it = |python: &&str| {
        let tried = Command::new(python).args(["-c", &format!("import {module}")]).output();
        tried.is_ok_and(|tried| tried.status.success())
    };
    let found = ["python3", "/usr/bin/python3"].into_iter().find(has_it);
    found.ok_or_else(|| format!("needs the Python module {module}"))
}

fn server_refuses_greenlets(python: &str, patch: &str) {
    const REFUSAL: &str = "cannot give each Hit its own thread";
    let host = Host::new();
    for start in [format!("{patch}; import zhit"), format!("import zhit; {patch}")] {
        let script = format!("{start}; zhit.serve(list, print, address='127.0.0.1:0')");
        host.run_program(python, &["-c", &script]).run().code(1).says(REFUSAL);
    }
    host.stop();

    // A request applies the patch.
    let server = "import os, zhit; zhit.serve(list, lambda state, code: exec(code) or str(os.getpid()))";
    let mut site = Site::of(Host::serving(1, &["--server", "--", python, "-c", server]), &[]);
    let patched = site.connect().ask(patch.as_bytes());
    assert!(matches!(patched, Reply::Answer(_)), "{patched:?}");
    // The Hit is lost, or a new server answers it.
    assert_ne!(site.connect().ask(b"pass"), patched);
    site.host.worker().wait_for_stderr(REFUSAL);
    site.stop();
}

fn a_server_below_a_worker_needs_its_socket() {
    let host = Host::serving(1, &["--", "python3", SCRIPT, "counter"]);
    host.client(&["x"]).run().code(1).says("add --server to zhit worker");
    host.stop();

    let mut host = Host::new();
    let worker = host.start_worker(&["--server", "--", "python3", SCRIPT, "counter_in_a_child"]);
    worker.wait_for_stderr("call serve() in the process that the worker starts");
    host.stop();
}

/// The server gets a network of its own, because its port is fixed.
fn a_server_without_a_worker_serves_only_its_user_and_root() {
    let host = Host::new();
    let script = "ip link set lo up && exec python3 \"$0\" users";
    let words = ["--net", "sh", "-c", script, SCRIPT];
    let ended = host.run_program("unshare", &words).run().code(0);
    ended.says("cannot serve user 1002");
    host.stop();
}

/// As in a virtual environment that is not activated.
fn the_module_finds_its_program_beside_python() {
    let script = "python3 -m venv --without-pip env
        ln -s \"$(command -v zhit)\" env/bin/zhit
        PATH=/nowhere env/bin/python -m zhit --version";
    let host = Host::new();
    let version = concat!("zhit ", env!("CARGO_PKG_VERSION"));
    let ended = bash(&host, script).code(0);
    assert!(ended.text().starts_with(version), "{}", ended.text());
    host.stop();
}
