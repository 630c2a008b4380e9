//! Tests that leftovers go, and that nothing of a living process does.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown, symlink};
use std::os::unix::net::{UnixDatagram, UnixListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use zhit_core::protocol::limits::TTL;
use zhit_core::protocol::{Incarnation, WorkerId};

use super::*;
use crate::os::clock;
use crate::runtime::state::BrokerFile;
use crate::runtime::tests::{opened, worker_info};
use crate::runtime::{Presence, RuntimePath, files};

/// Creates the files of a worker that was killed with its container during a request, and returns its upload.
fn killed_worker(dir: &RuntimeDir, number: u32) -> (WorkerInstance, PathBuf) {
    let member = WorkerInstance::new(WorkerId(number), Incarnation(255));
    let file = WorkerFile::create(dir, member, &worker_info()).unwrap();
    file.move_to_another_container();
    let upload = dir
        .path()
        .join(format!("scratch/w{number}.00000000000000ff/1-hit/upload"));
    fs::create_dir_all(upload.parent().unwrap()).unwrap();
    fs::write(&upload, "x").unwrap();
    (member, upload)
}

fn dead_socket(path: &Path) -> PathBuf {
    drop(UnixListener::bind(path).unwrap());
    path.to_owned()
}

fn clean_up(dir: &RuntimeDir, dead: &[WorkerInstance]) {
    assert_eq!(clean_up_after(dir, dead).unwrap(), [] as [&str; 0]);
}

#[test]
fn only_files_of_dead_workers_are_removed() {
    let (_base, dir) = opened();
    let path = |name: &str| dir.path().join(name);
    let living = Presence::enter(&dir, &worker_info()).unwrap();
    let of_living = living.scratch().path().join("upload");
    fs::write(&of_living, "").unwrap();
    let (dead, upload) = killed_worker(&dir, 2);
    for name in ["members/w2.1", "members/w2.1.01ab", "scratch/w2.s1", "members/w1.1"] {
        dead_socket(&path(name));
    }
    // These belong to a worker whose lock file was replaced, so its number looks free.
    let _slot = UnixListener::bind(path("members/w20.1")).unwrap();
    let _inbox = UnixDatagram::bind(path("members/w20.1.01ab")).unwrap();
    fs::create_dir(path("scratch/w2.00000000000000fe")).unwrap();
    fs::create_dir_all(path("outside/below")).unwrap();
    symlink(path("outside"), upload.with_file_name("link")).unwrap();

    clean_up(&dir, &[dead, living.member()]);
    for gone in [
        "members/w2.1",
        "members/w2.1.01ab",
        "scratch/w2.s1",
        "scratch/w2.00000000000000ff/1-hit",
    ] {
        assert!(!path(gone).exists(), "{gone}");
    }
    for kept in [
        "members/w20.1",
        "members/w20.1.01ab",
        "members/w1.1",
        "members/w2.00000000000000ff",
        "scratch/w2.00000000000000fe",
        "outside/below",
    ] {
        assert!(path(kept).exists(), "{kept}");
    }
    assert!(of_living.exists());
    let without_file = WorkerInstance::new(WorkerId(2), Incarnation(254));
    assert_eq!(dead_workers_without_file(&dir).unwrap(), [without_file]);
}

#[test]
fn a_dead_worker_stays_dead_when_another_takes_its_number() {
    let (_base, dir) = opened();
    HostLock::open(&dir).unwrap();
    let (dead, _) = killed_worker(&dir, 1);
    let _next = Presence::enter(&dir, &worker_info()).unwrap();
    clean_up(&dir, &[dead]);
    assert_eq!(life_of_worker(&dir, dead), Life::Ended);
    remove_state_file(&dir, dead).unwrap();
    clean_up(&dir, &[dead]);
    assert!(!workers::directory_of(&dir, dead).exists());
}

#[test]
fn a_new_worker_removes_the_unused_sockets_of_its_number() {
    let (_base, dir) = opened();
    let [own, other] = ["members/w1.1.01ab", "members/w10.1"].map(|name| dead_socket(&dir.path().join(name)));
    let used = dir.path().join("scratch/w1.s1");
    let _server = UnixListener::bind(&used).unwrap();
    let _worker = Presence::enter(&dir, &worker_info()).unwrap();
    assert!(!own.exists() && other.exists() && used.exists());
}

/// The worker may have locked a lock file that was removed since.
#[test]
fn a_free_number_does_not_end_a_worker_whose_directory_is_missing() {
    let (_base, dir) = opened();
    let (elsewhere, _) = killed_worker(&dir, 1);
    fs::remove_dir_all(workers::directory_of(&dir, elsewhere)).unwrap();
    let next = Presence::enter(&dir, &worker_info()).unwrap();
    assert_eq!(next.member().worker, elsewhere.worker);
    assert_matches!(life_of_worker(&dir, elsewhere), Life::Unknown(_));
}

#[test]
fn a_running_process_vetoes_the_free_lock_of_a_replaced_directory() {
    let (_base, dir) = opened();
    let worker = Presence::enter(&dir, &worker_info()).unwrap();
    let path = worker.scratch().path();
    fs::remove_dir(path).unwrap();
    assert!(worker.is_in_place(), "a missing directory is restored for the next Hit");
    fs::create_dir_all(path.join("1-hit")).unwrap();
    assert_eq!(life_of_worker(&dir, worker.member()), Life::Runs);
    clean_up(&dir, &[worker.member()]);
    assert!(path.join("1-hit").exists() && !worker.is_in_place());
}

#[test]
fn a_restored_directory_shows_other_containers_that_its_worker_lives() {
    let (_base, dir) = opened();
    let worker = Presence::enter(&dir, &worker_info()).unwrap();
    worker.file().move_to_another_container();
    fs::remove_dir_all(dir.path().join("scratch")).unwrap();
    worker.scratch().restore().unwrap();
    assert_eq!(life_of_worker(&dir, worker.member()), Life::Runs);
    let path = worker.scratch().path().to_owned();
    drop(worker);
    assert!(!path.exists());
}

#[test]
fn an_unfinished_file_is_removed_only_when_its_writer_has_ended() {
    let (_base, dir) = opened();
    let abandoned = dir.path().join(".unfinished-00000000000000ff");
    fs::write(&abandoned, "").unwrap();
    let sweep_meanwhile = |_: &File| {
        remove_unfinished_files(&dir);
        Ok(())
    };
    files::create(&dir, "whole", sweep_meanwhile).unwrap();
    assert!(dir.path().join("whole").exists() && !abandoned.exists());
}

/// Another host beside `dir`, whose processes were killed `ago`. Also returns the upload of its worker.
fn killed_host(dir: &RuntimeDir, ago: Duration) -> (RuntimePath, PathBuf) {
    let other = RuntimeDir::open(&dir.place().with_host("old").unwrap()).unwrap();
    let role = HostLock::open(&other).unwrap().try_take(Role::BROKER).unwrap().unwrap();
    let file = BrokerFile::take(&other, &role).unwrap();
    file.record_turn(clock::now().before(ago));
    (other.place().clone(), killed_worker(&other, 1).1)
}

fn sweep(dir: &RuntimeDir) {
    let hosts = AbandonedHost::beside(dir.place(), TTL);
    hosts.into_iter().for_each(AbandonedHost::sweep);
}

#[test]
fn a_sweep_takes_only_the_large_files_of_an_abandoned_host() {
    let (_base, dir) = opened();
    let (old, upload) = killed_host(&dir, TTL);
    for name in ["drained", "broker.log"] {
        fs::write(old.path().join(name), "").unwrap();
    }
    sweep(&dir);
    assert!(!upload.parent().unwrap().exists() && !old.path().join("broker.state").exists());
    for kept in [
        "drained",
        "broker.log",
        "host.lock",
        "members/w1.00000000000000ff",
        "scratch/w1.00000000000000ff",
    ] {
        assert!(old.path().join(kept).exists(), "{kept}");
    }
    assert!(AbandonedHost::beside(dir.place(), TTL).is_empty());
}

#[test]
fn a_sweep_spares_a_host_whose_directory_is_locked_or_that_has_a_role() {
    let (_base, dir) = opened();
    let (old, upload) = killed_host(&dir, TTL);
    let locked = RuntimeDir::open(&old).unwrap();
    sweep(&dir);
    let _role = HostLock::open(&locked).unwrap().try_take(Role::BROKER).unwrap();
    drop(locked);
    sweep(&dir);
    assert!(upload.exists() && old.path().join("broker.state").exists());
}

#[test]
fn a_sweep_spares_a_host_that_has_started_since_it_was_found() {
    let (_base, dir) = opened();
    let (old, upload) = killed_host(&dir, TTL);
    let found = AbandonedHost::beside(dir.place(), TTL).pop().unwrap();
    let _started = RuntimeDir::open(&old).unwrap();
    found.sweep();
    assert!(upload.exists() && old.path().join("broker.state").exists());
}

#[test]
fn a_sweep_spares_the_host_of_another_user() {
    let (_base, dir) = opened();
    let (old, upload) = killed_host(&dir, TTL);
    // Only root can give a directory away.
    let is_given_away = chown(old.path(), Some(old.path().metadata().unwrap().uid() + 1), None).is_ok();
    sweep(&dir);
    assert_eq!(upload.exists(), is_given_away);
}

#[test]
fn only_a_start_without_space_sweeps_a_host_that_has_just_ended() {
    let (_base, dir) = opened();
    let (_, of_other_host) = killed_host(&dir, Duration::ZERO);
    let (_, of_this_host) = killed_worker(&dir, 1);
    let uploads = || [&of_other_host, &of_this_host].map(|upload| upload.exists());
    let tries_after = |kind: io::ErrorKind| {
        let mut tries = 0;
        let failed = with_space(dir.place(), || {
            tries += 1;
            Err::<(), _>(io::Error::from(kind))
        });
        assert_eq!(failed.unwrap_err().kind(), kind);
        tries
    };
    sweep(&dir);
    assert_eq!(
        (tries_after(io::ErrorKind::PermissionDenied), uploads()),
        (1, [true; 2])
    );
    assert_eq!((tries_after(io::ErrorKind::StorageFull), uploads()), (2, [false; 2]));
}
