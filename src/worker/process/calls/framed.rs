//! Assembles a request's [`Call`] from the `M` and `R` frames of a server that lacks the shared memory. Pure.
//!
//! The request `all` names each of its calls in turn, and then its close. The server sends each name at once, so its
//! arrival times the calls.

use zhit_core::protocol::Moment;

use super::block::Block;
use super::{Call, CallKind};

/// The calls of one request, as its frames report them.
#[derive(Debug, Default)]
pub(crate) struct FramedCalls {
    latest: Call,
    /// The call before `latest`, if the request is `all`.
    previous: Option<Call>,
    block: Block,
}

impl FramedCalls {
    /// Handles an `M` frame. An empty name begins an auxiliary call, whose name for the logs may follow.
    pub(crate) fn on_named(&mut self, now: Moment, method: String) {
        self.block.switch_to(now, &method);
        let latest = &mut self.latest;
        if latest.kind == CallKind::Auxiliary && latest.method.is_empty() && latest.raised.is_empty() {
            latest.method = method;
            return;
        }
        let previous = Some(std::mem::take(latest)).filter(|call| call.kind != CallKind::Unreported);
        latest.returned = previous.as_ref().map(|call| {
            let has_returned = call.kind == CallKind::Method && call.raised.is_empty();
            call.returned.unwrap_or(0) + u64::from(has_returned)
        });
        latest.kind = if method.is_empty() {
            CallKind::Auxiliary
        } else {
            CallKind::Method
        };
        latest.method = method;
        self.previous = previous;
    }

    /// Handles an `R` frame.
    pub(crate) fn on_raised(&mut self, error: String) {
        self.latest.raised = error;
    }

    /// The call that stands for the request. Once `all` is answered, that is the call with its first error, or else its
    /// last call before the close.
    pub(crate) fn call(&self, is_answered: bool) -> Call {
        let has_closed = self.latest.kind == CallKind::Auxiliary && self.latest.raised.is_empty();
        let previous = self.previous.as_ref();
        let call = previous.filter(|call| is_answered && (has_closed || !call.raised.is_empty()));
        Call {
            returned: self.latest.returned,
            block: self.latest.returned.map(|_| self.block.clone()),
            ..call.unwrap_or(&self.latest).clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a frame: `-` is an empty `M`, and `!NAME` is an `R`.
    fn report(frames: &str, is_answered: bool) -> (String, Option<u64>, CallKind) {
        let mut calls = FramedCalls::default();
        for word in frames.split(' ') {
            match word.strip_prefix('!') {
                Some(error) => calls.on_raised(error.to_owned()),
                None => calls.on_named(Moment::ZERO, word.replace('-', "")),
            }
        }
        let call = calls.call(is_answered);
        (format!("{}!{}", call.method, call.raised), call.returned, call.kind)
    }

    #[test]
    fn a_request_counts_as_its_first_error_or_else_its_last_method() {
        use CallKind::{Auxiliary, Method};
        for (frames, names, returned, kind) in [
            ("put", "put!", None, Method),
            ("- __init__ !OSError", "__init__!OSError", None, Auxiliary),
            ("- __init__ cart put - __exit__", "put!", Some(2), Method),
            ("cart put !KeyError - close !OSError", "put!KeyError", Some(1), Method),
            ("cart put - !OSError", "!OSError", Some(2), Auxiliary),
            ("cart - !AttributeError -", "!AttributeError", Some(1), Auxiliary),
            ("- __init__ - close", "__init__!", Some(0), Auxiliary),
        ] {
            assert_eq!(report(frames, true), (names.to_owned(), returned, kind), "{frames}");
        }
    }

    #[test]
    fn a_crash_while_closing_is_not_blamed_on_the_last_method() {
        assert_eq!(report("put - __exit__", false).0, "__exit__!");
    }
}
