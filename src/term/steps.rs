//! Shares stderr between the steps that `-v` shows and a short-lived command's other output.
//!
//! Steps can fill a pipe that nobody reads, which must not block the command. So once they are on, everything for
//! stderr goes through the queue of the [`log`], which also keeps the lines in order.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

use super::log::{self, AT_ONCE_BYTES_MAX};
use super::progress;
use super::style::Screen;
use crate::sync;

static ARE_SHOWN: AtomicBool = AtomicBool::new(false);

/// Set if stdout and stderr are both terminals, and so probably share their lines.
static SHARES_SCREEN: AtomicBool = AtomicBool::new(false);

static LAST_LINE: Mutex<LastLine> = Mutex::new(LastLine {
    text: Vec::new(),
    precedes_steps: false,
});

/// The last line on stderr that was not a step.
struct LastLine {
    text: Vec<u8>,
    precedes_steps: bool,
}

/// Turns the steps on.
pub fn start() {
    SHARES_SCREEN.store(
        Screen::stdout().is_terminal() && Screen::stderr().is_terminal(),
        Ordering::Relaxed,
    );
    ARE_SHOWN.store(true, Ordering::Relaxed);
}

/// Whether this is a short-lived command that runs with `-v`.
pub fn are_shown() -> bool {
    ARE_SHOWN.load(Ordering::Relaxed)
}

/// Prints the line of a step above the progress bar.
pub fn print(line: &str) {
    let mut last = last_line();
    last.precedes_steps = true;
    if !log::is_behind() {
        progress::hide_current_bar();
    }
    log::add_line(line.as_bytes());
}

/// Queues other text for stderr.
pub(super) fn pass_on(text: &[u8]) {
    let mut last = last_line();
    last.precedes_steps = false;
    for part in text.split_inclusive(|byte| *byte == b'\n') {
        if last.text.ends_with(b"\n") || last.text.len() > AT_ONCE_BYTES_MAX {
            last.text.clear();
        }
        last.text.extend_from_slice(part);
    }
    log::pass_on(text);
}

/// Records output on stdout, so that the next step begins on a new line.
pub(super) fn on_stdout(text: &[u8]) {
    if SHARES_SCREEN.load(Ordering::Relaxed) && !text.is_empty() {
        log::set_within_line(!text.ends_with(b"\n"));
    }
}

/// Repeats a failed command's last message if steps have followed it, because that is where people look for the error.
pub fn repeat_error() {
    let last = last_line();
    if last.precedes_steps && !last.text.is_empty() {
        log::add_line(&last.text);
    }
}

/// Whether stderr's reader is behind, and may still have to read something more important than steps.
pub fn has_unwritten_messages() -> bool {
    !last_line().text.is_empty() && log::is_behind()
}

fn last_line() -> MutexGuard<'static, LastLine> {
    sync::lock(&LAST_LINE)
}
