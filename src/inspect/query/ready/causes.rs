//! Explains a wait that has failed, with the cause that a plain ping would give. It reuses the wait's own answers, so
//! that the command still ends on time.

use std::collections::{BTreeMap, BTreeSet};

use zhit_core::protocol::message::Pong;
use zhit_core::text::human::count;
use zhit_core::text::one_line;

use super::{CheckResult, is_ready, workers_of};
use crate::inspect::PingOptions;
use crate::inspect::query::failure::{NOT_RUNNING, no_broker};
use crate::inspect::query::hosts::OFF;
use crate::inspect::query::inquirer::Inquirer;
use crate::inspect::query::inquiry::{Answer, Inquiry};
use crate::inspect::query::{pools, troubles};
use crate::net::broker_client::HOSTS_EXPLAINED_MAX;
use crate::term::exit::Failure;
use crate::term::{Paint, shell};

/// The last meaningful answer of each host.
#[derive(Default)]
pub(super) struct LatestAnswers(BTreeMap<String, Answer>);

impl LatestAnswers {
    /// Records a check. Silence proves nothing unless the check `had_time`, and never replaces a known reason.
    pub(super) fn record(&mut self, answers: &Inquiry, had_time: bool) {
        for ((host, _), answer) in answers.answers() {
            let is_silent = matches!(answer, Answer::Silent(_) | Answer::Unconnected(..));
            let is_news = match self.0.get(host) {
                Some(Answer::Unreachable(_) | Answer::Off) => !is_silent,
                Some(_) => !is_silent || had_time,
                None => true,
            };
            if is_news {
                self.0.insert(host.clone(), answer.clone());
            }
        }
    }

    /// The error if no broker that counts has ever answered.
    pub(super) fn explain_silence(
        &self,
        options: &PingOptions,
        key_problems: &[String],
        patience: &str,
        inquirer: &mut Inquirer<'_>,
    ) -> Result<String, Failure> {
        let silence = format!("no answer within {patience}");
        if inquirer.needs_no_broker(options)? {
            if !key_problems.is_empty() {
                return Ok(key_problems.join("; "));
            }
            let mut causes = inquirer.brokers.explain_unreachable_hosts();
            if causes.is_empty() {
                causes.push(format!("to see why, run {} ping", shell::zhit()));
            }
            let causes = causes.join("; ");
            return Ok(format!(
                "no broker of the cluster has answered within {patience}; {causes}"
            ));
        }
        let host = inquirer.remote_target().unwrap_or(&options.place.host);
        let has_reason = matches!(self.0.get(host), Some(Answer::Unreachable(_) | Answer::Off));
        if !has_reason && !key_problems.is_empty() {
            return Ok(key_problems.join("; "));
        }
        Ok(match self.absence_of_target(options, inquirer)? {
            Some(cause) => format!("{silence}: {cause}"),
            None => no_broker(inquirer.home(), &format!("{silence}, and {NOT_RUNNING}")),
        })
    }

    /// The error if a broker has answered, but too few workers became ready.
    pub(super) fn explain_shortage(
        &self,
        options: &PingOptions,
        found: CheckResult,
        patience: &str,
        inquirer: &Inquirer<'_>,
    ) -> Result<String, Failure> {
        let of_pool = of_pool(options);
        let what = match options.workers {
            Some(wanted) => format!(
                "only {} of {}{of_pool} became ready",
                found.ready,
                count(wanted.into(), "worker")
            ),
            None => format!("no slot{of_pool} was ready"),
        };
        if found.is_of_cluster
            && let Some(why) = options.place.no_key()
        {
            return Ok(format!("{what} within {patience}, on this host alone, because {why}"));
        }
        if !found.is_of_cluster && self.pongs().next().is_none() {
            let cause = self.absence_of_target(options, inquirer)?;
            let cause = cause.unwrap_or_else(|| no_broker(inquirer.home(), NOT_RUNNING));
            return Ok(format!("{what} within {patience}; {cause}"));
        }
        let place = match inquirer.remote_target() {
            Some(host) => format!("on {host}"),
            None if found.is_of_cluster => "on the hosts that answer".to_owned(),
            None => format!(
                "according to the broker at {}",
                inquirer.home().broker_socket().display()
            ),
        };
        let mut causes = self.worker_troubles(options.pool.as_deref());
        if found.is_of_cluster {
            causes.extend(self.absent_hosts());
        }
        let advice = self.advice(options, found, inquirer.remote_target(), !causes.is_empty());
        let in_trouble = self.pongs().filter(|pong| !pong.trouble.is_empty());
        causes.extend(in_trouble.map(|pong| format!("{}: {}", pong.host, pong.trouble)));
        if let hidden @ 1.. = causes.len().saturating_sub(HOSTS_EXPLAINED_MAX) {
            causes.truncate(HOSTS_EXPLAINED_MAX);
            causes.push(format!("see {} ping for {hidden} more", shell::zhit()));
        }
        let parts: Vec<String> = advice.into_iter().chain(causes).collect();
        Ok(format!(
            "{what} within {patience}, {place}; {}",
            one_line(&parts.join("; "))
        ))
    }

    /// What the counts of workers suggest. It is `None` if that would only be a guess beside the known causes.
    fn advice(
        &self,
        options: &PingOptions,
        found: CheckResult,
        target: Option<&str>,
        has_cause: bool,
    ) -> Option<String> {
        let zhit = shell::zhit();
        let details = match target {
            _ if has_cause => String::new(),
            Some(host) => format!("; see {zhit} ping {host}"),
            None => format!("; see {zhit} ping"),
        };
        let mut served = BTreeSet::new();
        self.pongs().for_each(|pong| pools::add_served(pong, &mut served));
        let pool = options.pool.as_deref();
        let meant = pool.and_then(|pool| pools::correction(pool, &served, &options.layout_pools));
        let of_pool = of_pool(options);
        // This command's flags, such as --host and --key, are only valid for a worker on this machine.
        Some(match (found.unstarted, meant, target, pool) {
            _ if found.lacks_program => format!("a worker cannot start its program{details}"),
            (unstarted @ 1.., ..) => format!("{} did not start{details}", count(unstarted.into(), "server")),
            (_, Some(meant), _, Some(pool)) if !found.is_of_cluster && !options.others.is_empty() => {
                format!("did you mean {meant}? If not, look on all hosts: {zhit} ping --pool {pool}")
            }
            (_, Some(meant), ..) => format!("did you mean {meant}?"),
            _ if has_cause => return None,
            (_, _, Some(host), _) => format!("start a worker{of_pool} on {host}"),
            _ if found.is_of_cluster && options.is_outside => {
                format!("start a worker{of_pool} on a host of the cluster")
            }
            (.., Some(pool)) if options.workers.is_none() && options.target.is_none() && !options.others.is_empty() => {
                format!(
                    "add --workers 1 to accept any host, or start a worker on this host: {zhit} worker --pool {pool}"
                )
            }
            (.., Some(pool)) => format!("start a worker on this host: {zhit} worker --pool {pool}"),
            (.., None) => format!("start a worker on this host: {}", options.worker_command),
        })
    }

    /// Why the target's broker does not answer, or `None` if this host has no broker to ask.
    fn absence_of_target(&self, options: &PingOptions, inquirer: &Inquirer<'_>) -> Result<Option<String>, Failure> {
        let host = inquirer.remote_target().unwrap_or(&options.place.host);
        match self.0.get(host) {
            Some(Answer::Off) => Ok(Some(format!("{host} is {OFF}"))),
            Some(Answer::Unreachable(reason)) => inquirer.explain_silence(options, Some(reason)),
            _ => inquirer.explain_silence(options, None),
        }
    }

    fn absent_hosts(&self) -> impl Iterator<Item = String> {
        let answers = self.0.iter();
        answers.filter_map(|(host, answer)| Some(format!("cannot reach {host}: {}", answer.silence_reason()?)))
    }

    /// The problems of the workers that the wait was for, and that are not ready.
    fn worker_troubles(&self, pool: Option<&str>) -> Vec<String> {
        let workers = self.pongs().flat_map(|pong| {
            let unready = workers_of(pong, pool).filter(|worker| !is_ready(worker));
            unready.map(|worker| (pong.host.as_str(), worker))
        });
        let lines = troubles::worker_lines(workers).into_iter();
        let lines = lines.filter(|line| line.paint() == Paint::Bad);
        lines.map(|line| line.text().to_owned()).collect()
    }

    fn pongs(&self) -> impl Iterator<Item = &Pong> {
        self.0.values().filter_map(|answer| match answer {
            Answer::Pong(pong, _) => Some(&**pong),
            _ => None,
        })
    }
}

fn of_pool(options: &PingOptions) -> String {
    let pool = options.pool.as_ref();
    pool.map_or_default(|pool| format!(" of pool {pool}"))
}
