//! The loop of `zhit client`, which every [`Mode`] shares.

mod instance;

use std::cell::OnceCell;
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use rustix::stdio::stdin;
use zhit_core::Exit;
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::CLOSE_READ_WITHIN;
use zhit_core::protocol::message::WorkState;
use zhit_core::protocol::route::Routing;
use zhit_core::session::{Leave, Outcome, Session, describe};

use self::instance::Surroundings;
use super::comparison::{Comparison, ComparisonResult};
use super::input::Source;
use super::mode::{Hold, Mode};
use super::output::Sink;
use super::tally::Tally;
use super::{exit_status, report};
use crate::client::{ClientOptions, HIT_VARIABLE, HitUse, Input};
use crate::driver::{Driver, WAIT_MIN};
use crate::layout::DURATION_MIN;
use crate::net::broker_client::BrokerClient;
use crate::net::{Context, Dealer, Interest, Poll};
use crate::os::command::Command;
use crate::os::signals::Stop;
use crate::os::{Waker, clock, raise_descriptor_limit, random_key, this_process};
use crate::runtime;
use crate::term::exit::Failure;
use crate::term::{Bar, Output};

/// The maximum time between two turns of the loop, which keeps the progress bar moving and ensures that a silent slot
/// is noticed.
const TURN_MAX: Duration = Duration::from_millis(250);

/// Carries requests from the source to one Hit, and its replies to the sink.
struct Client {
    driver: Driver,
    broker: BrokerClient,
    source: Source,
    /// Holds back the requests until the flags have been checked against an existing Hit.
    comparison: Option<Comparison>,
    mode: Mode,
    sink: Sink,
    /// Whether the user was warned about the current hang.
    has_warned: bool,
    patience: Duration,
    /// Only a holder has this, until its command has succeeded.
    surroundings: Option<Box<Surroundings>>,
    /// Only a holder has this, and only if its slot serves methods.
    tally: Option<Tally>,
}

/// Runs the client, prints all messages, and returns the exit code.
pub fn run(
    options: ClientOptions,
    context: &Context,
    home: &runtime::RuntimePath,
    stop: &Stop,
) -> Result<Exit, Failure> {
    let waker = Waker::new()?;
    stop.register(&waker);
    let forwards_exit_status = options.forwards_exit_status;
    let mut client = Client::new(options, context, home, &waker, stop)?;
    let exit = client.run(stop, &waker);
    if client.driver.session.outcome() == Some(&Outcome::Abandoned) {
        // If this fails, the slot ends the Hit after its ttl.
        let _ = client.broker.wait_until_read(CLOSE_READ_WITHIN);
    }
    let exit = exit?;
    Ok(match client.mode.first_failure() {
        Some(status) if forwards_exit_status && !matches!(exit, Exit::Signal(_)) => exit_status::of_request(status),
        _ => exit,
    })
}

/// Waits until the broker accepts the connection, or a signal arrives. On a busy machine, that can take longer than
/// [`WAIT_MIN`], and a client with `--wait 0s` would report that no broker runs.
fn wait_for_connection(broker: &mut BrokerClient, waker: &Waker, until: Moment) -> Result<(), Failure> {
    while clock::now() < until {
        let mut poll = Poll::new();
        let woken = poll.fd(waker, Interest::READ);
        let key = broker.watch(&mut poll);
        let ready = poll.wait(Some(until.since(clock::now())))?;
        if broker.has_connected(&ready, key) || broker.has_route() || ready.readable(woken) {
            break;
        }
    }
    Ok(())
}

impl Client {
    fn new(
        mut options: ClientOptions,
        context: &Context,
        home: &runtime::RuntimePath,
        waker: &Waker,
        stop: &Stop,
    ) -> Result<Self, Failure> {
        let surroundings = matches!(options.hit_use, HitUse::Hold(_)).then(|| {
            Box::new(Surroundings {
                options: options.clone(),
                context: context.clone(),
                home: home.clone(),
            })
        });
        let is_typed = options.input == Input::Lines && io::stdin().is_terminal();
        options.hit.has_one_request = match &options.input {
            Input::Stdin => true,
            Input::Arguments(requests) => requests.len() == 1,
            // The user did not write the requests that follow a call.
            Input::Call(call) => call.constructor.is_none(),
            Input::Lines | Input::Replay(_) => false,
        };
        let source = Source::new(&mut options.input, options.widens_pipes);
        let mut mode = Mode::new(&options.hit_use, options.input, options.format, stop)?;
        let mut started_at = clock::now();
        if let Some(printer) = mode.printer() {
            // Slots receive the timeout in whole milliseconds.
            printer.own_deadline_from = options
                .own_timeout
                .map(|timeout| (started_at + timeout).before(DURATION_MIN));
        }
        let place = options.place;
        let timing = options.timing;
        let mut hit = options.hit;
        let silence_max = timing.interval * timing.liveness;
        // Create this first, because libzmq connects in the background.
        let mut broker = BrokerClient::new(Dealer::new(context)?, home, &place.host, &options.others, silence_max)?;
        if !place.is_given {
            broker.follow_host();
        }
        if hit.wait.is_some_and(|wait| wait < WAIT_MIN) && matches!(runtime::broker_of(home), Ok(Some(_))) {
            wait_for_connection(&mut broker, waker, started_at + silence_max)?;
            started_at = clock::now();
        }
        hit.awaits_exit = true;
        hit.wait = hit.wait.map(|wait| wait.max(WAIT_MIN));
        let owns_hit = matches!(options.hit_use, HitUse::Own | HitUse::Hold(_));
        hit.process = if owns_hit { this_process() } else { None };
        let mut attached = None;
        match options.hit_use {
            HitUse::Own => {}
            HitUse::Open => hit.leave = Leave::Detach,
            HitUse::Hold(_) => {
                // This client sends no requests itself.
                hit.leave = Leave::Hold;
                hit.routing = Routing::Broker;
            }
            HitUse::Use(name) => {
                hit.leave = Leave::Detach;
                attached = Some(name);
            }
            HitUse::Close(name) => attached = Some(name),
        }
        let session = if let Some(name) = attached {
            hit.hosts.only = Some(name.host);
            // A random number distinguishes this client from others that ask for the Hit. Zero is for the client
            // that opened it.
            Session::attach(started_at, name.key, random_key()?.number().max(1), hit)
        } else {
            if hit.hosts.only.is_none() {
                broker.search_any_host();
            }
            Session::open(started_at, random_key()?, hit)
        };
        Ok(Self {
            driver: Driver::new(session),
            broker: broker.with_refusal(place.no_key()),
            source,
            comparison: Comparison::new(options.expected, timing),
            mode,
            sink: Sink::new(
                waker.clone(),
                Bar::beside_input(options.progress, "client", clock::now(), is_typed),
                options.widens_pipes,
            ),
            has_warned: false,
            patience: timing.patience,
            surroundings,
            tally: None,
        })
    }

    fn run(&mut self, stop: &Stop, waker: &Waker) -> Result<Exit, Failure> {
        self.pump();
        loop {
            self.turn()?;
            if let Some(exit) = self.ended(stop, waker)? {
                return Ok(exit);
            }
            self.wait(waker)?;
        }
    }

    fn turn(&mut self) -> Result<(), Failure> {
        self.driver.receive(&mut self.broker, |message| {
            if let Some(comparison) = &mut self.comparison {
                comparison.on_message(message);
            }
        })?;
        self.compare_flags()?;
        if let Some(tally) = &mut self.tally {
            tally.turn();
        }
        if let Err(error) = self.print_replies() {
            self.driver.abandon(&mut self.broker)?;
            return Err(error);
        }
        self.pump();
        self.draw();
        self.driver.turn(&mut self.broker)?;
        self.warn_of_hung();
        // Rule O8: unanswered requests of the previous client.
        let left = self.driver.session.take_earlier_requests();
        if let Some(what) = left.and_then(|(left, first)| report::describe_earlier_requests(left, first)) {
            self.say(&what);
        }
        Ok(())
    }

    fn compare_flags(&mut self) -> Result<(), Failure> {
        let Some(comparison) = &mut self.comparison else {
            return Ok(());
        };
        match comparison.turn(clock::now(), &self.driver.session, &mut self.broker)? {
            None => return Ok(()),
            Some(ComparisonResult::Send) => {}
            Some(ComparisonResult::Refuse(why)) => self.refuse(why),
        }
        self.comparison = None;
        Ok(())
    }

    /// Leaves the Hit before the first request, and cleanly, so that the next client can use it.
    fn refuse(&mut self, why: String) {
        self.source = Source::new(&mut Input::Arguments(Vec::new()), false);
        self.mode = Mode::Refused(why);
    }

    /// Returns the exit code once everything has finished and all messages are printed.
    fn ended(&mut self, stop: &Stop, waker: &Waker) -> Result<Option<Exit>, Failure> {
        let session = &self.driver.session;
        if let Mode::Hold(Hold::Running { command, reported_end }) = &mut self.mode {
            if session.outcome().is_some() {
                // The command's Hit no longer exists, so stop the command. That can take a while, so say why now.
                command.end();
                reported_end.get_or_init(|| report::explain_end(&self.driver, &mut self.broker));
            }
            let exit = command.turn(stop);
            let exit = exit.map(|exit| reported_end.get().copied().flatten().unwrap_or(exit));
            let exit = exit.or_else(|| (stop.stage() > 1).then(|| Exit::of_signal(stop.signal())));
            let Some(mut exit) = exit else { return Ok(None) };
            if exit.code() == 0 {
                exit = self.end_instance(stop, waker)?;
            }
            if self.driver.session.outcome().is_some() || matches!(exit, Exit::Signal(_)) {
                self.driver.abandon(&mut self.broker)?;
                return Ok(Some(exit));
            }
            self.driver.release(&mut self.broker)?;
            self.mode = Mode::Hold(Hold::Released {
                exit,
                signals: stop.stage(),
            });
        }
        let session = &self.driver.session;
        if let Mode::Hold(Hold::Released { exit, signals }) = self.mode {
            return Ok(match session.outcome() {
                None if stop.stage() > signals => Some(Exit::of_signal(stop.signal())),
                None => None,
                Some(Outcome::Abandoned) => Some(exit),
                Some(_) => Some(report::explain_end_after(exit, &self.driver, &mut self.broker)),
            });
        }
        let unread = session.buffered().unread.pieces;
        let is_over = session.outcome().is_some() && unread == 0 && !self.mode.is_busy() && self.sink.is_idle();
        if stop.stage() == 0 && !session.is_holder() && !is_over {
            return Ok(None);
        }
        self.sink.bar.finish();
        if stop.stage() > 0 {
            self.driver.abandon(&mut self.broker)?;
            report::explain_interruption(&self.driver.session);
            return Ok(Some(Exit::of_signal(stop.signal())));
        }
        if let Mode::Hold(Hold::Waiting(words)) = &self.mode
            && session.is_holder()
        {
            let name = session.name().map_or_else(String::new, |name| name.to_string());
            self.tally = instance::start_tally(session);
            let started = Command::start(words, &[(HIT_VARIABLE, name)], stop);
            // The tally needs a descriptor for each running call. The command keeps the old limit.
            raise_descriptor_limit();
            if started.is_err() {
                self.driver.abandon(&mut self.broker)?;
            }
            self.mode = Mode::Hold(Hold::Running {
                command: started?,
                reported_end: OnceCell::new(),
            });
            return Ok(None);
        }
        let exit = self.mode.finish(&self.driver, &mut self.broker)?;
        let has_no_slot = matches!(session.outcome(), Some(Outcome::NoSlot(_) | Outcome::NoBroker));
        if has_no_slot && self.source.has_used_stdin() {
            return Ok(Some(report::explain_used_stdin()));
        }
        Ok(Some(exit))
    }

    /// Passes replies to the writer for as long as it has room.
    fn print_replies(&mut self) -> Result<(), Failure> {
        let now = clock::now();
        self.sink.check_written()?;
        self.mode.resume(now, &self.driver.session, &mut self.sink)?;
        while self.sink.has_room()
            && !self.mode.is_busy()
            && let Some(piece) = self.driver.next_reply()
        {
            let session = &mut self.driver.session;
            let length = piece.bytes.len() as u64;
            session.consumed(length, piece.end.is_some());
            self.sink.bar.received(length);
            if piece.end.is_some() {
                self.source.meter.on_answer();
            }
            self.mode.on_piece(now, piece, session, &mut self.sink)?;
        }
        self.mode.flush(&mut self.sink);
        self.sink.check_written()
    }

    fn draw(&mut self) {
        let session = &self.driver.session;
        let progress = session.work().and_then(|work| work.progress.as_ref());
        self.sink.bar.work(progress);
        self.sink.bar.extent(self.source.meter.extent(session));
        self.sink.bar.wait_for(|| report::wait_reason(session));
        self.sink.bar.set_obstacle(report::wait_obstacle(&self.driver));
        if !session.is_holder() {
            self.sink.bar.tick(clock::now());
        }
    }

    fn pump(&mut self) {
        if self.comparison.is_some() {
            return;
        }
        let written = self.mode.send(clock::now(), &mut self.source, &mut self.driver.session);
        self.sink.bar.sent(written);
        if let Some(unsent) = self.source.stop_after_failure(&self.driver.session) {
            self.say(&unsent);
        }
    }

    fn say(&mut self, what: &str) {
        self.sink
            .write(Output::Stderr, format!("zhit: client: {what}\n").into());
    }

    /// Warns once each time the slot hangs (rule A2). The Hit continues until the user or a deadline ends it.
    fn warn_of_hung(&mut self) {
        let session = &self.driver.session;
        let silence = session.silence(clock::now());
        let silence = silence.filter(|silence| *silence >= self.patience);
        let state = session.work().map_or(WorkState::Idle, |work| work.state);
        let is_hung = matches!(state, WorkState::Stopped | WorkState::Stalled | WorkState::Held);
        if let Some(what) = describe::silent_worker(session)
            && session.wait_reason().is_some()
        {
            if !std::mem::replace(&mut self.has_warned, true) {
                self.say(&format!("{what}; still waiting (Ctrl-C gives up)"));
            }
        } else if silence.is_none() && !is_hung {
            // Keep the flag set while there is no slot, because the client may try other hosts and then return to the
            // same worker.
            self.has_warned &= !session.is_open();
        } else if !std::mem::replace(&mut self.has_warned, true) {
            let slot = session.slot_name();
            let what = match (silence, state) {
                (Some(silence), _) => {
                    let why = self
                        .broker
                        .explain_silence()
                        .map_or_else(String::new, |why| format!("; {why}"));
                    format!("{slot} has been silent for {} s{why}", silence.as_secs())
                }
                (None, WorkState::Held) => {
                    format!("the handler on {slot} is held by a debugger, so the deadline is paused")
                }
                (None, WorkState::Stalled) => {
                    let patience = humantime::format_duration(self.patience);
                    format!("the handler on {slot} has reported no progress for {patience}")
                }
                (None, _) => format!(
                    "the handler on {slot} was stopped by a signal (unless it wants the terminal, kill -CONT resumes it)"
                ),
            };
            self.say(&format!("{what}; still waiting (Ctrl-C gives up)"));
        }
    }

    fn wait(&mut self, waker: &Waker) -> Result<(), Failure> {
        let input = stdin();
        let reads_stdin = self.comparison.is_none() && self.source.should_read_stdin(&self.driver.session);
        let mut poll = Poll::new();
        let woken = poll.fd(waker, Interest::READ);
        let readable = poll.fd(&input, Interest::READ.when(reads_stdin));
        if let Mode::Hold(Hold::Running { command, .. }) = &self.mode {
            poll.fd(command, Interest::READ);
        }
        if let Mode::Call(call_mode, _) = &self.mode {
            call_mode.watch(&mut poll);
        }
        if let Some(tally) = &self.tally {
            tally.watch(&mut poll);
        }
        let ready = self.driver.wait(&mut self.broker, poll, TURN_MAX)?;
        if ready.readable(woken) {
            waker.drain();
        }
        if reads_stdin && ready.readable(readable) {
            let block = self.source.read_stdin(&self.driver.session).map_err(|error| {
                format!(
                    "cannot read stdin: {error}; give requests as arguments, or redirect stdin from a readable file"
                )
            })?;
            if let Some(Err(refusal)) = block.map(|block| self.source.on_read(block)) {
                self.refuse(refusal.to_string());
            }
        }
        Ok(())
    }
}
