//! `zhit ping --hops`: measures where the time of a request goes, between client, broker, slot and handler. It opens
//! its own Hit.
//!
//! Exit codes: 0 if all questions were answered, 1 if the handler failed, 3 if an answer is missing, 128+n after signal
//! n. If there is no broker or slot, or the Hit is lost, the codes are those of `zhit client`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use zhit_core::Exit;
use zhit_core::protocol::ids::ReturnPath;
use zhit_core::protocol::message::{Ping, Pong, Probe};
use zhit_core::protocol::route::Routing;
use zhit_core::protocol::{Message, Moment, Status};
use zhit_core::session::{Config, Session, describe};
use zhit_core::text::human::span;
use zhit_core::text::one_line;

use crate::driver::{Driver, WAIT_MIN};
use crate::inspect::HopsOptions;
use crate::net::broker_client::BrokerClient;
use crate::net::{Dealer, Interest, OtherBrokers, Poll};
use crate::os::signals::Stop;
use crate::os::{Waker, clock, random_key, this_process};
use crate::runtime;
use crate::runtime::START_WORKER;
use crate::term::exit::Failure;
use crate::term::{Cell, Format, Output, Paint, Screen, Statistics, Table, error, json, print, shell};

/// After this many rounds in a row with a missing answer, the measurement ends.
const LOST_IN_A_ROW_MAX: u32 = 3;

/// A route whose round trip is measured. Each route extends the previous one, except for the last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Hop {
    /// PING to the broker, and PONG.
    Broker,
    /// PROBE to the slot through the broker, and STATE.
    Slot,
    /// A request to the handler through the broker, and its reply.
    Handler,
    /// A request to the handler over the direct route, and its reply.
    Direct,
}

impl Hop {
    const fn name(self) -> &'static str {
        match self {
            Self::Broker => "client-broker",
            Self::Slot => "client-slot",
            Self::Handler => "handler",
            Self::Direct => "direct",
        }
    }
}

#[derive(Default)]
struct Findings {
    pool: String,
    /// The names of the host and the slot, such as `alpha` and `alpha/w3/1`.
    slot: Option<(String, String)>,
    /// The broker's last PONG.
    pong: Option<Pong>,
    rounds: u32,
    /// Number of the last round that was started.
    last_round: u32,
    hops: BTreeMap<Hop, Statistics>,
    /// Why the measurement ended early.
    ended: Option<String>,
}

struct Hops<'a> {
    options: &'a HopsOptions,
    stop: &'a Stop,
    waker: Waker,
    broker: BrokerClient,
    driver: Driver,
    /// The nonce of the last PING or PROBE sent, followed by the nonce of the last one answered.
    nonce: u64,
    answered: u64,
    /// The request for the handler, if the handler is to be measured.
    request: Option<Bytes>,
    /// The part of the current request that is not written yet.
    unwritten: Option<Bytes>,
    /// The number of failed requests, and the status of the first one.
    failed: (u64, Option<Status>),
    found: Findings,
}

/// Measures, prints the results, and returns the exit code.
pub fn hops(options: &HopsOptions, dealer: Dealer, home: &runtime::RuntimePath, stop: &Stop) -> Result<Exit, Failure> {
    let waker = Waker::new()?;
    stop.register(&waker);
    let mut all = Hops {
        options,
        stop,
        waker,
        broker: BrokerClient::new(dealer, home, "", &OtherBrokers::default(), options.timing.silence_max())?,
        driver: open(options, Routing::Broker)?,
        nonce: 0,
        answered: 0,
        request: options.request.clone().map(Bytes::from),
        unwritten: None,
        failed: (0, None),
        found: Findings {
            pool: options.pool.clone(),
            rounds: options.count,
            ..Findings::default()
        },
    };
    let mut ended = if options.request.is_none() {
        all.measure(&[Hop::Broker, Hop::Slot])?
    } else {
        all.measure(&[Hop::Broker, Hop::Slot, Hop::Handler])?
    };
    if ended.is_none() && options.request.is_some() {
        all.driver = open(options, Routing::Direct)?;
        ended = all.measure(&[Hop::Direct])?;
    }
    if let (failed @ 1.., Some(status)) = all.failed {
        let requests = all.found.hops.range(Hop::Handler..);
        let asked: u64 = requests.map(|(_, hop)| hop.answered).sum();
        error(&format_args!(
            "ping: {failed} of {asked} requests failed, the first with: {status}"
        ));
    }
    let (exit, why) = ended.unzip();
    let screen = Screen::stdout();
    // On a terminal, the report shows the reason. After a signal, the user already knows it.
    let is_known = stop.stage() > 0 || (all.found.slot.is_some() && screen.is_terminal());
    if let Some(why) = &why
        && !is_known
    {
        error(&format_args!("ping: {why}"));
    }
    all.found.ended = why;
    if all.found.slot.is_some() {
        print(&mut Output::Stdout, all.found.report(options.format, screen))?;
    }
    Ok(match exit {
        Some(exit) => exit,
        None if all.failed.0 > 0 => Exit::HandlerFailed,
        None if all.found.hops.values().any(|hop| hop.lost > 0) => Exit::Incomplete,
        None => Exit::Success,
    })
}

/// Opens the Hit for a measurement. It must run on this host, which is the one being measured.
fn open(options: &HopsOptions, routing: Routing) -> Result<Driver, Failure> {
    let config = Config {
        pool: options.pool.clone(),
        wait: Some(options.wait.max(WAIT_MIN)),
        process: this_process(),
        routing,
        ..Config::with_timing(options.timing)
    };
    Ok(Driver::new(Session::open(clock::now(), random_key()?, config)))
}

impl Hops<'_> {
    /// Measures these routes in each round, and closes the Hit. Returns the exit code and the reason if it ends early.
    fn measure(&mut self, hops: &[Hop]) -> Result<Option<(Exit, String)>, Failure> {
        let is_direct = hops.contains(&Hop::Direct);
        let is_ready = |all: &Self| {
            let session = &all.driver.session;
            session.is_open() && (session.is_direct() || !is_direct)
        };
        let is_open = self.wait_until(Moment::from_micros(u64::MAX), is_ready)?;
        if let Some((host, _)) = self.driver.session.slot() {
            self.found.slot = Some((host.clone(), self.driver.session.slot_name()));
        }
        let ended = if is_open { self.rounds(hops)? } else { self.ending() };
        if ended.is_none() {
            self.driver.session.complete();
            self.driver.turn(&mut self.broker)?;
        } else {
            self.driver.abandon(&mut self.broker)?;
        }
        Ok(ended)
    }

    fn rounds(&mut self, hops: &[Hop]) -> Result<Option<(Exit, String)>, Failure> {
        let mut lost_in_a_row = 0;
        for round in 1..=self.options.count {
            let began_at = clock::now();
            self.found.last_round = round;
            let mut lost = None;
            for hop in hops {
                let took = self.ask(*hop)?;
                if took.is_none()
                    && let Some(ended) = self.ending()
                {
                    return Ok(Some(ended));
                }
                self.found.hops.entry(*hop).or_default().add(took);
                if took.is_none() {
                    lost = Some(hop.name());
                    break;
                }
            }
            lost_in_a_row = if lost.is_some() { lost_in_a_row + 1 } else { 0 };
            if let Some(hop) = lost {
                let patience = span(self.patience());
                error(&format_args!(
                    "ping: {hop}: no answer within {patience} in round {round}"
                ));
                if lost_in_a_row == LOST_IN_A_ROW_MAX {
                    let why = format!("no answer from {hop}, {LOST_IN_A_ROW_MAX} times in a row");
                    return Ok(Some((Exit::Incomplete, why)));
                }
            }
            if round < self.options.count {
                self.wait_until(began_at + self.options.interval, |_| false)?;
            }
        }
        Ok(None)
    }

    /// Returns the exit code and the reason if the measurement cannot continue.
    fn ending(&self) -> Option<(Exit, String)> {
        if self.stop.stage() > 0 {
            return Some((Exit::of_signal(self.stop.signal()), "stopped by a signal".to_owned()));
        }
        let home = self.broker.home();
        let (exit, why) = describe::ending(&self.driver.session, &home.broker_socket(), START_WORKER, shell::zhit())?;
        if exit == Exit::NoBroker && self.options.is_outside {
            let why = "cannot measure the hops from this machine, because it is not a host of the cluster; run this command on a host, \
                       or measure the round trip to a host with ping HOST --count 10";
            return Some((exit, why.to_owned()));
        }
        let hint = if exit == Exit::NoBroker {
            runtime::other_brokers(home)
        } else {
            None
        };
        Some((exit, hint.map_or(why.clone(), |hint| format!("{why}; {hint}"))))
    }

    fn patience(&self) -> Duration {
        self.options.wait.max(WAIT_MIN)
    }

    /// The time taken to answer one question, or `None` if no answer arrived.
    fn ask(&mut self, hop: Hop) -> Result<Option<Duration>, Failure> {
        let until = clock::now() + self.patience();
        let is_answered = |all: &Self| all.unwritten.is_none() && !all.driver.session.is_outstanding();
        let nonce = self.nonce + 1;
        let message = match (hop, self.driver.session.slot()) {
            (Hop::Broker, _) => Message::Ping(Ping { nonce }),
            (Hop::Slot, Some((_, slot))) => Message::Probe(Probe {
                nonce,
                slot: *slot,
                path: ReturnPath::default(),
            }),
            _ => {
                // The previous request may have timed out and still be unanswered.
                if !self.wait_until(until, is_answered)? {
                    return Ok(None);
                }
                let request_sent_at = clock::now();
                self.unwritten = self.request.clone();
                let answered = self.wait_until(until, is_answered)?;
                return Ok(answered.then(|| clock::now().since(request_sent_at)));
            }
        };
        self.nonce = nonce;
        let request_sent_at = clock::now();
        // If there is no broker, the message is lost, and the wait ends without an answer.
        let _ = self.broker.send_to_broker(&message)?;
        let answered = self.wait_until(until, |all| all.answered == nonce)?;
        Ok(answered.then(|| clock::now().since(request_sent_at)))
    }

    /// Keeps the Hit open until `is_true` holds. Returns `false` on timeout, or if the condition can no longer be met.
    fn wait_until(&mut self, until: Moment, is_true: impl Fn(&Self) -> bool) -> Result<bool, Failure> {
        loop {
            self.receive()?;
            let session = &mut self.driver.session;
            self.unwritten
                .take_if(|request| session.write_part(clock::now(), request, true));
            self.driver.turn(&mut self.broker)?;
            if is_true(self) {
                return Ok(true);
            }
            let now = clock::now();
            if now >= until || self.stop.stage() > 0 || self.driver.session.outcome().is_some() {
                return Ok(false);
            }
            let mut poll = Poll::new();
            poll.fd(&self.waker, Interest::READ);
            self.driver.wait(&mut self.broker, poll, until.since(now))?;
            self.waker.drain();
        }
    }

    fn receive(&mut self) -> Result<(), Failure> {
        self.driver.receive(&mut self.broker, |message| match message {
            Message::Pong(pong) => {
                self.answered = pong.nonce;
                self.found.pong = Some(pong.clone());
            }
            Message::State(state) => self.answered = state.nonce,
            _ => {}
        })?;
        while let Some(piece) = self.driver.next_reply() {
            let session = &mut self.driver.session;
            session.consumed(piece.bytes.len() as u64, piece.end.is_some());
            if let Some(status) = piece.end.filter(|status| *status != Status::Ok) {
                self.failed.0 += 1;
                self.failed.1.get_or_insert(status);
            }
        }
        Ok(())
    }
}

/// The percentiles in the report, with their names.
const FIGURES: [(&str, u64); 5] = [("min", 0), ("p50", 50), ("p90", 90), ("p99", 99), ("max", 100)];

impl Findings {
    /// Formats the results. Text output has one row per route, with its median compared to the previous row, followed
    /// by a line about the slot and the broker. JSON output is a single object with times in microseconds.
    fn report(&self, format: Format, screen: Screen) -> String {
        match format {
            Format::Json => json::line(&self.object()),
            Format::Text => self.table().render(screen) + &self.notes(screen),
        }
    }

    fn table(&self) -> Table {
        let mut table = Table::new(&[
            "HOP",
            ">COUNT",
            ">LOST",
            ">MIN µs",
            ">P50 µs",
            ">P90 µs",
            ">P99 µs",
            ">MAX µs",
            ">ADDS µs",
        ]);
        let mut before = 0;
        for (hop, all) in &self.hops {
            let lost = if all.lost > 0 { Paint::Bad } else { Paint::Plain };
            let mut cells = vec![
                hop.name().into(),
                all.answered.to_string().into(),
                Cell::painted(all.lost.to_string(), lost),
            ];
            cells.extend(FIGURES.map(|(_, percent)| {
                let took = all.percentile(percent);
                Cell::from(took.map_or("-".to_owned(), |took| took.as_micros().to_string()))
            }));
            if let Some(median) = all.percentile(50).and_then(|took| i64::try_from(took.as_micros()).ok()) {
                cells.push(format!("{:+}", median - before).into());
                before = median;
            }
            table.row(cells);
        }
        table
    }

    /// The lines below the table: slot, pool and broker, and why the measurement ended early.
    fn notes(&self, screen: Screen) -> String {
        let slot = self.slot.as_ref().map_or("", |(_, slot)| slot);
        let slot = screen.paint(Paint::Strong, &one_line(slot));
        let broker = self.pong.as_ref().map_or_else(
            || "no answer".to_owned(),
            |pong| format!("pid {}  term {}  zhit {}", pong.pid, pong.term, one_line(&pong.version)),
        );
        let ended = self.ended.as_ref().map_or_else(String::new, |why| {
            let how_far = format!(
                "ended in round {} of {}: {}",
                self.last_round,
                self.rounds,
                one_line(why)
            );
            screen.paint(Paint::Warn, &how_far) + "\n"
        });
        format!("{slot}  pool {}  broker {broker}\n{ended}", one_line(&self.pool))
    }

    fn object(&self) -> Value {
        let hop = |(hop, all): (&Hop, &Statistics)| {
            let mut object = json!({ "hop": hop.name(), "count": all.answered, "lost": all.lost });
            for (name, percent) in FIGURES {
                let took = all.percentile(percent);
                object[format!("{name}_us")] = json!(took.map(|took| took.as_micros() as u64));
            }
            object
        };
        json!({
            "kind": "hops",
            "host": self.slot.as_ref().map(|(host, _)| host),
            "pool": self.pool,
            "slot": self.slot.as_ref().map(|(_, slot)| slot),
            "broker": self.pong.as_ref().map(|pong| json!({ "pid": pong.pid, "term": pong.term.0, "version": pong.version })),
            "rounds": self.rounds,
            "begun": self.last_round,
            "hops": self.hops.iter().map(hop).collect::<Vec<_>>(),
            "ended": self.ended,
        })
    }
}

#[cfg(test)]
mod tests;
