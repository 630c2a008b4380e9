//! `zhit top`: shows the whole cluster, refreshed every interval.
//!
//! | module | task |
//! |---|---|
//! | `rates` | requests per second, and their times |
//! | `requests` | chooses which busy slots to ask, and remembers their answers |
//! | `facts` | the data that the screen shows |
//! | `sections` | the four tables |
//! | `filter` | chooses their rows |
//! | `view` | places them on the screen, and handles keys |

mod facts;
mod filter;
mod rates;
mod requests;
mod sections;
mod view;

use std::io::{self, Write as _};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use std::{panic, thread};

use crossterm::cursor::{Hide, MoveTo, Show};
use crossterm::event::{self, Event as Input};
use crossterm::terminal::{
    BeginSynchronizedUpdate, Clear, ClearType, EndSynchronizedUpdate, EnterAlternateScreen, LeaveAlternateScreen,
    disable_raw_mode, enable_raw_mode, is_raw_mode_enabled, size,
};
use crossterm::{execute, queue};
use facts::Facts;
use rates::Rates;
use requests::Requests;
use view::{Choices, Quit};
use zhit_core::Exit;

use super::PingOptions;
use super::query::cluster::busy_slots;
use super::query::inquirer::Inquirer;
use super::query::inquiry::{Inquiry, Question};
use crate::os::fault::Point;
use crate::os::signals::Stop;
use crate::os::{clock, fault};
use crate::term::exit::Failure;
use crate::term::{Output, Screen, print};

/// How long a round waits for hosts and slots that do not answer. Meanwhile, the screen does not change.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// Shows the cluster until the user or a signal ends the command, or `--count` is reached.
pub(super) fn run(options: &PingOptions, inquirer: Inquirer<'_>, stop: &Stop) -> Result<Exit, Failure> {
    let poller = Poller {
        options,
        inquirer,
        rates: Rates::default(),
        requests: Requests::default(),
        has_answer: false,
    };
    let screen = Screen::stdout();
    let choices = Choices::default();
    if !screen.is_terminal() {
        return poller.run(|facts| print(&mut Output::Stdout, view::text(facts, &choices)));
    }
    let (sender, events) = channel();
    thread::scope(|scope| {
        let of_poller = sender.clone();
        let poller = scope.spawn(move || {
            let _over = PollerExitGuard(of_poller.clone());
            poller.run(|facts| {
                let _ = of_poller.send(Event::Facts(Box::new(facts.clone())));
                Ok(())
            })
        });
        let end = EndWatcher(stop);
        let shown = show(choices, screen, &sender, &events);
        drop(end);
        let result = poller.join().unwrap_or_else(|panicked| panic::resume_unwind(panicked));
        match shown? {
            Some(Quit::Done) => Ok(Exit::Success),
            Some(Quit::Interrupted) => Ok(Exit::of_signal(rustix::process::Signal::INT.as_raw())),
            None => result,
        }
    })
}

/// Polls the cluster.
struct Poller<'a> {
    options: &'a PingOptions,
    inquirer: Inquirer<'a>,
    rates: Rates,
    requests: Requests,
    /// Whether any broker has ever answered.
    has_answer: bool,
}

impl Poller<'_> {
    /// Passes the facts from each round to `show`. The first round is not shown, because computing rates takes two
    /// samples.
    fn run(mut self, mut show: impl FnMut(&Facts) -> Result<(), Failure>) -> Result<Exit, Failure> {
        for round in 0..=self.options.count {
            let began_at = clock::now();
            let facts = self.ask()?;
            if self.inquirer.signal().is_none() {
                let Some(facts) = facts else {
                    return self.inquirer.fail(self.options, None, false);
                };
                if round > 0 || Screen::stdout().is_terminal() {
                    show(&facts)?;
                }
            }
            let pause = if round < self.options.count {
                self.options.interval
            } else {
                Duration::ZERO
            };
            if let Some(signal) = self.inquirer.pause_until(began_at + pause)? {
                return Ok(Exit::of_signal(signal));
            }
        }
        Ok(Exit::Success)
    }

    /// Asks all brokers, and then some of the busy slots. Returns `None` if no broker has ever answered.
    fn ask(&mut self) -> Result<Option<Facts>, Failure> {
        let wait = self.options.wait.min(ANSWER_WITHIN);
        self.inquirer.brokers.forget_hosts();
        let hosts = self
            .inquirer
            .ask_cluster(self.options, &[Question::Usage], String::new(), wait)?;
        self.has_answer |= hosts.pongs().next().is_some();
        if !self.has_answer {
            return Ok(None);
        }
        let asked_at = clock::now();
        self.rates.record(asked_at, hosts.pongs());
        let pool = self.options.pool.as_deref();
        let refusal = self.inquirer.refusal(&hosts);
        if refusal.is_none() {
            let busy = busy_slots(&hosts, self.options.target.as_ref(), pool);
            let mut slots = Inquiry::new(self.requests.choose(asked_at, busy));
            self.inquirer.ask(&mut slots, wait, true)?;
            self.requests.record(asked_at, &slots);
        }
        let requests = self.requests.longest(clock::now());
        let cluster = &self.options.place.cluster;
        let mut facts = Facts::new(cluster, pool, &hosts, &self.rates, requests);
        facts.refusal = refusal;
        if let Some(unasked) = self.inquirer.unasked_hosts(self.options) {
            facts.add_unasked(unasked);
        }
        Ok(Some(facts))
    }
}

/// An event for the screen.
enum Event {
    Facts(Box<Facts>),
    Input(io::Result<Input>),
    /// The poller has ended.
    Over,
}

/// Stops the poller when dropped, whatever the poller is waiting for. This works even if the screen code panics.
struct EndWatcher<'a>(&'a Stop);

impl Drop for EndWatcher<'_> {
    fn drop(&mut self) {
        self.0.raise(0);
    }
}

/// Tells the screen that the poller has stopped, even after a panic.
struct PollerExitGuard(Sender<Event>);

impl Drop for PollerExitGuard {
    fn drop(&mut self) {
        let _ = self.0.send(Event::Over);
    }
}

/// The terminal in full-screen mode. Its content and settings are restored when this is dropped, and before a panic is
/// reported.
struct FullScreen(Screen);

impl FullScreen {
    fn open(screen: Screen) -> io::Result<Self> {
        enable_raw_mode()?;
        let opened = Self(screen);
        execute!(io::stdout(), EnterAlternateScreen, Hide)?;
        let hook = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            Self::restore();
            hook(info);
        }));
        Ok(opened)
    }

    /// Redraws the whole screen.
    fn draw(&self, facts: &Facts, choices: &Choices) -> io::Result<()> {
        let (columns, rows) = size()?;
        // Use a single write, so that a half-drawn frame is never visible.
        let mut picture = Vec::new();
        queue!(picture, BeginSynchronizedUpdate)?;
        for (row, line) in (0..).zip(view::lines(facts, choices, columns.into(), rows.into())) {
            queue!(picture, MoveTo(0, row), Clear(ClearType::UntilNewLine))?;
            picture.extend(self.0.paint_all(&line).into_bytes());
        }
        queue!(picture, EndSynchronizedUpdate)?;
        io::stdout().write_all(&picture)?;
        io::stdout().flush()
    }

    fn restore() {
        // After a panic, this runs twice.
        if is_raw_mode_enabled().unwrap_or(true) {
            let _ = execute!(io::stdout(), LeaveAlternateScreen, Show);
            let _ = disable_raw_mode();
        }
    }
}

impl Drop for FullScreen {
    fn drop(&mut self) {
        Self::restore();
    }
}

/// Draws the facts as they arrive, until the user quits or the poller ends (`None`).
fn show(
    mut choices: Choices,
    screen: Screen,
    sender: &Sender<Event>,
    events: &Receiver<Event>,
) -> Result<Option<Quit>, Failure> {
    let cannot = |what: &str| {
        let what = what.to_owned();
        move |error: io::Error| format!("cannot {what} the terminal: {error}; to get text, add | cat to the command")
    };
    let mut facts = None;
    let mut opened: Option<FullScreen> = None;
    while let Ok(event) = events.recv() {
        match event {
            Event::Over => break,
            Event::Facts(new) => facts = Some(new),
            Event::Input(Ok(Input::Key(key))) => {
                if let Some(quit) = choices.on_key(key) {
                    return Ok(Some(quit));
                }
            }
            Event::Input(Ok(_)) => {}
            Event::Input(Err(error)) => return Err(cannot("read keys from")(error).into()),
        }
        let Some(facts) = &facts else { continue };
        // Open the screen only now, so that an error about a missing broker does not follow an empty screen.
        let opened = if let Some(opened) = &opened {
            opened
        } else {
            read_input(sender.clone());
            opened.insert(FullScreen::open(screen).map_err(cannot("use"))?)
        };
        opened.draw(facts, &choices).map_err(cannot("write to"))?;
        fault::at(Point::Drawn);
    }
    Ok(None)
}

/// Forwards key presses and resize events. The thread runs until the process exits, because nothing else can interrupt
/// its wait.
fn read_input(sender: Sender<Event>) {
    thread::spawn(move || {
        loop {
            let input = event::read();
            let has_failed = input.is_err();
            if sender.send(Event::Input(input)).is_err() || has_failed {
                break;
            }
        }
    });
}
