//! Explains why no broker has answered.

use zhit_core::Exit;

use super::PingOptions;
use super::health::{no_broker, silent_broker};
use super::prober::Prober;
use crate::net::dial;
use crate::runtime::broker_of;
use crate::term::exit::{Ended, Failure};

impl Prober<'_> {
    /// Returns an error that explains why the required broker did not answer, and what to do about it. `reason` is why the target's host is
    /// unreachable, if known.
    pub(super) fn fail(
        &mut self,
        options: &PingOptions,
        reason: Option<&str>,
        has_answer_from_others: bool,
    ) -> Result<Exit, Failure> {
        let refusals = self.brokers.refusals();
        if !has_answer_from_others && !refusals.is_empty() {
            let all: Vec<&str> = refusals.iter().map(String::as_str).collect();
            return Err(Ended::with(Exit::Refused, all.join("; ")));
        }
        let remote_target = self.remote_target();
        let host = remote_target.unwrap_or(&options.place.host);
        let remote = remote_target.and_then(|host| options.others.get(host));
        let why = if let Some(reason) = reason {
            format!("cannot reach {host}: {reason}")
        } else if let Some(remote) = remote {
            let why = dial::explain(host, &remote.address);
            format!("{why}; start a worker there, open the port, or correct the address in the layout")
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
        Err(Ended::with(Exit::Incomplete, why))
    }

    /// The error if no broker of this host was reached, for this reason.
    pub(super) fn no_broker(&self, reason: &str, has_answer_from_others: bool) -> Failure {
        let exit = if has_answer_from_others {
            Exit::Incomplete
        } else {
            Exit::NoBroker
        };
        Ended::with(exit, no_broker(self.home(), reason))
    }
}
