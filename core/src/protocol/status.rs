//! How a request ended. DATA carries this at the end of each request and reply.

use std::fmt;

use super::limits::{FAILURE_TEXT_BYTES_MAX, NOTE_BYTES_MAX};
use crate::text::without_secrets;

/// The result of a request. A request's own end marker always carries [`Status::Ok`]; the end of its reply carries the
/// handler's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Status {
    /// The handler succeeded.
    #[default]
    Ok,
    /// The handler exited with this code, or reported it.
    Exit(u8),
    /// The handler is a server and reported this code, which is too high for an exit code.
    Failed(u32),
    /// This signal killed the handler.
    Signal(u8),
    /// The deadline passed, and the slot ended the handler.
    Deadline,
    /// The handler did not start. A note gives the reason.
    NotStarted,
    /// The slot refused the request, because it exceeds a limit or does not fit the handler. A note gives the reason.
    Refused,
    /// The client cancelled the request, another client took over the Hit, or the worker exited.
    Cancelled,
}

const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

const EXIT_MAX: u32 = 0xff;
const FAILED: u32 = 0x8000_0000;
const SIGNAL_BASE: u32 = 0x100;
const DEADLINE: u32 = 0x1_0000;
const NOT_STARTED: u32 = 0x1_0001;
const REFUSED: u32 = 0x1_0002;
const CANCELLED: u32 = 0x1_0003;

impl Status {
    /// The number in messages.
    pub const fn to_wire(self) -> u32 {
        match self {
            Self::Ok => 0,
            Self::Exit(code) => code as u32,
            Self::Failed(code) => FAILED | code,
            Self::Signal(number) => SIGNAL_BASE + number as u32,
            Self::Deadline => DEADLINE,
            Self::NotStarted => NOT_STARTED,
            Self::Refused => REFUSED,
            Self::Cancelled => CANCELLED,
        }
    }

    /// The status with this number. A number that only newer releases know counts as a failure.
    pub const fn from_wire(number: u32) -> Self {
        match number {
            0 => Self::Ok,
            1..=EXIT_MAX => Self::Exit(number as u8),
            SIGNAL_BASE..=0x1ff => Self::Signal((number - SIGNAL_BASE) as u8),
            DEADLINE => Self::Deadline,
            NOT_STARTED => Self::NotStarted,
            REFUSED => Self::Refused,
            CANCELLED => Self::Cancelled,
            FAILED.. => Self::Failed(number & !FAILED),
            _ => Self::Failed(number),
        }
    }

    /// The status of a request that a server failed with this code. Codes are clamped to 2^31 - 1.
    pub const fn of_code(code: u32) -> Self {
        match code {
            0 => Self::Exit(1),
            1..=EXIT_MAX => Self::Exit(code as u8),
            FAILED.. => Self::Failed(FAILED - 1),
            _ => Self::Failed(code),
        }
    }

    /// The status and note for a server's `F` frame. A status has only 31 bits for the code, so a larger code is
    /// prefixed to the note.
    pub fn of_failure(code: u32, text: &str) -> (Self, String) {
        let text = &text[..text.floor_char_boundary(FAILURE_TEXT_BYTES_MAX)];
        let text = if text.is_empty() {
            "the request has failed"
        } else {
            text
        };
        let note = if code >= FAILED - 1 {
            format!("code {code}: {text}")
        } else {
            text.to_owned()
        };
        (Self::of_code(code), note)
    }

    /// The code and the text of an `F` frame. This reverses [`of_failure`](Self::of_failure).
    pub fn to_failure(self, note: &str) -> (u32, &str) {
        if self != Self::Failed(FAILED - 1) {
            return (self.code(), note);
        }
        let high = note.strip_prefix("code ");
        let high = high.and_then(|rest| rest.split_once(": "));
        high.and_then(|(code, text)| Some((code.parse().ok()?, text)))
            .unwrap_or((self.code(), note))
    }

    /// The code that plain sockets report for a failed request: the exit code that a shell would show, or the server's
    /// own code.
    pub const fn code(self) -> u32 {
        match self {
            Self::Ok => 0,
            Self::Exit(code) => code as u32,
            Self::Failed(code) => code,
            Self::Signal(number) => 128 + number as u32,
            Self::Deadline => 124,
            Self::Cancelled => 125,
            Self::Refused => 126,
            Self::NotStarted => 127,
        }
    }

    /// The exit code, if it is one with which shells and the dynamic loader report that a program cannot run.
    pub const fn cannot_run_code(self) -> Option<u8> {
        match self {
            Self::Exit(code @ (NOT_EXECUTABLE | NOT_FOUND)) => Some(code),
            _ => None,
        }
    }

    /// The status of a process whose exit nobody wanted. Even a clean exit is then no success, so it reads "exit 0".
    #[must_use]
    pub const fn as_exit(self) -> Self {
        match self {
            Self::Ok => Self::Exit(0),
            other => other,
        }
    }

    /// Whether the handler succeeded.
    pub const fn is_ok(self) -> bool {
        matches!(self, Self::Ok)
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ok => f.write_str("ok"),
            Self::Exit(code) => write!(f, "exit {code}"),
            Self::Failed(code) => write!(f, "failed with code {code}"),
            Self::Signal(number) => write!(f, "signal {number}"),
            Self::Deadline => f.write_str("deadline"),
            Self::NotStarted => f.write_str("not started"),
            Self::Refused => f.write_str("refused"),
            Self::Cancelled => f.write_str("cancelled"),
        }
    }
}

/// Prepares a human-readable explanation for a message by removing secret keys and truncating it.
pub fn note(text: &str) -> String {
    // Each reply and each CLOSED has a note, and most of them are empty.
    if text.is_empty() {
        return String::new();
    }
    let mut note = without_secrets(text);
    note.truncate(note.floor_char_boundary(NOTE_BYTES_MAX));
    note
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_known_number_reads_back() {
        let all = (0..0x2_0000).map(|number| (number, Status::from_wire(number)));
        let mut count = 0;
        for (number, status) in all.filter(|(_, status)| !matches!(status, Status::Failed(_))) {
            assert_eq!(status.to_wire(), number);
            count += 1;
        }
        assert_eq!(count, 256 + 256 + 4);
    }
}
