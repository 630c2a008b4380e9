//! Fault injection: points at which tests can stop or kill this process, or make it panic. Release builds omit them.

use zhit_core::protocol::Message;

/// A point at which a fault can be injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    /// A slot has recorded a lease, but not sent OPENED.
    Leased,
    /// A slot has recorded the start of a request, but not started the handler.
    Started,
    /// A slot has consumed the first bytes of a caller's connection, which it had only copied until then.
    Consumed,
    /// A handler has completed a reply, but the slot has not sent it.
    Answered,
    /// A worker has recorded the start of a broadcast, but not started the handler.
    BroadcastBegun,
    /// The handler of a broadcast has ended, but the worker has not sent the answer.
    BroadcastOver,
    /// A broker is about to send the list of workers.
    Roster,
    /// A broker is about to forward the request of a broadcast.
    Ask,
    /// A broker is about to forward a report that a worker has the request.
    Running,
    /// A broker is about to forward the answer of a worker.
    Answer,
    /// A broker is about to answer the order of an operator.
    Managed,
    /// A broker has locked its role, but not updated its state file.
    Locked,
    /// An exiting broker has removed its socket, but still has its role.
    Unlinked,
    /// `zhit top` has drawn its screen.
    Drawn,
    /// A worker has recorded that it is killing the broker, but not yet rechecked that the broker hangs.
    Killing,
}

/// Stops or kills this process, or panics, if `$ZHIT_FAULT` names this point, as in `Leased=stop`, `Leased=kill` or
/// `Leased=panic`. With `$ZHIT_FAULT_ONCE`, only the first process does so: it creates the file of that name.
///
/// # Panics
/// If the variable says so.
#[cfg(debug_assertions)]
pub fn at(point: Point) {
    use nix::sys::signal::{Signal, raise};

    let fault = std::env::var("ZHIT_FAULT").unwrap_or_default();
    let Some((_, what)) = fault.split_once('=').filter(|(at, _)| *at == format!("{point:?}")) else {
        return;
    };
    let once = std::env::var_os("ZHIT_FAULT_ONCE");
    if once.is_none_or(|file| std::fs::File::create_new(file).is_ok()) {
        assert!(what != "panic", "this process panics at a point of a test");
        let signal = if what == "kill" {
            Signal::SIGKILL
        } else {
            Signal::SIGSTOP
        };
        // Signal this thread directly. A signal sent to the process might be left for another thread to handle while
        // this one keeps running. The call cannot fail.
        let _ = raise(signal);
    }
}

/// Does nothing: this is an optimised build.
#[cfg(not(debug_assertions))]
#[inline]
pub const fn at(_point: Point) {}

/// The fault point before a broker sends this message.
#[inline]
pub fn at_sending(message: &Message) {
    match message {
        Message::Roster(_) => at(Point::Roster),
        Message::Ask(_) | Message::PullOutput(_) => at(Point::Ask),
        Message::Answer(answer) if answer.status.is_none() => at(Point::Running),
        Message::Answer(_) => at(Point::Answer),
        Message::Managed(_) => at(Point::Managed),
        _ => {}
    }
}
