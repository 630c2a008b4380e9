//! Tests of the runtime directory, roles and workers.

use std::assert_matches;
use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::{fs, process};

use tempfile::TempDir;
use zhit_core::protocol::{SlotId, WorkerId};

use super::state::{BrokerFile, WorkerInfo};
use super::*;
use crate::os::Life;

fn place(base: &Path) -> RuntimePath {
    RuntimePath::new(Some(base), "c", "h").unwrap()
}

/// A runtime directory of its own for a test.
pub(crate) fn opened() -> (TempDir, RuntimeDir) {
    let base = TempDir::new().unwrap();
    let dir = RuntimeDir::open(&place(base.path())).unwrap();
    (base, dir)
}

#[test]
fn the_directory_is_created_with_mode_0700() {
    let base = TempDir::new().unwrap();
    let place = place(&base.path().join("x/y/"));
    assert!(RuntimeDir::open_existing(&place).unwrap().is_none());
    assert!(!base.path().join("x").exists(), "open_existing creates nothing");
    let dir = RuntimeDir::open(&place).unwrap();
    assert_eq!(dir.path(), base.path().join("x/y/c/h"));
    for level in ["x", "x/y", "x/y/c", "x/y/c/h", "x/y/c/h/members", "x/y/c/h/scratch"] {
        assert_eq!(
            fs::metadata(base.path().join(level)).unwrap().permissions().mode() & 0o777,
            0o700,
            "{level}"
        );
    }
    assert!(RuntimeDir::open_existing(&place).unwrap().is_some());
}

#[test]
fn the_default_directory_is_in_tmp() {
    let uid = rustix::process::geteuid().as_raw();
    assert_eq!(
        RuntimePath::new(None, "c", "h").unwrap().path(),
        Path::new(&format!("/tmp/zhit-{uid}/c/h"))
    );
}

#[test]
fn names_that_would_leave_the_directory_are_invalid() {
    for bad in ["", "..", "a/b"] {
        assert_matches!(
            RuntimePath::new(None, bad, "h"),
            Err(RuntimeError::Name("cluster", _)),
            "{bad}"
        );
        assert_matches!(
            RuntimePath::new(None, "c", bad),
            Err(RuntimeError::Name("host", _)),
            "{bad}"
        );
    }
}

#[test]
fn symbolic_links_are_refused_at_every_level() {
    let base = TempDir::new().unwrap();
    let link = base.path().join("link");
    fs::create_dir(base.path().join("real")).unwrap();
    symlink("real", &link).unwrap();
    let slash = base.path().join("link/");
    for spelling in [&link, &slash] {
        assert_matches!(RuntimeDir::open(&place(spelling)), Err(RuntimeError::Link(path)) if path == link);
    }
    symlink("real", base.path().join("c")).unwrap();
    assert_matches!(RuntimeDir::open(&place(base.path())), Err(RuntimeError::Link(_)));
    fs::remove_file(base.path().join("c")).unwrap();
    symlink("nowhere", base.path().join("c")).unwrap();
    assert_matches!(RuntimeDir::open(&place(base.path())), Err(RuntimeError::Link(_)));
}

#[test]
fn the_error_for_a_long_path_says_what_to_do() {
    let base = format!("/tmp/{}", "x".repeat(100));
    let error = RuntimePath::new(Some(Path::new(&base)), "c", "h")
        .unwrap_err()
        .to_string();
    for part in [&base, "109", "set ZHIT_RUNTIME_DIR"] {
        assert!(error.contains(part), "{error}");
    }
    // The longest valid path has room for the longest name of a socket.
    let base = format!("/tmp/{}", "x".repeat(86 - 5 - 4));
    let place = RuntimePath::new(Some(Path::new(&base)), "c", "h").unwrap();
    let longest = place.path().join("members/w65535.65535");
    assert!(crate::net::endpoint(&longest).is_ok());
    assert!(RuntimePath::new(Some(Path::new(&format!("{base}x"))), "c", "h").is_err());
}

#[test]
fn sockets_are_in_the_directory() {
    let (base, dir) = opened();
    let slot = SlotId::new(WorkerId(3), 2);
    assert_eq!(dir.broker_socket(), base.path().join("c/h/broker.sock"));
    assert_eq!(dir.slot_socket(slot), base.path().join("c/h/members/w3.2"));
}

#[test]
fn a_new_directory_has_a_new_id() {
    let (base, dir) = opened();
    let id = |dir: &RuntimeDir| {
        let lock = HostLock::open(dir).unwrap();
        let role = lock.try_take(Role::BROKER).unwrap().unwrap();
        BrokerFile::take(dir, &role).unwrap().id()
    };
    let first = id(&dir);
    assert_eq!(id(&dir), first, "the next broker has the same id");

    fs::remove_dir_all(base.path().join("c")).unwrap();
    let dir = RuntimeDir::open(&place(base.path())).unwrap();
    assert_ne!(id(&dir), first);
    let names: Vec<_> = fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    assert!(
        !names.iter().any(|name| name.to_string_lossy().starts_with('.')),
        "left over: {names:?}"
    );
}

pub(crate) fn worker_info() -> WorkerInfo {
    WorkerInfo {
        slots: 2,
        pool: "default".to_owned(),
        votes: true,
    }
}

#[test]
fn a_role_belongs_to_one_process() {
    let (_base, dir) = opened();
    assert_eq!(broker_of(dir.place()).unwrap(), None, "this creates nothing");
    assert!(!dir.path().join("host.lock").exists());
    let lock = HostLock::open(&dir).unwrap();
    let role = lock.try_take(Role::BROKER).unwrap().unwrap();
    assert_eq!(broker_of(dir.place()).unwrap(), Some(process::id()));
    let again = HostLock::open(&dir).unwrap();
    assert!(again.try_take(Role::BROKER).unwrap().is_none());
    drop(role);
    assert_eq!(broker_of(dir.place()).unwrap(), None);
}

/// A C program that locks the bytes of the broker and of workers 1 and 3, and holds them until its stdin ends.
const TAKES_ROLES: &str = r#"
#include <fcntl.h>
#include <unistd.h>

int main(int argc, char **argv) {
    int file = open(argv[1], O_RDWR), bytes[] = {0, 17, 19};
    for (int i = 0; i < 3; i++)
        if (lseek(file, bytes[i], SEEK_SET) < 0 || lockf(file, F_LOCK, 1)) return 1;
    return write(1, "locked\n", 7) < 0 || read(0, bytes, 1) < 0;
}
"#;

/// The kernel reports the owner of a lock, and releases the lock when the owner ends.
#[test]
fn roles_of_other_processes_are_visible_until_they_end() {
    let (base, dir) = opened();
    let lock = HostLock::open(&dir).unwrap();
    let _ours = lock.try_take(Role::worker(WorkerId(2))).unwrap().unwrap();
    let (source, program) = (base.path().join("lock.c"), base.path().join("lock"));
    fs::write(&source, TAKES_ROLES).unwrap();
    let compiled = process::Command::new("cc")
        .arg(&source)
        .arg("-o")
        .arg(&program)
        .status();
    assert!(compiled.unwrap().success());
    let mut other = process::Command::new(program)
        .arg(dir.path().join("host.lock"))
        .stdin(process::Stdio::piped())
        .stdout(process::Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(other.stdout.take().unwrap())
        .read_line(&mut line)
        .unwrap();
    let (us, them) = (process::id(), other.id());
    assert_eq!(lock.process_with(Role::BROKER).unwrap(), Some(them));
    assert_eq!(
        lock.workers().unwrap(),
        [(WorkerId(1), them), (WorkerId(2), us), (WorkerId(3), them)]
    );
    assert!(lock.try_take(Role::BROKER).unwrap().is_none());
    other.kill().unwrap();
    other.wait().unwrap();
    assert!(lock.try_take(Role::BROKER).unwrap().is_some());
    assert_eq!(lock.workers().unwrap(), [(WorkerId(2), us)]);
}

#[test]
fn a_second_process_may_start_a_broker_after_a_second() {
    let (_base, dir) = opened();
    let lock = HostLock::open(&dir).unwrap();
    let first = lock.try_starter_byte(0).unwrap();
    assert!(first.is_some() && lock.try_starter_byte(0).unwrap().is_none());
    let second = lock.try_starter_byte(1).unwrap();
    assert!(second.is_some() && lock.try_starter_byte(1).unwrap().is_none());
}

#[test]
fn a_process_notices_that_the_lock_file_was_replaced() {
    let (base, dir) = opened();
    let lock = HostLock::open(&dir).unwrap();
    let _role = lock.try_take(Role::BROKER).unwrap().unwrap();
    fs::remove_dir_all(base.path().join("c")).unwrap();
    assert!(!lock.is_in_place());
    let anew = RuntimeDir::open(&place(base.path())).unwrap();
    let second = HostLock::open(&anew).unwrap();
    assert!(second.try_take(Role::BROKER).unwrap().is_some());
    assert!(second.is_in_place() && !lock.is_in_place());
}

#[test]
fn workers_take_the_lowest_free_number() {
    let (_base, dir) = opened();
    let [one, two, three] = [1, 2, 3].map(|_| Presence::enter(&dir, &worker_info()).unwrap());
    assert_eq!(
        [&one, &two, &three].map(|worker| worker.member().worker),
        [1, 2, 3].map(WorkerId)
    );
    assert_ne!(one.member().incarnation, two.member().incarnation);
    let workers = Workers::read(&dir, &BTreeSet::new()).unwrap();
    assert!(workers.complete && workers.all.len() == 3);
    assert!(
        workers
            .all
            .iter()
            .all(|worker| worker.alive && worker.pid == process::id() && worker.votes)
    );

    let scratch = two.scratch().path().to_owned();
    drop(two);
    assert!(!scratch.exists());
    assert_eq!(
        Presence::enter(&dir, &worker_info()).unwrap().member().worker,
        WorkerId(2)
    );
}

#[test]
fn a_worker_notices_that_its_files_were_removed() {
    let (base, dir) = opened();
    let first = Presence::enter(&dir, &worker_info()).unwrap();
    assert!(first.is_in_place());
    fs::remove_dir_all(dir.path().join("members")).unwrap();
    fs::create_dir(dir.path().join("members")).unwrap();
    assert!(!first.is_in_place());
    assert!(!Workers::read(&dir, &BTreeSet::new()).unwrap().complete);
    assert_eq!(
        Presence::enter(&dir, &worker_info()).unwrap().member().worker,
        WorkerId(2)
    );

    // If the whole directory was removed, the new lock file does not show that the number is taken.
    fs::remove_dir_all(dir.path()).unwrap();
    let anew = RuntimeDir::open(&place(base.path())).unwrap();
    let third = Presence::enter(&anew, &worker_info()).unwrap();
    assert_eq!(third.member().worker, first.member().worker);
    drop(first);
    assert!(third.is_in_place() && third.scratch().path().exists());
}

/// The worker's byte is then locked only in the removed file. A broker that mistook the worker for dead would kill its
/// handlers.
#[test]
fn a_worker_lives_on_if_its_lock_file_was_replaced() {
    let (_base, dir) = opened();
    let worker = Presence::enter(&dir, &worker_info()).unwrap();
    let member = worker.member();
    fs::remove_file(dir.path().join("host.lock")).unwrap();
    assert_eq!(life_of_worker(&dir, member), Life::Runs);
    let anew = HostLock::open(&dir).unwrap();
    assert_eq!(anew.workers().unwrap(), []);
    assert_eq!(life_of_worker(&dir, member), Life::Runs);
    drop(worker);
    assert_eq!(life_of_worker(&dir, member), Life::Ended);
}

/// A broker may continue for a while after its directory was removed.
#[test]
fn a_process_in_a_removed_directory_does_not_touch_files_of_the_next_one() {
    let (base, old) = opened();
    fs::remove_dir_all(base.path().join("c")).unwrap();
    let next = RuntimeDir::open(&place(base.path())).unwrap();
    let worker = Presence::enter(&next, &worker_info()).unwrap();
    let member = worker.member();
    let socket = next.path().join("members/w1.1");
    fs::write(&socket, "").unwrap();
    assert_eq!(Workers::with_file(&old).unwrap(), []);
    assert_eq!(dead_workers_without_file(&old).unwrap(), []);
    assert!(remove_state_file(&old, member).is_err());
    clean_up_after(&old, &[member]).unwrap();
    assert!(worker.is_in_place() && worker.scratch().path().exists() && socket.exists());
    assert_eq!(Workers::with_file(&next).unwrap(), [member]);
}

#[test]
fn two_workers_never_have_the_same_number() {
    let (_base, dir) = opened();
    let held = std::sync::Mutex::new(std::collections::HashSet::new());
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                for _ in 0..50 {
                    let worker = Presence::enter(&dir, &worker_info()).unwrap();
                    let id = worker.member().worker;
                    assert!(held.lock().unwrap().insert(id), "{id} twice");
                    assert!(worker.is_in_place());
                    held.lock().unwrap().remove(&id);
                }
            });
        }
    });
    assert_eq!(HostLock::open(&dir).unwrap().workers().unwrap(), []);
}
