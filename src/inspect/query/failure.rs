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

impl Inquirer<'_> {
    /// Returns an error that explains why the required broker did not answer, and what to do about it. `reason` is why
    /// the target's host is unreachable, if known.
    pub(crate) fn fail(
        &mut self,
        options: &PingOptions,
        reason: Option<&str>,
        has_answer_from_others: bool,
    ) -> Result<Exit, Failure> {
        let refusals = self.brokers.refusals();
        if !has_answer_from_others && !refusals.is_empty() {
            let all: Vec<&str> = refusals.iter().map(String::as_str).collect();
            return Err(ExitError::with(Exit::Refused, all.join("; ")));
        }
        let remote_target = self.remote_target();
        let host = remote_target.unwrap_or(&options.place.host);
        let remote = remote_target.and_then(|host| options.others.get(host));
        let why = if let Some(reason) = reason {
            let address = remote.map(|remote| format!(" (address {})", remote.address));
            format!("cannot reach {host}: {reason}{}", address.unwrap_or_default())
        } else if let Some(remote) = remote {
            dial::explain(host, &remote.address)
        } else if broker_of(self.home())?.is_none() {
            return Err(self.no_broker("no broker is running there", has_answer_from_others));
        } else if remote_target.is_some() {
            format!(
                "cannot reach {host}: no broker has answered, and the layout has no address for {host}; add it under \
                 hosts"
            )
        } else {
            silent_broker(self.home())?
        };
        Err(ExitError::with(Exit::Incomplete, why))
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
