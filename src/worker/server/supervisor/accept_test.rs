//! Finds out whether a server works: opens a connection, sends nothing, and closes it. A server must close it, too.
//!
//! The accept test pauses between these steps, unless a new process announces its readiness on the connection. It may
//! then [list its methods](super::handover) there.

use std::io;
use std::ops::ControlFlow;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{RecvFlags, Shutdown};
use zhit_core::fleet::Interface;
use zhit_core::protocol::Moment;

use super::handover::Handover;
use crate::layout::ServerAddress;
use crate::worker::server::shared::dial::{self, CONNECT_MAX, timed_out};

/// A broken server, or a proxy in front of it, often accepts connections and closes them immediately. A server counts
/// as working once it has kept the connection open for this long.
const HOLD_TIME: Duration = Duration::from_millis(100);

/// The variable that allows a process to announce its readiness, and the frame that it sends to do so.
pub(super) const READY_VARIABLE: &str = "ZHIT_READY";
const READY: [u8; 5] = *b"Y\0\0\0\0";

/// The pause between checks is the elapsed time divided by this number. It grows because some servers start within
/// milliseconds and others need a minute.
const PAUSE_DIVISOR: u32 = 8;
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct AcceptTest {
    step: Step,
    /// Whether the server must close the connection after the worker does. Servers with another protocol might not.
    must_close: bool,
    /// How long the server must keep the connection.
    hold_time: Duration,
    /// Whether the server may announce its readiness, and whether it has.
    ready: Ready,
    handover: Handover,
    /// Whether input on the connection wakes the loop. Input that the accept test leaves unread would wake it forever.
    wakes_on_input: bool,
    /// When the accept test began, or when it began to wait for the end of the connection.
    began_at: Moment,
    check_at: Moment,
}

/// The meaning of the frame [`READY`] for an accept test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ready {
    /// The server is not new, or uses another protocol.
    Ignored,
    /// The frame may arrive, and ends the current pause if it does.
    Possible,
    /// The frame will probably arrive, so the accept test rarely checks whether the server has accepted the connection.
    Expected,
    Heard,
}

#[derive(Debug)]
enum Step {
    /// Connecting to an address, with this deadline. There is no connection while the name is being resolved.
    Connecting(Option<OwnedFd>, Moment),
    /// The connection is waiting for the server process to accept it.
    Queued(OwnedFd),
    /// The server has accepted the connection, and must keep it open until the next check.
    Taken(OwnedFd),
    /// This worker has closed the connection for writing, as at the end of a Hit. The server must do the same.
    Closing(OwnedFd),
}

/// The result of an accept test.
#[derive(Debug)]
pub(super) enum Finding {
    /// The server works.
    Works {
        /// The unused connection, if it is still open.
        connection: Option<OwnedFd>,
        /// Whether the server announced its readiness itself.
        has_announced_ready: bool,
        /// The list of its methods, if it handed one over.
        interface: Option<Interface>,
    },
    /// The server closes its connections immediately.
    Closes,
    /// The server cannot be reached.
    Unreachable(io::Error),
}

impl AcceptTest {
    /// Tests a server process, with a connection to its socket.
    pub(super) const fn of_process(now: Moment, connection: OwnedFd, must_close: bool) -> Self {
        let mut accept_test = Self::new(now, Step::Queued(connection), must_close);
        accept_test.wakes_on_input = true;
        accept_test
    }

    /// Tests the server at an address.
    pub(super) fn of_address(now: Moment, must_close: bool) -> Self {
        let until = now + CONNECT_MAX;
        Self::new(now, Step::Connecting(None, until), must_close)
    }

    const fn new(now: Moment, step: Step, must_close: bool) -> Self {
        Self {
            step,
            must_close,
            hold_time: HOLD_TIME,
            ready: Ready::Ignored,
            handover: Handover::new(),
            wakes_on_input: false,
            began_at: now,
            check_at: now,
        }
    }

    /// Adapts the accept test to a program that has just worked in another process, so it does not wait to see whether
    /// the server keeps the connection open.
    pub(super) const fn without_hold_time(mut self) -> Self {
        self.hold_time = Duration::ZERO;
        self
    }

    /// Adapts the accept test to a process that may announce its readiness. Pass [`Ready::Expected`] if the same
    /// program has done so before.
    pub(super) const fn with_ready(mut self, ready: Ready) -> Self {
        self.ready = ready;
        self
    }

    /// Restarts the clock for a process that started after the accept test was created, such as a copy that waited for
    /// its template.
    pub(super) const fn on_process_started(&mut self, now: Moment) {
        self.began_at = now;
    }

    /// Call [`check`](Self::check) when this connection has input.
    pub(super) const fn awaited(&self) -> Option<&OwnedFd> {
        match &self.step {
            Step::Queued(connection) | Step::Taken(connection) | Step::Closing(connection) if self.wakes_on_input => {
                Some(connection)
            }
            _ => None,
        }
    }

    /// Reads a [`READY`] frame, and makes the next step due if there is nothing more to wait for.
    fn listen(mut self, now: Moment) -> Self {
        let Some(connection) = self.awaited() else { return self };
        let mut head = [0; READY.len()];
        match rustix::net::recv(connection, &mut head, RecvFlags::PEEK | RecvFlags::DONTWAIT) {
            Err(Errno::AGAIN | Errno::INTR) => {}
            Ok((1.., _)) if self.ready == Ready::Heard && self.handover.expects(head[0]) => {
                if let Step::Closing(connection) = &self.step {
                    self.handover.read(connection);
                }
            }
            Ok((_, length)) if head[..length] == READY => {
                let _ = rustix::net::recv(connection, &mut head, RecvFlags::DONTWAIT);
                if matches!(self.ready, Ready::Possible | Ready::Expected) {
                    self.ready = Ready::Heard;
                    if let Step::Queued(connection) | Step::Taken(connection) = self.step {
                        self.step = close(connection);
                        self.began_at = now;
                    }
                }
            }
            // An early close may be a crash, which the worker will have noticed by the next check.
            _ => {
                self.wakes_on_input = false;
                if matches!(self.step, Step::Closing(_)) {
                    self.check_at = now;
                }
            }
        }
        self
    }

    /// When to call [`check`](Self::check) without input.
    pub(super) const fn next_deadline(&self) -> Moment {
        self.check_at
    }

    /// How long the accept test has been waiting for the server's next step, and whether that step is closing the
    /// connection.
    pub(super) const fn waits_for(&self, now: Moment) -> (Duration, bool) {
        (now.since(self.began_at), matches!(self.step, Step::Closing(_)))
    }

    /// Continues the accept test, or ends it with a finding. `address` is set if the server is not a process of this
    /// worker, and `has_waiting` says whether connections are queued for the process. Blocks on an address for up to
    /// `wait_max`.
    pub(super) fn check(
        self,
        now: Moment,
        address: Option<&ServerAddress>,
        has_waiting: bool,
        wait_max: Duration,
    ) -> ControlFlow<Finding, Self> {
        let accept_test = self.listen(now);
        if now < accept_test.check_at {
            return ControlFlow::Continue(accept_test);
        }
        accept_test.advance(now, address, has_waiting, wait_max)
    }

    fn advance(
        self,
        now: Moment,
        address: Option<&ServerAddress>,
        has_waiting: bool,
        wait_max: Duration,
    ) -> ControlFlow<Finding, Self> {
        let has_announced_ready = self.ready == Ready::Heard;
        let mut began_at = self.began_at;
        let next_pause = (now.since(began_at) / PAUSE_DIVISOR).clamp(PAUSE_MIN, PAUSE_MAX);
        let (step, pause) = match self.step {
            Step::Connecting(begun, until) => match continue_connecting(now, begun, until, address, wait_max) {
                Ok(step @ Step::Taken(_)) => (step, HOLD_TIME),
                Ok(step) => (step, next_pause),
                Err(error) => return ControlFlow::Break(Finding::Unreachable(error)),
            },
            Step::Queued(connection) if has_waiting && self.ready == Ready::Expected => {
                (Step::Queued(connection), PAUSE_MAX)
            }
            Step::Queued(connection) if has_waiting => (Step::Queued(connection), next_pause),
            Step::Queued(connection) => (Step::Taken(connection), self.hold_time),
            Step::Taken(connection) if !dial::is_open(&connection) => return ControlFlow::Break(Finding::Closes),
            Step::Taken(connection) if !self.must_close => {
                return ControlFlow::Break(Finding::Works {
                    connection: Some(connection),
                    has_announced_ready,
                    interface: None,
                });
            }
            Step::Taken(connection) => {
                began_at = now;
                (close(connection), PAUSE_MIN)
            }
            Step::Closing(connection) if self.wakes_on_input => (Step::Closing(connection), PAUSE_MAX),
            Step::Closing(connection) if dial::is_silent(&connection) => (Step::Closing(connection), next_pause),
            Step::Closing(_) => {
                return ControlFlow::Break(Finding::Works {
                    connection: None,
                    has_announced_ready,
                    interface: self.handover.finish(),
                });
            }
        };
        ControlFlow::Continue(Self {
            step,
            began_at,
            check_at: now + pause,
            ..self
        })
    }
}

/// Returns [`Step::Taken`] once the connection is established, and [`Step::Connecting`] until then.
fn continue_connecting(
    now: Moment,
    mut begun: Option<OwnedFd>,
    until: Moment,
    address: Option<&ServerAddress>,
    wait_max: Duration,
) -> io::Result<Step> {
    if begun.is_none()
        && let Some(address) = address
    {
        begun = dial::connect(address, wait_max)?;
    }
    match begun {
        Some(connection) if dial::is_established(&connection)? => Ok(Step::Taken(connection)),
        begun if now >= until => Err(timed_out(begun.is_some())),
        begun => Ok(Step::Connecting(begun, until)),
    }
}

/// Ends the connection as at the end of a Hit.
fn close(connection: OwnedFd) -> Step {
    // This fails if the server has just closed the connection.
    let _ = rustix::net::shutdown(&connection, Shutdown::Write);
    Step::Closing(connection)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::io::{Read as _, Write as _};
    use std::os::unix::net::UnixStream;

    use super::*;

    fn check_at(now: Moment, accept_test: AcceptTest) -> ControlFlow<Finding, AcceptTest> {
        accept_test.check(now, None, false, Duration::ZERO)
    }

    #[test]
    fn a_server_that_says_that_it_works_needs_no_time_but_must_close_the_connection() {
        for times in [1, 2] {
            let (ours, mut server) = UnixStream::pair().unwrap();
            let mut accept_test = AcceptTest::of_process(Moment::ZERO, ours.into(), true).with_ready(Ready::Possible);
            for _ in 0..times {
                server.write_all(&READY).unwrap();
                accept_test = check_at(Moment::ZERO, accept_test).continue_value().unwrap();
            }
            server.set_nonblocking(true).unwrap();
            assert_eq!(server.read(&mut [0]).unwrap(), 0);
            accept_test = check_at(Moment::ZERO, accept_test).continue_value().unwrap();
            assert!(accept_test.awaited().is_some());
            drop(server);
            let finding = check_at(Moment::ZERO, accept_test).break_value().unwrap();
            assert_matches!(
                finding,
                Finding::Works {
                    has_announced_ready: true,
                    ..
                }
            );
        }
    }

    /// The list that the worker gets if the server sends these pieces after `Y`, and then closes.
    fn handed_over(pieces: &[&[u8]]) -> Option<Interface> {
        let (ours, mut server) = UnixStream::pair().unwrap();
        let mut accept_test = AcceptTest::of_process(Moment::ZERO, ours.into(), true).with_ready(Ready::Possible);
        for piece in [&READY[..]].iter().chain(pieces) {
            server.write_all(piece).unwrap();
            accept_test = check_at(Moment::ZERO, accept_test).continue_value().unwrap();
        }
        drop(server);
        match check_at(Moment::ZERO, accept_test).break_value() {
            Some(Finding::Works { interface, .. }) => interface,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_list_counts_only_if_it_is_complete_and_within_the_limit() {
        let list = handed_over(&[b"I\0", b"\0\0\x06{", &READY]);
        assert_eq!(list.as_deref(), Some(&b"{Y\0\0\0\0"[..]));
        assert_eq!(handed_over(&[]), None);
        assert_eq!(handed_over(&[b"I\0\0\0\x03{}"]), None);
        assert_eq!(handed_over(&[b"I\xff\xff\xff\xff{}"]), None);
    }

    #[test]
    fn a_server_that_has_lost_a_hit_is_not_believed() {
        let (ours, mut server) = UnixStream::pair().unwrap();
        let accept_test = AcceptTest::of_process(Moment::ZERO, ours.into(), false);
        server.write_all(&READY).unwrap();
        drop(server);
        let accept_test = check_at(Moment::ZERO, accept_test).continue_value().unwrap();
        let finding = check_at(Moment::ZERO + HOLD_TIME, accept_test).break_value().unwrap();
        assert_matches!(finding, Finding::Closes);
    }

    /// Otherwise the worker would never sleep during the pause.
    #[test]
    fn other_input_is_no_event_and_does_not_end_the_pause() {
        let (ours, mut server) = UnixStream::pair().unwrap();
        let accept_test = AcceptTest::of_process(Moment::ZERO, ours.into(), true).with_ready(Ready::Possible);
        server.write_all(b"hello").unwrap();
        let accept_test = check_at(Moment::ZERO, accept_test).continue_value().unwrap();
        assert!(accept_test.awaited().is_none());
        assert_eq!(accept_test.next_deadline(), Moment::ZERO + HOLD_TIME);
    }

    /// Otherwise a server that is slow to start would be blamed for not closing a connection that it has only just
    /// accepted.
    #[test]
    fn the_time_to_close_a_connection_begins_when_the_worker_ends_it() {
        let (ours, _server) = UnixStream::pair().unwrap();
        let mut accept_test = AcceptTest::of_process(Moment::ZERO, ours.into(), true);
        let mut check = |now, has_waiting| {
            let before = std::mem::replace(&mut accept_test, AcceptTest::of_address(now, false));
            accept_test = before
                .check(now, None, has_waiting, Duration::ZERO)
                .continue_value()
                .unwrap();
            accept_test.waits_for(now)
        };
        let started = Moment::ZERO + Duration::from_secs(9);
        assert_eq!(check(started, true), (Duration::from_secs(9), false));
        check(started + PAUSE_MAX, false);
        let closes = check(started + PAUSE_MAX + HOLD_TIME, false);
        assert_eq!(closes, (Duration::ZERO, true));
    }
}
