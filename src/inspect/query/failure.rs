//! Explains why no broker has answered.

use zhit_core::Exit;

use super::failed_starts;
use super::inquirer::Inquirer;
use crate::inspect::PingOptions;
use crate::net::dial;
use crate::runtime::state::BrokerState;
use crate::runtime::{RuntimeDir, RuntimePath, advice_without_broker, broker_of};
use crate::term::exit::{ExitError, Failure};
use crate::term::shell;

/// Why no broker answers at this host's socket.
pub(super) const NOT_RUNNING: &str = "no broker is running there";

impl Inquirer<'_> {
    /// Returns an error that explains why the required broker did not answer, and what to do about it. `reason` is why
    /// the target's host is unreachable, if known.
    pub(crate) fn fail(
        &mut self,
        options: &PingOptions,
        reason: Option<&str>,
        has_answer_from_others: bool,
    ) -> Result<Exit, Failure> {
        let refusals: Vec<String> = self.brokers.refusals().iter().cloned().collect();
        let is_refused = !has_answer_from_others && !refusals.is_empty();
        if is_refused {
            // The search for a broker may have met hosts that refuse this key, and have nothing to do with the target.
            let reason = reason.filter(|reason| !refusals.iter().any(|refusal| refusal == reason));
            let target = reason.map(|reason| self.not_reached(options, reason));
            let all: Vec<String> = target.into_iter().chain(refusals).collect();
            return Err(ExitError::with(Exit::Refused, all.join("; ")));
        }
        Err(match self.explain_silence(options, reason)? {
            Some(why) => ExitError::with(Exit::Incomplete, why),
            None => self.no_broker(NOT_RUNNING, has_answer_from_others),
        })
    }

    /// Explains why the target's broker does not answer, or returns `None` if this host has no broker to ask.
    pub(super) fn explain_silence(
        &self,
        options: &PingOptions,
        reason: Option<&str>,
    ) -> Result<Option<String>, Failure> {
        let remote = self.remote_target().map(|host| (host, options.others.get(host)));
        Ok(Some(match (reason, remote) {
            (Some(reason), _) => self.not_reached(options, reason),
            (None, Some((host, Some(remote)))) => dial::explain(host, &remote.address),
            _ if broker_of(self.home())?.is_none() => return Ok(None),
            (None, Some((host, None))) => format!(
                "cannot reach {host}: no broker has answered, and the layout has no address for {host}; add it under \
                 hosts"
            ),
            (None, None) => silent_broker(self.home())?,
        }))
    }

    fn not_reached(&self, options: &PingOptions, reason: &str) -> String {
        let host = self.remote_target().unwrap_or(&options.place.host);
        let remote = self.remote_target().and_then(|host| options.others.get(host));
        let address = remote.map(|remote| format!(" (address {})", remote.address));
        format!("cannot reach {host}: {reason}{}", address.unwrap_or_default())
    }

    /// The error if no broker of this host was reached, for this reason.
    pub(crate) fn no_broker(&self, reason: &str, has_answer_from_others: bool) -> Failure {
        let exit = if has_answer_from_others {
            Exit::Incomplete
        } else {
            Exit::NoBroker
        };
        ExitError::with(exit, no_broker(self.home(), reason))
    }
}

/// The error message for a host where no broker could be reached.
pub(crate) fn no_broker(home: &RuntimePath, reason: &str) -> String {
    let failed: Vec<String> = failed_starts::read(home).into_values().collect();
    let advice = if failed.is_empty() {
        advice_without_broker(home)
    } else {
        failed.join("; ")
    };
    let socket = home.broker_socket();
    format!("no broker reached at {}: {reason}; {advice}", socket.display())
}

/// The error message for a local broker that does not answer.
pub(crate) fn silent_broker(home: &RuntimePath) -> Result<String, Failure> {
    let dir = RuntimeDir::open_readable(home)?;
    let broker = match dir.map(|dir| BrokerState::read(&dir)).transpose()?.flatten() {
        Some(broker) => format!("pid {}, term {}", broker.pid, broker.term),
        None => "just started, or owned by another user".to_owned(),
    };
    Ok(format!(
        "cannot get an answer from this host's broker ({broker}, in {}): it is stopped, hung or overloaded; \
         continue it (kill -CONT), or replace it ({} broker --takeover --force)",
        home.path().display(),
        shell::zhit()
    ))
}
