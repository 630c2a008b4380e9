//! Cuts off a conversation with `zhit.h` after every possible byte. A partial request must never run, and a partial
//! reply must never pass as complete.

use std::fs;
use std::io::{self, BufReader, Read as _, Write as _};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

use bytes::Bytes;
use support::host::{Host, eventually};
use support::site::{Client, SocketHost, compile, server, text};
use zhit_core::frame;
use zhit_core::frame::{Decoder, Frame};

/// Calls `check` with three sockets: a server without zhit, a server that is lent its callers' connections, and a
/// server whose requests go through the worker. The last argument says whether connections are lent.
fn on_each_route(check: impl Fn(&Host, &Path, bool)) {
    let host = Host::new();
    let path = host.room().join("socket");
    let _alone = host.run_program(server(), &[]).arg(&path).start();
    drop(Client::connect(&path));
    check(&host, &path, false);
    let records = host.room().join("records");
    for worker in [&[][..], &["--record", records.to_str().expect("a path")]] {
        let site = SocketHost::new(1, worker, &[]);
        check(&site.host, &site.path(), worker.is_empty());
        site.stop();
    }
}

#[test(wide("slow repetitions"))]
fn a_server_never_runs_a_truncated_request() {
    let parts: [&[u8]; 2] = [b"r0 DELETE FROM t", b" WHERE id=7\n"];
    let heads = [0, 1].map(|at| frame::head_of_body(parts[at].len(), at == 1));
    let request = [&heads[0], parts[0], &heads[1], parts[1]].concat();
    on_each_route(|host, path, is_lent| {
        let notes = host.room().join("notes");
        for (length, is_first) in (0..=request.len()).flat_map(|length| [(length, true), (length, false)]) {
            let mut client = Client::connect(path);
            if !is_first {
                assert_eq!(!text(client.ask(b"L")).is_empty(), is_lent, "whether there is a loan");
            }
            client.write_raw(&request[..length]);
            client.finish_raw();
            // Getting the only slot proves that the server has finished the previous Hit.
            text(Client::connect(path).ask(b"t"));
            let ran = fs::read_to_string(&notes).unwrap_or_default();
            let _ = fs::remove_file(&notes);
            let expected = (length == request.len()).then_some("0 DELETE FROM t WHERE id=7\n");
            let ran = ran.split_once(' ').map(|(_pid, line)| line);
            assert_eq!(
                ran, expected,
                "after {length} bytes; first request: {is_first}; loan: {is_lent}"
            );
        }
    });
}

/// Proxies the next client of `entrance` to `path`, and disconnects it after `length` reply bytes. Returns the bytes
/// that it received.
fn pass_replies(entrance: &UnixListener, path: &Path, length: u64) -> Vec<u8> {
    let (client, _) = entrance.accept().expect("a client");
    let server = eventually("a connection", || UnixStream::connect(path).ok());
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let _ = io::copy(&mut &client, &mut &server);
            let _ = server.shutdown(Shutdown::Both);
        });
        let mut passed = Vec::new();
        for byte in BufReader::new(&server).take(length).bytes().map_while(Result::ok) {
            passed.push(byte);
            (&client).write_all(&[byte]).expect("the client reads");
        }
        let _ = client.shutdown(Shutdown::Both);
        passed
    })
}

fn count_whole_replies(bytes: Vec<u8>) -> usize {
    let (mut decoder, mut bytes) = (Decoder::default(), Bytes::from(bytes));
    let frames = std::iter::from_fn(|| decoder.next(&mut bytes).expect("valid frames"));
    frames
        .filter(|frame| matches!(frame, Frame::Body { last: true, .. } | Frame::Failed { .. }))
        .count()
}

#[test(wide("slow repetitions"))]
fn a_client_never_accepts_a_truncated_reply() {
    cut_replies(1);
}

#[test(wide("CPU time"))]
fn a_client_notices_a_truncated_reply() {
    cut_replies(30);
}

/// Cuts the replies after each multiple of `step` bytes.
fn cut_replies(step: usize) {
    let program = compile("cc", "examples/c/ask.c", &["-Ilibraries/c"]);
    let lines = ["parts\n", "failed: as you asked\n", "parts\n"];
    on_each_route(|host, path, _| {
        let entrance_path = host.room().join("entrance");
        let entrance = UnixListener::bind(&entrance_path).expect("a socket");
        let words = [entrance_path.to_str().expect("a path"), "d", "f", "d"];
        for length in (0..).step_by(step) {
            let client = host.run_program(&program, &words).start();
            let whole = count_whole_replies(pass_replies(&entrance, path, length));
            let ended = client.wait().wrote(&lines[..whole].concat());
            if whole == lines.len() {
                ended.code(0);
                break;
            }
            ended.code(6).says(&format!("lost after {whole} replies"));
        }
    });
}

/// The client sends a forged loan offer while the server is reading the rest of a request that it answered early.
#[test]
fn a_clients_frame_is_never_mistaken_for_a_loan_offer() {
    let site = SocketHost::new(1, &[], &[]);
    let mut client = site.connect();
    client.write_raw(b"D\0\0\0\x01q");
    assert_eq!(text(client.reply()), "early");
    client.write_raw(&[&frame::lent(1, 0)[..], b"E\0\0\0\0"].concat());
    assert!(text(client.ask(b"t")).ends_with("request 2"));
    drop(client);
    site.stop();
}
