//! Decides whether a command that has failed must [refuse](crate::sockets::failed_start) the callers of its socket.

use std::ffi::OsString;

use zhit_core::protocol::{Moment, SocketFraming};
use zhit_core::text::human::count;

use super::Command;
use crate::os::clock;
use crate::sockets::failed_start::{Callers, refuse_queued};

/// The callers of a command that listens on a socket. Pass them to [`refuse`] if the command fails.
pub fn callers_of(command: &Command) -> Option<Callers> {
    let options = match command {
        Command::Serve(options) => &options.listen,
        Command::Listen(options) => options,
        _ => return None,
    };
    let is_plain = options.framing == SocketFraming::Zhit && !options.settings.has_tls();
    Some(if is_plain { Callers::Framed } else { Callers::Foreign })
}

/// Call this if the command line or its layout is invalid.
pub(super) fn on_usage_error(words: &[OsString]) {
    let mut own_words = words.iter().skip(1).take_while(|word| *word != "--");
    if own_words.any(|word| word == "serve" || word == "listen") {
        refuse(Callers::Unknown, clock::now());
    }
}

/// Refuses the callers that are waiting for this process, unless the next start may well serve them.
pub fn refuse(callers: Callers, started_at: Moment) {
    let refused = refuse_queued(callers, started_at);
    if refused > 0 {
        let refused = count(refused, "waiting caller");
        crate::term::note(&format_args!("refused {refused}, because the service cannot start"));
    }
}
