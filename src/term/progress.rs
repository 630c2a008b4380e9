//! The progress bar of clients and broadcasts on stderr. It appears after a second, if stderr is a terminal and the
//! process is in its foreground, and disappears at the end. If stdout is a pipe, its reader may be using the terminal,
//! so only `--progress always` draws a bar.
//!
//! Only [`Bar::tick`] draws. All other output to the same terminal must go through [`Bar::with_hidden`].

use std::io::{self, Write as _};
use std::sync::Mutex;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle, WeakProgressBar};
use rustix::fs::{FileType, fstat};
use zhit_core::protocol::{Moment, message};
use zhit_core::text::{Choice, human, one_line};

use super::log;
use super::stdio::Output;
use super::style::{Screen, is_dumb, note};
use crate::sync;

/// The bar appears after this time.
const APPEARS_AFTER: Duration = Duration::from_secs(1);

/// If nothing is transferred yet, the bar appears after this time and shows the reason.
const WAIT_APPEARS_AFTER: Duration = Duration::from_secs(2);

/// If stderr is not a terminal and nothing has been transferred after this long, a single line explains why.
const WAIT_NOTED_AFTER: Duration = Duration::from_secs(10);

/// Minimum interval between redraws.
const DRAW_EVERY: Duration = Duration::from_millis(100);

/// Minimum interval between lines if stderr is not a terminal.
const LINE_EVERY: Duration = Duration::from_secs(1);

const HIDDEN: &str = "";
const WAITING: &str = "{prefix}  {wide_msg}";
const SENDING: &str = "{prefix}  {binary_bytes_per_sec}  {elapsed}  {wide_msg}";
const COUNTING: &str = "{prefix}  [{bar:20}] {wide_msg}";
const TRANSFERRING: &str = "{prefix}  [{bar:10}] {wide_msg}";
const STARTING: &str = "{prefix}  [{bar:30}] {percent:>3}%  {elapsed}  {wide_msg}";
const WORKING: &str = "{prefix}  [{bar:30}] {percent:>3}%  {eta} left  {elapsed}  {wide_msg}";

/// The columns of [`TRANSFERRING`] before its text, in a client.
const TRANSFERRING_COLUMNS: usize = "client  [==========] ".len();

/// The newest bar, which the steps of `-v` must hide from wherever they are logged.
static CURRENT_BAR: Mutex<Option<WeakProgressBar>> = Mutex::new(None);

/// When to show a progress bar on stderr.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Progress {
    /// Show the bar after a second on a terminal. Otherwise print a single line if the process has to wait for a long
    /// time.
    #[default]
    Auto,
    /// On a terminal, immediately. Elsewhere, one line per second.
    Always,
    /// Never.
    Never,
}

impl Choice for Progress {
    const ALL: &'static [(Self, &'static str, &'static str)] = &[
        (Self::Auto, "auto", "on a terminal, after a second"),
        (
            Self::Always,
            "always",
            "on a terminal at once, elsewhere as a line every second",
        ),
        (Self::Never, "never", "no progress bar"),
    ];
}

/// How much of its input a client has finished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// The number of answered requests, or `None` if there is only one request.
    pub answered: Option<u64>,
    /// The number of all requests, if it is known.
    pub requests: Option<u64>,
    /// The number of bytes of the input file that have been processed, and the file's size.
    pub bytes: Option<(u64, u64)>,
    /// All requests are answered, and someone may be typing the next one into a pipeline.
    pub is_idle: bool,
}

impl Extent {
    /// The finished part and the total, if both are known and something remains.
    fn share(&self) -> Option<(u64, u64)> {
        let share = self.answered.zip(self.requests).or(self.bytes);
        share.filter(|(done, total)| done < total)
    }

    /// A text such as `25%  9.0s left  3 of 12 requests  `.
    fn text(&self, elapsed: Duration) -> String {
        let share = self.share().map(|(done, total)| {
            // The estimate is unavailable until some progress has been made, because it divides by `done`.
            let left = Duration::try_from_secs_f64(elapsed.as_secs_f64() * (total - done) as f64 / done as f64);
            let left = left.map(|left| format!("{} left  ", human::span(left)));
            format!("{}%  {}", done.saturating_mul(100) / total, left.unwrap_or_default())
        });
        share.unwrap_or_default() + &self.count()
    }

    fn count(&self) -> String {
        match (self.answered, self.requests) {
            (Some(done), Some(total)) => format!("{done} of {total} requests  "),
            (Some(done), None) => format!("{} done  ", human::count(done, "request")),
            (None, _) => String::new(),
        }
    }
}

/// Where the bar appears.
enum BarLocation {
    Nowhere,
    Screen(ProgressBar),
    /// Each update is a new line that begins with this label.
    Lines(String),
    /// A single line that begins with this label, printed only after a long wait.
    Note(String),
}

/// A progress bar. It disappears when it is dropped.
pub struct Bar {
    location: BarLocation,
    progress: Progress,
    extent: Extent,
    /// When the wait for a slot ended.
    began_at: Moment,
    is_in_foreground: fn() -> bool,
    /// Whether stdout goes to the same terminal as the bar.
    shares_stdout: bool,
    sent: u64,
    received: u64,
    /// Why nothing is transferred yet.
    wait_reason: Option<String>,
    /// A fault that prolongs the wait, such as an unreachable host.
    obstacle: Option<String>,
    /// Progress that the handler has reported. Its total is 0 if unknown.
    work: Option<message::Progress>,
    next_draw_at: Moment,
    wait_appears_at: Moment,
    /// Whether the last output ended without a newline, in which case drawing the bar would overwrite it.
    is_line_open: bool,
}

impl Bar {
    /// Creates the bar of a transfer that starts now. The bar begins with `label`.
    pub fn new(progress: Progress, label: &str, now: Moment) -> Self {
        Self::beside_input(progress, label, now, false)
    }

    /// Like [`new`](Self::new), for a command whose input may come from the keyboard.
    pub fn beside_input(progress: Progress, label: &str, now: Moment, is_typed: bool) -> Self {
        let is_free = || progress == Progress::Always || !(is_typed || feeds_pipeline());
        let on_screen = Screen::stderr().is_terminal() && !is_dumb(std::env::var("TERM").ok().as_deref());
        let location = match progress {
            Progress::Auto | Progress::Always if on_screen && is_free() => {
                BarLocation::Screen(new_bar(label, ProgressDrawTarget::stderr()))
            }
            Progress::Always => BarLocation::Lines(label.to_owned()),
            Progress::Auto => BarLocation::Note(label.to_owned()),
            Progress::Never => BarLocation::Nowhere,
        };
        Self::at(
            location,
            progress,
            now,
            Screen::stdout().is_terminal(),
            is_in_foreground,
        )
    }

    fn at(
        location: BarLocation,
        progress: Progress,
        now: Moment,
        shares_stdout: bool,
        is_in_foreground: fn() -> bool,
    ) -> Self {
        let on_screen = matches!(location, BarLocation::Screen(_));
        let appears_after = match location {
            BarLocation::Screen(_) if progress == Progress::Always => Duration::ZERO,
            BarLocation::Note(_) => WAIT_NOTED_AFTER,
            _ => APPEARS_AFTER,
        };
        Self {
            location,
            progress,
            extent: Extent::default(),
            began_at: now,
            is_in_foreground,
            shares_stdout: shares_stdout && on_screen,
            sent: 0,
            received: 0,
            wait_reason: None,
            obstacle: None,
            work: None,
            next_draw_at: now + appears_after,
            wait_appears_at: now + WAIT_APPEARS_AFTER,
            is_line_open: false,
        }
    }

    /// Adds to the number of sent bytes.
    pub fn sent(&mut self, bytes: u64) {
        self.sent += bytes;
    }

    /// Adds to the number of received bytes.
    pub fn received(&mut self, bytes: u64) {
        self.received += bytes;
    }

    /// Sets how much of the input is finished.
    pub const fn extent(&mut self, extent: Extent) {
        self.extent = extent;
    }

    /// Sets the progress that the handler has reported for the current request.
    pub fn work(&mut self, progress: Option<&message::Progress>) {
        if self.is_shown() {
            self.work = progress.map(|progress| message::Progress {
                note: one_line(&progress.note).into_owned(),
                ..*progress
            });
        }
    }

    /// Sets the reason why nothing is transferred yet. `None`: the wait is over.
    pub fn wait_for(&mut self, reason: impl FnOnce() -> Option<String>) {
        if self.is_shown() {
            self.wait_reason = reason();
        }
    }

    /// Sets a fault to mention along with the reason for the wait.
    pub fn set_obstacle(&mut self, obstacle: Option<String>) {
        self.obstacle = obstacle;
    }

    /// Whether there is no bar, but only a single line after a long wait.
    pub const fn is_note(&self) -> bool {
        matches!(self.location, BarLocation::Note(_))
    }

    /// When to call [`tick`](Self::tick) next; `None` if the bar never appears.
    pub fn next_deadline(&self) -> Option<Moment> {
        self.is_shown().then_some(self.next_draw_at)
    }

    /// Draws the bar if it is time.
    pub fn tick(&mut self, now: Moment) {
        if self.wait_reason.is_some() {
            self.began_at = now;
        }
        let is_early = self.wait_reason.is_some() && now < self.wait_appears_at;
        if now < self.next_draw_at || is_early || self.is_line_open {
            return;
        }
        let (template, text) = self.text(now);
        match &self.location {
            BarLocation::Screen(bar) => {
                self.next_draw_at = now + DRAW_EVERY;
                // Queued lines would be written into the bar.
                if (self.is_in_foreground)() && !log::is_behind() {
                    let (done, total) = match &self.work {
                        Some(work) if work.total > 0 => (work.done, work.total),
                        // If no total is known, show the number of bytes sent or received, whichever is larger.
                        _ => self.extent.share().unwrap_or((self.sent.max(self.received), 0)),
                    };
                    bar.set_style(style(template));
                    bar.update(|state| {
                        state.set_pos(done);
                        state.set_len(total);
                    });
                    bar.set_message(text);
                }
            }
            BarLocation::Lines(label) => {
                self.next_draw_at = now + LINE_EVERY;
                // If this fails, the transfer continues.
                let _ = writeln!(Output::Stderr, "{label}  {text}");
            }
            BarLocation::Note(label) => {
                if let Some(reason) = &self.wait_reason {
                    let waiting = format!("{label}: still {reason} after {}", human::span(WAIT_NOTED_AFTER));
                    note(&self.with_obstacle(&waiting));
                }
                self.location = BarLocation::Nowhere;
            }
            BarLocation::Nowhere => {}
        }
    }

    /// The template for the bar, and its text.
    fn text(&self, now: Moment) -> (&'static str, String) {
        match (&self.wait_reason, &self.work) {
            (Some(reason), _) => (WAITING, self.with_obstacle(reason)),
            _ if self.extent.is_idle && self.progress == Progress::Auto => (HIDDEN, String::new()),
            (None, Some(message::Progress { done, total, note })) if *total > 0 => {
                // The time left cannot be estimated until something is done.
                let template = if *done == 0 { STARTING } else { WORKING };
                (template, format!("{}{done} of {total}  {note}", self.extent.count()))
            }
            (None, work) => {
                let (sent, received) = (bytes(self.sent), bytes(self.received));
                let work = work.as_ref().map(|work| format!("  {} done  {}", work.done, work.note));
                let work = work.unwrap_or_default();
                let extent = self.extent.text(now.since(self.began_at));
                match (self.extent.share(), self.extent.answered, &self.location) {
                    // The sizes would not fit into 80 columns.
                    (Some(_), Some(_), BarLocation::Screen(_)) => (COUNTING, format!("{}{work}", extent.trim_end())),
                    (Some(_), None, BarLocation::Screen(_)) => {
                        let upload = format!("{extent}sent {sent}  {}/s", bytes(self.rate(now)));
                        let download = format!("  received {received}");
                        // A number that is cut off would be misleading.
                        let needed = TRANSFERRING_COLUMNS + upload.len() + download.len();
                        let fits = Screen::stderr().columns().is_none_or(|columns| needed <= columns);
                        let download = if fits { download.as_str() } else { "" };
                        (TRANSFERRING, format!("{upload}{download}{work}"))
                    }
                    _ => (SENDING, format!("{extent}sent {sent}  received {received}{work}")),
                }
            }
        }
    }

    fn with_obstacle(&self, waiting: &str) -> String {
        match (&self.obstacle, &self.location) {
            (None, _) => waiting.to_owned(),
            // The bar is cut off at the edge of the screen.
            (Some(obstacle), BarLocation::Screen(_)) => format!("{obstacle}; {waiting}"),
            (Some(obstacle), _) => format!("{waiting}; {obstacle}"),
        }
    }

    /// The bytes sent per second since the wait for a slot ended.
    fn rate(&self, now: Moment) -> u64 {
        let millis = now.since(self.began_at).as_millis() as u64;
        self.sent.saturating_mul(1000).checked_div(millis).unwrap_or(0)
    }

    /// Hides the bar and runs `write`, which writes `bytes` to this stream. The bar appears again at the next tick
    /// after a newline.
    pub fn with_hidden<T>(&mut self, output: Output, bytes: &[u8], write: impl FnOnce() -> T) -> T {
        if let Some(last) = bytes.last()
            && (output == Output::Stderr || self.shares_stdout)
        {
            if let BarLocation::Screen(bar) = &self.location {
                hide(bar);
            }
            self.is_line_open = *last != b'\n';
        }
        write()
    }

    /// Removes the bar.
    pub fn finish(&mut self) {
        self.location = BarLocation::Nowhere;
    }

    fn is_shown(&self) -> bool {
        !matches!(self.location, BarLocation::Nowhere)
    }
}

fn new_bar(label: &str, target: ProgressDrawTarget) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(None, target)
        .with_style(style(HIDDEN))
        .with_prefix(one_line(label).into_owned())
        .with_finish(ProgressFinish::AndClear);
    *sync::lock(&CURRENT_BAR) = Some(bar.downgrade());
    bar
}

/// Hides the bar, if there is one, until its next tick.
pub(super) fn hide_current_bar() {
    let current = sync::lock(&CURRENT_BAR);
    if let Some(bar) = current.as_ref().and_then(WeakProgressBar::upgrade) {
        hide(&bar);
    }
}

fn hide(bar: &ProgressBar) {
    bar.set_style(style(HIDDEN));
    bar.force_draw();
}

fn style(template: &str) -> ProgressStyle {
    // The templates are constants, and the tests use each of them.
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    style.progress_chars("=> ")
}

/// Whether another program reads stdout. Some shells build their pipelines from sockets.
pub fn feeds_pipeline() -> bool {
    fstat(io::stdout())
        .is_ok_and(|stat| matches!(FileType::from_raw_mode(stat.st_mode), FileType::Fifo | FileType::Socket))
}

/// Whether this process is in the foreground. A background process must not draw, because another process is using the
/// terminal.
fn is_in_foreground() -> bool {
    rustix::termios::tcgetpgrp(io::stderr()).is_ok_and(|group| group == rustix::process::getpgrp())
}

/// A human-readable size: `512 B`, `1.50 MiB`.
pub fn bytes(count: u64) -> String {
    indicatif::BinaryBytes(count).to_string()
}

#[cfg(test)]
mod tests;
