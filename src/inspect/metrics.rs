//! `zhit metrics`: serves this host's metrics and health to monitoring tools over HTTP.
//!
//! One thread serves all clients and never blocks on any of them. Clients that arrive while the thread is waiting for
//! the broker share the broker's answer.

pub(super) mod health;
mod http;
mod oldest;
mod prometheus;

use std::collections::VecDeque;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use bytes::Bytes;
use tracing::info;
use zhit_core::Exit;
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::INTERVAL;
use zhit_core::protocol::time::earliest;

use self::health::Health;
use self::http::{HEAD_BYTES_MAX, HttpEndpoint, Request};
use super::PingOptions;
use super::query::inquirer::Inquirer;
use crate::net::{self, Address, Context, Interest, NetError, Poll};
use crate::os::signals::Stop;
use crate::os::{Waker, clock, notify};
use crate::runtime::RuntimePath;
use crate::sockets::{Acceptor, LeavingConnection, Listening, Stream, own_address};
use crate::term::exit::Failure;

/// The maximum number of concurrent clients. A new one evicts the oldest, which may be silent or slow.
const CLIENTS_MAX: usize = 64;

/// The maximum number of clients accepted in one turn.
const ACCEPTS_PER_TURN_MAX: usize = 64;

/// How long a client may take to send its request.
const REQUEST_WITHIN: Duration = Duration::from_secs(5);

/// How long a client may take to read the reply. Prometheus waits for 10 s by default.
const REPLY_READ_WITHIN: Duration = Duration::from_secs(30);

/// How long the broker's answer is cached, so that many clients do not overload it.
const ANSWER_USED_FOR: Duration = Duration::from_millis(500);

struct HttpServer<'a> {
    acceptor: Acceptor,
    /// Ordered from oldest to newest.
    clients: VecDeque<Client>,
    inquirer: Inquirer<'a>,
    options: &'a PingOptions,
    /// The last answer of the broker, and when it arrived.
    last: Option<(Health, Moment)>,
}

struct Client {
    phase: Phase,
    /// The deadline after which the client is disconnected.
    until: Moment,
}

enum Phase {
    /// The request has not arrived completely.
    Asking(Stream, Vec<u8>),
    /// The client is reading its reply.
    Leaving(LeavingConnection),
}

/// Serves until a signal arrives.
pub(super) fn run(
    address: &Address,
    options: &PingOptions,
    context: &Context,
    home: &RuntimePath,
    stop: &Stop,
) -> Result<Exit, Failure> {
    let waker = Waker::new()?;
    stop.register(&waker);
    let socket = Listening::on_port(net::usable(own_address(address)?), Vec::new())?;
    let mut server = HttpServer {
        acceptor: Acceptor::new(socket),
        clients: VecDeque::new(),
        inquirer: Inquirer::new(options, context, home, stop)?,
        options,
        last: None,
    };
    info!("serving http://{address}/metrics and http://{address}/healthz");
    notify::ready();
    while stop.stage() == 0 {
        server.turn();
        server.sleep(&waker)?;
    }
    notify::stopping();
    Ok(Exit::Success)
}

impl HttpServer<'_> {
    fn turn(&mut self) {
        for client in std::mem::take(&mut self.clients) {
            let next = self.drive(client);
            self.clients.extend(next);
        }
        for _ in 0..ACCEPTS_PER_TURN_MAX {
            let now = clock::now();
            let Some(fd) = self.acceptor.accept(now) else {
                return;
            };
            let client = Client {
                phase: Phase::Asking(Stream::new(fd), Vec::new()),
                until: now + REQUEST_WITHIN,
            };
            // The client's request has often arrived already.
            let next = self.drive(client);
            self.clients.extend(next);
            if self.clients.len() > CLIENTS_MAX {
                self.clients.pop_front();
            }
        }
    }

    /// Makes as much progress with a client as possible. Returns `None` if the client has been served or was too slow.
    fn drive(&mut self, Client { phase, until }: Client) -> Option<Client> {
        match phase {
            Phase::Asking(mut stream, mut head) => {
                while head.len() < HEAD_BYTES_MAX
                    && let Some(bytes) = stream.read(HEAD_BYTES_MAX - head.len())
                {
                    head.extend_from_slice(&bytes);
                }
                let reply = match http::read(&head) {
                    Some(Ok(request)) => self.reply(&request)?,
                    Some(Err(refusal)) => refusal,
                    None if stream.has_ended() || until <= clock::now() => return None,
                    None => {
                        let phase = Phase::Asking(stream, head);
                        return Some(Client { phase, until });
                    }
                };
                stream.write(reply);
                stream.close_output();
                let now = clock::now();
                self.drive(Client {
                    phase: Phase::Leaving(LeavingConnection::new(now, stream)),
                    until: now + REPLY_READ_WITHIN,
                })
            }
            Phase::Leaving(mut leaving) => {
                let now = clock::now();
                let is_over = leaving.turn(now) || until <= now;
                let phase = Phase::Leaving(leaving);
                (!is_over).then_some(Client { phase, until })
            }
        }
    }

    /// The reply to a request, or `None` if this process is exiting and does not know the answer.
    fn reply(&mut self, request: &Request) -> Option<Bytes> {
        let now = clock::now();
        let last = self.last.take().filter(|(_, at)| now.since(*at) < ANSWER_USED_FOR);
        let (health, _) = self.last.insert(match last {
            Some(last) => last,
            None => (Health::ask(&mut self.inquirer, self.options.wait), clock::now()),
        });
        let reply = match &request.endpoint {
            HttpEndpoint::Metrics => request.metrics(&health.metrics(&mut self.inquirer, &self.options.place.host)),
            HttpEndpoint::Health(pool) => request.health(health.obstacle(pool.as_deref()).as_deref()),
        };
        self.inquirer.signal().is_none().then_some(reply)
    }

    /// Waits until a client is ready to be served, or a signal arrives.
    fn sleep(&self, waker: &Waker) -> Result<(), NetError> {
        let now = clock::now();
        let mut poll = Poll::new();
        poll.fd(waker, Interest::READ);
        let socket = self.acceptor.watched(now);
        if let Some(socket) = &socket {
            poll.fd(socket, Interest::READ);
        }
        // After an error, accepting pauses for a moment.
        let mut until = socket.is_none().then_some(now + INTERVAL / 4);
        for client in &self.clients {
            poll.connection(client, client.interest());
            until = earliest(until, Some(client.next_deadline()));
        }
        poll.wait(until.map(|until| until.since(now)))?;
        waker.drain();
        Ok(())
    }
}

impl Client {
    /// The events to poll the connection for.
    fn interest(&self) -> Interest {
        match &self.phase {
            Phase::Asking(..) => Interest::READ,
            Phase::Leaving(leaving) => leaving.interest(),
        }
    }

    fn next_deadline(&self) -> Moment {
        match &self.phase {
            Phase::Asking(..) => self.until,
            Phase::Leaving(leaving) => leaving.next_deadline().map_or(self.until, |at| at.min(self.until)),
        }
    }
}

impl AsFd for Client {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match &self.phase {
            Phase::Asking(stream, _) => stream.as_fd(),
            Phase::Leaving(leaving) => leaving.as_fd(),
        }
    }
}
