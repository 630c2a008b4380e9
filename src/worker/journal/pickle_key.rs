//! Keeps the secret of a Python pool out of its recordings.

/// Overwrites the key that authorises pickle, or as much of it as this first part of a request contains. Both forms of
/// request come from `python/zhit/_caller/callers.py`.
pub(super) fn hide(request: &mut [u8]) {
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
