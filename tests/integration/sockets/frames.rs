//! Checks the frames on plain sockets byte for byte against docs/sockets.md. Other tests use zhit's own encoder and
//! decoder, so they would not notice if both changed together.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;

use support::host::Host;
use support::site::{SocketHost, compile, listen};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/sockets.md");

/// A conversation with frame types that the example in the manual does not use. `X` is tested separately.
const OTHER_TYPES: &str = "\
client  48 00 00 00 0b  70 6f 6f 6c 3d 64 69 67 69 74 73            H, \"pool=digits\"
client  45 00 00 00 01  77                                          E, 1 byte: \"w\"
server  50 00 00 00 14  00 00 00 00 00 00 00 01  00 00 00 00 00 00 00 04  66 69 6c 65    P, 1 of 4, \"file\"
client  43 00 00 00 08  00 00 00 00 00 00 00 01                     C, request 1
server  46 00 00 00 0d  00 00 00 7d  63 61 6e 63 65 6c 6c 65 64     F, code 125, \"cancelled\"
";

/// A conversation in which the client stops a request. The worker confirms the stop before the server learns of it.
const STOP: &str = "\
client  45 00 00 00 01  77                                          E, 1 byte: \"w\"
server  50 00 00 00 14  00 00 00 00 00 00 00 01  00 00 00 00 00 00 00 04  66 69 6c 65    P, 1 of 4, \"file\"
client  53 00 00 00 08  00 00 00 00 00 00 00 01                     S, request 1
server  53 00 00 00 08  00 00 00 00 00 00 00 01                     S, request 1
server  46 00 00 00 0d  00 00 00 7d  63 61 6e 63 65 6c 6c 65 64     F, code 125, \"cancelled\"
";

/// A conversation with a program that echoes a line, and exits with 0 at the end of its input.
const VERDICT: &str = "\
client  45 00 00 00 01  77                                          E, 1 byte: \"w\"
server  56 00 00 00 00                                              V, empty: a verdict will follow
server  45 00 00 00 01  77                                          E, 1 byte: \"w\"
client  56 00 00 00 00                                              V, empty: end the Hit
server  56 00 00 00 04  00 00 00 00                                 V, code 0
";

fn play_verdict() -> BTreeSet<char> {
    let site = SocketHost::of(Host::serving(1, &["--framing", "lines", "--", "cat"]), &[]);
    let types = play(&mut connect(&site.path()), VERDICT);
    site.stop();
    types
}

fn connect(path: &Path) -> UnixStream {
    let stream = UnixStream::connect(path).expect("a listener");
    stream
        .set_read_timeout(Some(Duration::from_secs(40)))
        .expect("a limit for each read");
    stream
}

fn read(stream: &mut UnixStream, count: usize) -> Vec<u8> {
    let mut bytes = vec![0; count];
    stream.read_exact(&mut bytes).expect("as many bytes");
    bytes
}

/// Plays the client's side of a conversation, and checks that the server's bytes match. Returns the frame types that
/// occurred.
fn play(stream: &mut UnixStream, conversation: &str) -> BTreeSet<char> {
    let mut types = BTreeSet::new();
    for line in conversation.lines() {
        let (speaker, rest) = line.split_once(' ').expect("client or server");
        let byte = |word| u8::from_str_radix(word, 16).ok();
        let bytes: Vec<u8> = rest.split_whitespace().map_while(byte).collect();
        match speaker {
            "client" => stream.write_all(&bytes).expect("a listener"),
            "server" => assert_eq!(read(stream, bytes.len()), bytes, "{line}"),
            _ => panic!("neither client nor server: {line}"),
        }
        let mut frames = &bytes[..];
        while let Some(([kind, length @ ..], rest)) = frames.split_first_chunk::<5>() {
            types.insert(char::from(*kind));
            frames = &rest[u32::from_be_bytes(*length) as usize..];
        }
        assert_eq!(frames, b"", "whole frames: {line}");
    }
    types
}

/// Extracts the frame types from the manual's table of frames.
fn types_of(manual: &str) -> BTreeSet<char> {
    let of_row = |line: &str| {
        let (name, _) = line.strip_prefix("| `")?.split_once("` |")?;
        name.parse().ok().filter(char::is_ascii_uppercase)
    };
    manual.lines().filter_map(of_row).collect()
}

/// Starts a server with methods the way a worker would. Checks the first two frames that it sends, and returns their
/// types.
fn play_ready(manual: &str) -> [char; 2] {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("server");
    let listener = UnixListener::bind(&path).expect("a socket");
    let mut command =
        std::process::Command::new(compile("cc", "tests/features/reloads/releases.c", &["-Ilibraries/c"]));
    command.env("ZHIT_SERVER_SOCKET", &path).env("ZHIT_READY", "1");
    command.env("ZHIT_INTERFACE", "1");
    let mut server = command
        .stdin(std::os::fd::OwnedFd::from(listener))
        .spawn()
        .expect("a server");
    let mut worker = connect(&path);
    let (frame, head) = (read(&mut worker, 5), read(&mut worker, 5));
    let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]);
    let list = read(&mut worker, length as usize);
    server.kill().expect("a process");
    server.wait().expect("a child");
    let bytes: Vec<_> = frame.iter().map(|byte| format!("{byte:02x}")).collect();
    assert!(manual.contains(&format!("`{}`", bytes.join(" "))), "{bytes:?}");
    let list: serde_json::Value = serde_json::from_slice(&list).expect("a list of methods");
    assert_eq!(list["methods"][0]["name"], "release");
    [frame[0].into(), head[0].into()]
}

/// Connects a caller with a label and a trace id before any worker is running. Checks the frames that the caller and
/// its server receive, and returns their types.
fn play_label_and_wait() -> [char; 2] {
    let mut host = Host::new();
    let path = host.room().join("server");
    let server = UnixListener::bind(&path).expect("a socket");
    host.start_broker(&[]);
    let listener = listen(&host, "pages", &["--wait", "40s"]);
    let mut caller = connect(&host.room().join("pages"));
    let request = format!("H\0\0\0\x2flabel=/a\ntrace={}E\0\0\0\x011", "7".repeat(32));
    caller.write_all(request.as_bytes()).expect("a listener");
    host.wait_for("a page that waits", |pong| pong.queued == 1);
    host.start_worker(&["--slots", "1", "--connect", path.to_str().expect("a path")]);
    let (head, waited) = (read(&mut caller, 5), read(&mut caller, 8));
    assert_eq!(head, b"W\0\0\0\x08");
    assert!(waited.starts_with(&[0; 5]) && waited != [0; 8], "{waited:?}");
    // Skip the connections that the worker opens only to check the server, and closes without sending anything.
    let has_request = |mut line: UnixStream| {
        let mut bytes = [0; 13];
        line.read_exact(&mut bytes).ok().map(|()| (line, bytes))
    };
    let (mut line, bytes) = server.incoming().flatten().find_map(has_request).expect("a worker");
    assert_eq!(&bytes, b"N\0\0\0\x02/aE\0\0\0\x011");
    line.write_all(b"E\0\0\0\0").expect("a worker");
    assert_eq!(read(&mut caller, 5), b"E\0\0\0\0");
    drop((caller, line));
    listener.end_by(rustix::process::Signal::TERM).code(0);
    host.stop();
    ['N', 'W']
}

#[test]
fn frames_have_the_bytes_that_the_documentation_shows() {
    let manual = fs::read_to_string(PAGE).expect("the page");
    let blocks = manual.split("```").filter_map(|block| block.split_once('\n'));
    let mut blocks = blocks.filter(|(_, text)| text.starts_with("client  45 "));
    let (_, shown) = blocks.next().expect("a conversation on the page");
    let server = compile("cc", "tests/integration/sockets/frames.c", &[]);
    let worker = [
        "--pool",
        "digits",
        "--interval",
        "50ms",
        "--liveness",
        "80",
        "--server",
        "--",
        &server,
    ];
    let site = SocketHost::of(Host::serving(1, &worker), &["--pool", "digits"]);
    let mut types = play(&mut connect(&site.path()), shown);
    types.extend(play(&mut connect(&site.path()), STOP));

    let mut client = connect(&site.path());
    client.write_all(b"H\0\0\0\x0aannounce=1").expect("a listener");
    assert_eq!(read(&mut client, 5), b"G\0\0\0\0");
    types.insert('G');
    drop(client);

    // This listener has no `--pool`, so a client must name its pool.
    let any_pool = listen(&site.host, "any", &[]);
    let mut client = connect(&site.host.room().join("any"));
    types.extend(play(&mut client, OTHER_TYPES));
    // This cancel is invalid, because a request number takes eight bytes. The text of the `X` frame is meant for humans
    // and may change, so it is not compared.
    client.write_all(b"C\0\0\0\x03abc").expect("a listener");
    let head = read(&mut client, 5);
    let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]);
    let over = read(&mut client, length as usize);
    assert_eq!(head[0], b'X');
    let numbers = [&2_u32.to_be_bytes()[..], &1_u64.to_be_bytes(), &1_u64.to_be_bytes()].concat();
    assert_eq!(
        over[..20],
        numbers,
        "code 2; request 1 was answered, and is the last that ran"
    );
    assert!(std::str::from_utf8(&over[20..]).is_ok_and(|text| !text.is_empty()));
    assert_eq!(
        client.read(&mut [0]).expect("the end of the connection"),
        0,
        "then the connection closes"
    );
    types.insert('X');
    // The key of a lasting Hit consists of the host's name, a slash and 32 hexadecimal digits.
    let mut client = connect(&site.host.room().join("any"));
    client
        .write_all(b"H\0\0\0\x12ttl=1h\npool=digits\x45\0\0\0\x011")
        .expect("a listener");
    let head = read(&mut client, 5);
    assert_eq!(head, b"K\0\0\0\x26");
    let key = read(&mut client, 0x26);
    let digits = key.strip_prefix(b"alpha/").expect("the name of the host");
    assert!(digits.iter().all(u8::is_ascii_hexdigit));
    types.insert('K');
    // The lasting Hit occupies the only slot of `digits`, and no worker serves `absent`.
    for (pool, busy) in [("digits", &b"B\0\0\0\x04full"[..]), ("absent", b"B\0\0\0\x05other")] {
        let mut refused = connect(&site.host.room().join("any"));
        let request = format!("H\0\0\0\x13wait=2s\npool={pool}E\0\0\0\x011");
        refused.write_all(request.as_bytes()).expect("a listener");
        assert_eq!(read(&mut refused, busy.len()), busy);
        let over = read(&mut refused, 9);
        assert_eq!((over[0], over[8]), (b'X', 5));
    }
    types.insert('B');
    drop(client);
    site.host
        .client(&["--close", &String::from_utf8_lossy(&key)])
        .run()
        .code(0);

    types.extend(play_label_and_wait());
    types.extend(play_verdict());
    types.extend(play_ready(&manual));
    assert_eq!(types, types_of(&manual), "every type of the table");
    any_pool.end_by(rustix::process::Signal::TERM).code(0);
    site.stop();
}
