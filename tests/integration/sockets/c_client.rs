//! The client in `zhit.h`: its options, and using it after a fork. The test acts as the server.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixListener;

use rustix::io::Errno;
use support::host::{Host, Start};
use support::site::{Client, compile, text};
use zhit_core::frame;

/// Creates a listening socket, and the command that runs `program` with the socket's path.
fn client(host: &Host, program: &str) -> (UnixListener, Start) {
    let path = host.room().join("socket");
    let socket = UnixListener::bind(&path).expect("a socket");
    (socket, host.run_program(program, &[]).arg(path))
}

fn program(flags: &[&str]) -> String {
    compile("cc", "tests/integration/sockets/c_client.c", flags)
}

#[test(wide("CPU time"))]
fn a_label_stays_one_line() {
    let program = program(&[]);
    let (long, cut) = ("€".repeat(100), "€".repeat(85));
    for (label, clean) in [("/x\nttl=1h\r\u{85}é", "/x ttl=1h  é"), (&long, &cut)] {
        let host = Host::new();
        let (socket, client) = client(&host, &program);
        client.arg(label).arg("2s").run().code(0);
        let (mut connection, mut sent) = (socket.accept().expect("a client").0, Vec::new());
        connection.read_to_end(&mut sent).expect("the options");
        assert_eq!(sent, frame::options(&format!("label={clean}\nwait=2s\n")));
    }
}

#[test]
fn another_option_with_a_line_break_is_an_error() {
    let host = Host::new();
    let (_socket, client) = client(&host, &program(&[]));
    client.arg("").arg("2s\nttl=1h").run().code(Errno::INVAL.raw_os_error());
}

#[test(wide("CPU time"))]
fn processes_take_turns_with_a_hit() {
    for flags in [&[][..], &["-std=c99"]] {
        let host = Host::new();
        let (socket, client) = client(&host, &program(flags));
        let mut caller = client.hold_stdin().start();
        let mut input = caller.stdin.take().expect("a pipe");
        let mut server = Client::on(socket.accept().expect("a client").0);
        assert_eq!(text(server.reply()), "child");
        writeln!(input).expect("the page reads");
        caller.wait_for_line("126 0 cannot send the request: another thread or process waits");
        server.send(b"for the child");
        caller.wait_for_line("0 1 for the child");
        writeln!(input).expect("the page reads");
        assert_eq!(text(server.reply()), "parent");
        server.send(b"for the parent");
        drop(input);
        assert!(caller.wait().code(0).text().ends_with("0 2 for the parent\n"));
    }
}

#[test]
fn a_reply_stays_valid_while_another_thread_sends_a_request() {
    let host = Host::new();
    let (socket, client) = client(&host, &program(&[]));
    let caller = client.arg("threads").start();
    let mut server = Client::on(socket.accept().expect("a client").0);
    for _ in 0..3 {
        let request = text(server.reply());
        server.send(request.as_bytes());
    }
    caller.wait().code(0).wrote("0 2 second\n0 3 third!\nfirst!\n");
}
