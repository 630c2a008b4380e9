//! How messages, reports and recordings differ when this process serves a Python `zhit.Pool` (`zhit serve --kept`).

use std::sync::OnceLock;

/// Set if this process has a keeper. Contains the command that replays a recording, if the pool keeps recordings.
static REPLAY: OnceLock<Option<String>> = OnceLock::new();

/// Call this before the worker starts.
pub fn announce(replay_with: Option<String>) {
    let _ = REPLAY.set(replay_with);
}

pub(super) fn is_python_pool() -> bool {
    REPLAY.get().is_some()
}

/// Chooses the wording for part of a message. Users of `zhit.Pool` pass arguments instead of flags, and some flags have
/// no equivalent.
pub(super) fn wording(for_shell: &'static str, for_pool: &'static str) -> &'static str {
    if is_python_pool() { for_pool } else { for_shell }
}

/// The replay command, which takes the path of a recording.
pub(super) fn replay_command() -> Option<&'static str> {
    REPLAY.get()?.as_deref()
}

/// Overwrites the key that authorises pickle, or as much of it as this first part of a request contains. Both forms of
/// request come from `python/zhit/_caller/callers.py`.
pub(super) fn hide_key(request: &mut [u8]) {
    let of_caller = request.strip_prefix(br#"{"do":"open","key":""#);
    let of_job = || after_string(request.strip_prefix(br#"{"method":""#)?)?.strip_prefix(br#","last":true,"key":""#);
    if let Some(rest) = of_caller.or_else(of_job) {
        let start = request.len() - rest.len();
        for byte in request[start..].iter_mut().take_while(|byte| **byte != b'"') {
            *byte = b'0';
        }
    }
}

/// Returns the bytes after a JSON string's closing quote.
const fn after_string(mut text: &[u8]) -> Option<&[u8]> {
    loop {
        match text {
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', _, rest @ ..] | [_, rest @ ..] => text = rest,
            [] => return None,
        }
    }
}
