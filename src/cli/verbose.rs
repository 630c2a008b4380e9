//! `-v` and `-vv`. Steps are events of the level `debug`, and protocol messages of the level `trace`. Services add them
//! to their [log](super::log); short-lived commands have no log, and print them in a compact format.

use std::fmt::{self, Write as _};
use std::sync::OnceLock;
use std::thread::{self, ThreadId};

use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;
use zhit_core::Exit;
use zhit_core::protocol::Moment;
use zhit_core::text::{one_line, without_secrets};

use super::Command;
use crate::inspect::Task;
use crate::os::clock;
use crate::os::signals::Stop;
use crate::term::{Paint, Screen, log, steps};

static VERBOSITY: OnceLock<Verbosity> = OnceLock::new();

/// What the user asked for with `-v` or `-vv`.
#[derive(Clone, Copy)]
pub(super) struct Verbosity {
    pub(super) level: LevelFilter,
    started_at: Moment,
}

impl Verbosity {
    /// Sets the verbosity of this process from the number of `-v` flags.
    pub(super) fn set(flags: u8, started_at: Moment) {
        let level = match flags {
            0 => return,
            1 => LevelFilter::DEBUG,
            _ => LevelFilter::TRACE,
        };
        VERBOSITY.get_or_init(|| Self { level, started_at });
    }

    /// `None` without `-v`.
    pub(super) fn get() -> Option<Self> {
        VERBOSITY.get().copied()
    }

    /// The time since the process started, such as `0.012s`.
    pub(super) fn elapsed(self) -> String {
        format!("{:.3}s", clock::now().since(self.started_at).as_secs_f64())
    }
}

/// Whether the steps would be written into the screen of `zhit top`.
pub(super) fn would_garble_screen(task: &Task) -> bool {
    *task == Task::Top && Screen::stdout().is_terminal() && Screen::stderr().is_terminal()
}

/// Starts printing the steps if this is a short-lived command with `-v`. Call this on the command's thread.
pub(super) fn start(command: &Command) {
    let Some(verbosity) = Verbosity::get() else { return };
    let mut only_thread = None;
    let place = match command {
        Command::Inspect(task, _) if matches!(task, Task::Serve(_)) || would_garble_screen(task) => return,
        Command::Client(options, _) => {
            if options.local.is_some() {
                only_thread = Some(thread::current().id());
            }
            &options.place
        }
        Command::Broadcast(options) => &options.place,
        Command::Inspect(_, options) | Command::Manage(_, options) => &options.place,
        Command::Hops(options) => &options.place,
        Command::StopBroker(place) => place,
        Command::Serve(_)
        | Command::Broker(_)
        | Command::Worker(_)
        | Command::Listen(_)
        | Command::Keygen(_)
        | Command::Check(_)
        | Command::Completions(_) => return,
    };
    steps::start();
    let printer = StepPrinter {
        verbosity,
        screen: Screen::stderr(),
        only_thread,
    };
    // This fails only if logging is already set up.
    let _ = tracing_subscriber::registry()
        .with(printer)
        .with(verbosity.level)
        .try_init();
    tracing::debug!("{}", place.describe_layout());
    tracing::debug!("this machine is {}", place.host);
}

/// Makes an error the last line, and waits until it is written. Steps alone are not worth an unlimited wait.
pub(super) fn finish(exit: Exit, stop: &Stop) {
    if !steps::are_shown() {
        return;
    }
    if exit != Exit::Success {
        steps::repeat_error();
    }
    while steps::has_unwritten_messages() && stop.stage() == 0 {
        log::flush(log::HURRIED_FLUSH_MAX);
    }
}

/// Prints each event as a line such as `* 0.003s 5f0c1e6a9b2d4c87 got slot alpha/w1/1`.
struct StepPrinter {
    verbosity: Verbosity,
    screen: Screen,
    /// With `--local`, other threads run a worker, whose log would repeat the handler's output.
    only_thread: Option<ThreadId>,
}

impl<S: Subscriber> Layer<S> for StepPrinter {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if self.only_thread.is_some_and(|only| only != thread::current().id()) {
            return;
        }
        let mut line = StepLine {
            prefix: format!("* {}", self.verbosity.elapsed()),
            text: String::new(),
        };
        event.record(&mut line);
        let prefix = self.screen.paint(Paint::Faint, &line.prefix);
        steps::print(&format!("{prefix}{}\n", one_line(&without_secrets(&line.text))));
    }
}

struct StepLine {
    prefix: String,
    text: String,
}

impl Visit for StepLine {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string cannot fail.
        let _ = match field.name() {
            "hit" => write!(self.prefix, " {value:?}"),
            "message" => write!(self.text, " {value:?}"),
            name => write!(self.text, " {name}={value:?}"),
        };
    }
}
