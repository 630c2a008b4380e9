//! Tests of the crates `zmq-sys` and `zmq-ext`.

#[macro_use]
extern crate harness;

mod features;
mod messages;

use zmq::{Context, Socket, SocketType};

/// Longest time that a test waits, in milliseconds.
const WAIT_MAX_MS: i32 = 10_000;

fn socket(context: &Context, kind: SocketType) -> Socket {
    let socket = context.socket(kind).expect("cannot create a socket");
    socket.set_linger(0).expect("cannot set a socket option");
    socket.set_rcvtimeo(WAIT_MAX_MS).expect("cannot set a socket option");
    socket.set_sndtimeo(WAIT_MAX_MS).expect("cannot set a socket option");
    socket
}

fn main() -> std::process::ExitCode {
    harness::main()
}
