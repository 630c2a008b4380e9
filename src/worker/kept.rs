//! How messages, reports and records differ if this process serves a Python `zhit.Pool` (`zhit serve --kept`).

use std::sync::OnceLock;

/// Set if this process has a keeper. It has the command that replays a record, if the pool keeps records.
static REPLAY: OnceLock<Option<String>> = OnceLock::new();

/// Call this before the worker starts.
pub fn announce(replay_with: Option<String>) {
    let _ = REPLAY.set(replay_with);
}

pub(super) fn is_kept() -> bool {
    REPLAY.get().is_some()
}

/// Chooses a part of a message. The user of a `zhit.Pool` has arguments instead of flags, and none for some flags.
pub(super) fn wording(for_shell: &'static str, for_pool: &'static str) -> &'static str {
    if is_kept() { for_pool } else { for_shell }
}

/// The command that takes the path of a record.
pub(super) fn replay_command() -> Option<&'static str> {
    REPLAY.get()?.as_deref()
}

/// Overwrites the key that allows pickle, as far as this start of a request has it. `python/zhit/_page/callers.py` writes both forms.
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

/// The bytes after the quote that ends a string of JSON.
const fn after_string(mut text: &[u8]) -> Option<&[u8]> {
    loop {
        match text {
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', _, rest @ ..] | [_, rest @ ..] => text = rest,
            [] => return None,
        }
    }
}
