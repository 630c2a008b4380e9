//! `zhit client --local` and its private directory in `$TMPDIR`.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::Command;
use std::{fs, thread};

use rustix::pipe::fcntl_getpipe_size;
use rustix::process::Signal;
use support::host::{Host, eventually};
use zhit::os::Stat;

/// Lists the private directories of local clients that currently exist.
fn left(host: &Host) -> Vec<PathBuf> {
    let entries = fs::read_dir(host.room()).expect("the room").flatten();
    let paths = entries.map(|entry| entry.path());
    let is_one = |path: &PathBuf| path.to_string_lossy().contains("/zhit-local-");
    paths.filter(is_one).collect()
}

#[test]
fn the_next_client_removes_the_directory_of_a_killed_client() {
    let host = Host::new();
    let start = |script: &str| {
        host.client(&["--local", "--handler", script, "x"])
            .env("TMPDIR", host.room())
    };
    let living = start("echo $$ > $ROOM/living; until [ -e $ROOM/go ]; do sleep 0.01; done; cat").start();
    host.wait_for_file("living");
    let killed = start("echo $$ > $ROOM/killed; exec sleep 1000").start();
    let handler = host.wait_for_file("killed").parse().expect("a process id");
    killed.end_by(Signal::KILL);
    assert_eq!(left(&host).len(), 2);
    eventually("the end of its handler", || {
        Stat::of(handler).is_none_or(|stat| stat.has_ended()).then_some(())
    });
    start("cat").run().code(0).quiet().wrote("x\n");
    assert_eq!(left(&host).len(), 1, "that of the client that lives");
    host.make_file("go");
    living.wait().code(0).quiet().wrote("x\n");
    assert_eq!(left(&host), [] as [PathBuf; 0]);
}

/// A local client's directory is named after its pid, so a client that reuses the pid of a killed one finds the path
/// already taken.
#[test]
fn a_stale_directory_is_replaced_but_an_unrelated_file_is_left_alone() {
    let host = Host::new();
    let zhit = env!("CARGO_BIN_EXE_zhit");
    let run = |prepare: &str| {
        let script = format!("room=$TMPDIR/zhit-local-$$; {prepare}; exec {zhit} client --local --handler cat x");
        let ended = host
            .run_program("sh", &["-c", &script])
            .env("TMPDIR", host.room())
            .run();
        ended.code(0).quiet().wrote("x\n");
        left(&host)
    };
    assert_eq!(
        run("mkdir $room; echo old > $room/file"),
        [] as [PathBuf; 0],
        "left by a dead process"
    );
    let kept = run("echo precious > $room");
    assert_eq!(kept.len(), 1);
    assert_eq!(fs::read_to_string(&kept[0]).expect("the file"), "precious\n");
}

/// A umask of 002 makes new files group-writable. It is common where each user has a private group.
#[test]
fn a_local_client_works_with_any_umask() {
    let host = Host::new();
    let script = format!(
        "umask 002; exec {} client --local --handler cat x",
        env!("CARGO_BIN_EXE_zhit")
    );
    let ended = host.run_program("sh", &["-c", &script]).run();
    ended.code(0).quiet().wrote("x\n");
}

#[test]
fn a_program_after_the_dashes_is_refused_with_a_hint() {
    let host = Host::new();
    let ended = host.client(&["--local", "--", "sort", "-r"]).run().code(2);
    ended.says("use --handler 'sort -r',").says("--builtin hello").wrote("");
    let meant = host.client(&["--local", "--builtin", "echo", "--", "-r"]).run();
    meant.code(0).quiet().wrote("-r\n");
}

#[test]
fn lines_lose_a_utf_8_mark_and_are_refused_after_a_utf_16_mark() {
    let host = Host::new();
    let lines = |input: &[u8]| {
        host.client(&["--local", "--builtin", "echo", "--lines"])
            .stdin(input)
            .run()
    };
    for utf16 in [b"\xff\xfea\0\n\0", b"\xfe\xff\0a\0\n"] {
        lines(utf16).code(2).wrote("").says("iconv -f UTF-16");
    }
    lines(b"\xef\xbb\xbfa\r\nb").code(0).quiet().wrote("a\r\nb\n");
    lines(b"a\0b\0\n").code(0).quiet().wrote("a\0b\0\n");
}

#[test]
fn pipes_are_widened_only_on_request_and_for_a_large_body() {
    let host = Host::new();
    let pipe_sizes_after = |body_bytes: usize, flags: &[&str]| {
        let (stdin, mut requests) = io::pipe().expect("a pipe");
        let (mut replies, stdout) = io::pipe().expect("a pipe");
        let kept_stdin = stdin.try_clone().expect("a descriptor");
        let mut client = Command::new(env!("CARGO_BIN_EXE_zhit"))
            .args(["client", "--local", "--builtin", "echo"])
            .args(flags)
            .env("TMPDIR", host.room())
            .env("XDG_CONFIG_HOME", host.room())
            .stdin(stdin)
            .stdout(stdout)
            .spawn()
            .expect("a client");
        let writer = thread::spawn(move || requests.write_all(&vec![b'x'; body_bytes]));
        let copied = io::copy(&mut replies, &mut io::sink()).expect("the reply");
        assert!(client.wait().expect("its exit").success());
        assert_eq!(copied, body_bytes as u64);
        writer.join().expect("the writer").expect("the request");
        [fcntl_getpipe_size(kept_stdin), fcntl_getpipe_size(replies)].map(|size| size.expect("a size"))
    };
    let (unused, _) = io::pipe().expect("a pipe");
    let initial = fcntl_getpipe_size(unused).expect("a size");
    assert_eq!(pipe_sizes_after(4_000_000, &[]), [initial; 2]);
    assert_eq!(pipe_sizes_after(10_000, &["--wide-pipes"]), [initial; 2]);
    assert_eq!(pipe_sizes_after(4_000_000, &["--wide-pipes"]), [1024 * 1024; 2]);
}
