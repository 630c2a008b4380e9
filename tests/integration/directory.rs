//! Unusable runtime directories. The broker, worker and client each report the cause and the fix.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, symlink};
use std::path::Path;

use rustix::fs::{CWD, Mode, mkfifoat};
use rustix::process::Signal;
use support::host::Host;

/// Checks that the broker, worker and client all reject `directory` with exit code 2 and print `texts`. The client must
/// do so before it waits for a broker, or the test times out.
#[track_caller]
fn assert_refused(host: &Host, directory: &Path, texts: &[&str]) {
    for arguments in [&["broker"][..], &["worker"], &["client", "--wait", "1h", "x"]] {
        let refused = host.zhit(arguments).env("ZHIT_RUNTIME_DIR", directory).run();
        let refused = refused.code(2).wrote("");
        texts.iter().fold(refused, |refused, text| refused.says(text));
    }
}

#[test]
fn a_path_that_is_too_long_is_refused() {
    let host = Host::new();
    let long = host.room().join("x".repeat(100));
    assert_refused(&host, &long, &["is too long", "set ZHIT_RUNTIME_DIR to a shorter path"]);
    assert!(!long.exists());
}

#[test]
fn a_symbolic_link_is_refused() {
    let host = Host::new();
    let (target, link) = (host.room().join("target"), host.room().join("link"));
    fs::create_dir(&target).expect("a directory");
    symlink(&target, &link).expect("a link");
    assert_refused(&host, &link, &["is a symbolic link", "set ZHIT_RUNTIME_DIR"]);
    assert_eq!(fs::read_dir(target).expect("the target").count(), 0);
}

#[test]
fn a_file_is_refused() {
    let host = Host::new();
    let file = host.room().join("file");
    fs::write(&file, "precious").expect("a file");
    assert_refused(&host, &file, &["is not a directory", "move it away"]);
    assert_eq!(fs::read(file).expect("the file"), b"precious");
}

#[test]
fn a_directory_that_others_may_write_to_is_refused() {
    let host = Host::new();
    let open = host.room().join("open");
    fs::create_dir(&open).expect("a directory");
    for mode in [0o777, 0o770] {
        fs::set_permissions(&open, fs::Permissions::from_mode(mode)).expect("a mode");
        assert_refused(&host, &open, &["other users may write", "chmod go-w"]);
    }
}

/// Opening a FIFO would block until another process opens it, too.
#[test]
fn a_fifo_in_place_of_a_file_is_refused() {
    for (name, command) in [
        ("host.lock", "worker"),
        ("broker.log", "worker"),
        ("broker.state", "broker"),
    ] {
        let host = Host::new();
        let path = host.runtime_dir().join(name);
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path.parent().expect("a directory"))
            .expect("a new directory");
        mkfifoat(CWD, &path, Mode::RUSR | Mode::WUSR).expect("a FIFO");
        let mut refused = host.zhit(&[command]).start();
        refused.wait_for_stderr(&format!("{}: it is not a regular file; remove it", path.display()));
        refused.end_by(Signal::TERM);
    }
}
