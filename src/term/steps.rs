//! Shares stderr between the steps that `-v` shows and a short-lived command's other output.
//!
//! Steps must never fill a pipe that nobody reads, or the command's next message would block. So they take only a part
//! of the pipe, wait in [`held`] while that part is full, and are dropped rather than hold anything up. Everything for
//! stderr then goes through the queue of the [`log`], which keeps the lines in order.

mod held;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use rustix::pipe::{fcntl_getpipe_size, fcntl_setpipe_size};
use zhit_core::protocol::Moment;

use self::held::{Held, Next};
use super::log::{self, AT_ONCE_BYTES_MAX};
use super::progress;
use super::stdio::Output;
use super::style::Screen;

/// Twice the default size of a pipe, so that the steps take no room from other text.
const PIPE_BYTES: usize = 128 * 1024;

/// Steps wait while the unread text exceeds the pipe's size divided by this number.
const PIPE_PARTS: usize = 4;

/// The pause between two checks for room. No event says that a pipe has drained to a given level.
const ROOM_CHECK_PAUSE: Duration = Duration::from_millis(5);

const GAP_NOTE: &str = "* steps are missing here, because stderr was not read in time\n";

/// How much unread text makes steps wait, or 0 if stderr is not a pipe.
static UNREAD_BYTES_MAX: AtomicU64 = AtomicU64::new(0);

static HELD: Mutex<Held> = Mutex::new(Held::new());
static HELD_SHRINKS: Condvar = Condvar::new();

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
    if let Ok(size) = fcntl_getpipe_size(Output::Stderr) {
        let size = fcntl_setpipe_size(Output::Stderr, size.max(PIPE_BYTES)).unwrap_or(size);
        UNREAD_BYTES_MAX.store((size / PIPE_PARTS) as u64, Ordering::Relaxed);
    }
    ARE_SHOWN.store(true, Ordering::Relaxed);
}

/// Whether this is a short-lived command that runs with `-v`.
pub fn are_shown() -> bool {
    ARE_SHOWN.load(Ordering::Relaxed)
}

/// Prints the line of a step above the progress bar. `clock` times the wait for a reader that is behind.
pub fn print(line: &str, clock: fn() -> Moment) {
    let mut last = last_line();
    last.precedes_steps = true;
    let mut held = held();
    if held.is_empty() && has_room() {
        progress::hide_current_bar();
        log::add_line(line.as_bytes());
    } else if !held.is_empty()
        || thread::Builder::new()
            .name("steps".to_owned())
            .spawn(move || write_held(clock))
            .is_ok()
    {
        held.add_step(line.as_bytes());
    }
}

/// Whether stderr can take a step, and still has room for other text. Sockets and terminals keep such room themselves.
fn has_room() -> bool {
    let unread_max = UNREAD_BYTES_MAX.load(Ordering::Relaxed);
    let is_drained = || rustix::io::ioctl_fionread(Output::Stderr).is_ok_and(|unread| unread < unread_max);
    !log::is_behind() && log::takes_at_once(Output::Stderr) && (unread_max == 0 || is_drained())
}

/// Passes the held text to the log, until none is left.
fn write_held(clock: fn() -> Moment) {
    let mut held = held();
    loop {
        match held.next(clock(), has_room) {
            Next::Step(line) => log::add_line(&line),
            Next::Message(text) => {
                log::pass_on(&text);
                HELD_SHRINKS.notify_all();
            }
            // The exit would wait for a note that does not fit.
            Next::Gap if log::takes_at_once(Output::Stderr) => log::add_line(GAP_NOTE.as_bytes()),
            Next::Gap => {}
            Next::Wait => {
                let waited = HELD_SHRINKS.wait_timeout(held, ROOM_CHECK_PAUSE);
                (held, _) = waited.unwrap_or_else(PoisonError::into_inner);
            }
            Next::Done => return HELD_SHRINKS.notify_all(),
        }
    }
}

/// Writes text that must not be dropped, after the steps before it.
fn add_message(text: &[u8], write: fn(&[u8])) {
    let mut held = held();
    if held.is_empty() {
        write(text);
    } else {
        held.add_message(text);
    }
}

/// Waits until stderr has taken all text so far, apart from steps.
pub fn wait_for_reader() {
    drop(HELD_SHRINKS.wait_while(held(), |held| held.has_messages()));
    log::flush(Duration::MAX);
}

/// Waits until the held steps are written, or dropped because nobody reads them. They are dropped at once when
/// `is_hurried` returns true.
pub fn end(is_hurried: impl Fn() -> bool) {
    let mut held = held();
    held.is_ending = true;
    while !held.is_empty() {
        if is_hurried() {
            held.drop_steps();
        }
        let waited = HELD_SHRINKS.wait_timeout(held, log::HURRIED_FLUSH_MAX);
        (held, _) = waited.unwrap_or_else(PoisonError::into_inner);
    }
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
    add_message(text, log::pass_on);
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
        add_message(&last.text, log::add_line);
    }
}

/// Whether stderr's reader is behind, and may still have to read something more important than steps.
pub fn has_unwritten_messages() -> bool {
    !last_line().text.is_empty() && log::is_behind()
}

fn held() -> MutexGuard<'static, Held> {
    HELD.lock().unwrap_or_else(PoisonError::into_inner)
}

fn last_line() -> MutexGuard<'static, LastLine> {
    LAST_LINE.lock().unwrap_or_else(PoisonError::into_inner)
}
