//! The pings of one command: to this host and the others, or to one host, worker or slot.
//!
//! | module | task |
//! |---|---|
//! | `report` | formats the pings to one host |
//! | `pool` | reduces the answers to one pool |
//! | `other_pools` | formats the pools of the other hosts |
//! | `broadcasts` | lists the running and waiting broadcasts |
//! | `rollout` | finds the processes and hosts that do not use the current layout |
//! | `hits`, `hops`, `votes` | `--hits`, `--hops` and `--vote` |

mod broadcasts;
pub(super) mod hits;
pub(super) mod hops;
mod other_pools;
mod pool;
mod report;
mod rollout;
pub(super) mod votes;

use std::collections::{BTreeMap, BTreeSet};

use zhit_core::Exit;
use zhit_core::protocol::message::{Pong, ServerState};
use zhit_core::text::{one_line, without_secrets};

use self::report::Report;
use self::rollout::Rollout;
use super::PingOptions;
use super::query::inquirer::{Inquirer, Obstacle};
use super::query::inquiry::{Answer, Inquiry};
use super::query::{hosts, pools, ready, slots, troubles};
use crate::leadership::incident::Incident;
use crate::os::clock;
use crate::runtime::RuntimeDir;
use crate::term::exit::{ExitError, Failure};
use crate::term::{Format, Output, Screen, error, note, print, shell};

/// The state of a series of pings.
#[expect(clippy::struct_excessive_bools, reason = "independent results")]
struct Series<'a> {
    options: &'a PingOptions,
    inquirer: Inquirer<'a>,
    screen: Screen,
    report: Report,
    rollout: Rollout,
    /// The latest notes of each host's listeners.
    listener_notes: BTreeMap<String, Vec<String>>,
    /// The hosts that have running or waiting broadcasts.
    broadcasting: BTreeSet<String>,
    /// Set if this machine is outside the cluster and has no broker. Only the cluster's hosts are asked then.
    is_without_broker: bool,
    /// Set if the target's broker answered a ping, or is excused because its host was drained.
    is_answered: bool,
    /// Whether any other host answered a ping.
    has_answer_from_others: bool,
    /// Whether a worker, a slot or another host was missing, silent or hung.
    is_incomplete: bool,
    /// Whether the last round found a worker of the pool that `--pool` names.
    has_found_pool: bool,
    /// The pools that had a worker in the last round, including those that are not shown.
    served_pools: BTreeSet<String>,
    /// The last answers of the other hosts.
    others: Inquiry,
    /// Why the target's host could not be reached last time.
    unreachable_reason: Option<String>,
    /// The last remote host whose broker was announced on stderr as the one in use.
    announced_host: Option<String>,
}

/// Sends the pings, prints the answers, and returns the exit code.
pub(super) fn run(options: &PingOptions, inquirer: Inquirer<'_>) -> Result<Exit, Failure> {
    let screen = Screen::stdout();
    let host = inquirer.remote_target().unwrap_or(&options.place.host);
    let advice = if options.pool.is_some() {
        // Another host may serve the pool, so the advice waits until all have answered.
        None
    } else if inquirer.remote_target().is_some() && (options.place.is_given || options.is_outside) {
        // The suggested command would not work on another host, because it includes this machine's name or key.
        Some("start a worker there".to_owned())
    } else {
        Some(format!("start a worker: {}", options.worker_command))
    };
    let mut series = Series {
        is_without_broker: false,
        report: Report::new(options.format, screen, host, advice.as_deref()),
        rollout: Rollout::default(),
        listener_notes: BTreeMap::new(),
        broadcasting: BTreeSet::new(),
        options,
        inquirer,
        screen,
        is_answered: false,
        has_answer_from_others: false,
        is_incomplete: false,
        has_found_pool: false,
        served_pools: BTreeSet::new(),
        others: Inquiry::new([]),
        unreachable_reason: None,
        announced_host: None,
    };
    let result = series.run();
    if options.format == Format::Text && options.target.is_none() {
        let layout = options.place.describe_layout();
        let pools = if options.lists_remote_pools {
            other_pools::table(series.others.pongs(), &series.served_pools, screen)
        } else {
            String::new()
        };
        print(&mut Output::Stdout, format!("{}\n{pools}", without_secrets(&layout)))?;
    }
    result
}

impl Series<'_> {
    fn run(&mut self) -> Result<Exit, Failure> {
        if let Some(patience) = self.options.wait_ready {
            ready::wait(self.options, patience, &mut self.inquirer)?;
        }
        self.is_without_broker = self.inquirer.needs_no_broker(self.options)?;
        let started_at = clock::now();
        let mut signal = None;
        let mut unfinished = Vec::new();
        for seq in 1..=self.options.count {
            let ping_sent_at = clock::now();
            let answer = if self.is_without_broker {
                None
            } else {
                self.inquirer.ping(self.options.wait, !self.is_answered)?
            };
            self.announce_other_host();
            signal = self.inquirer.signal();
            if signal.is_some() && !matches!(answer, Some(Answer::Pong(..))) {
                break;
            }
            if answer.is_none() && self.options.others.is_empty() {
                return self.fail();
            }
            self.has_found_pool = false;
            self.served_pools.clear();
            if self.is_without_broker {
                self.ask_others(seq, false)?;
            } else {
                let mut answer = answer.unwrap_or_else(|| Answer::Silent(clock::now().since(ping_sent_at)));
                self.narrow(&mut answer);
                self.report_answer(seq, &answer)?;
            }
            let hosts = std::mem::take(&mut self.broadcasting);
            if seq == 1 && !hosts.is_empty() {
                unfinished = broadcasts::ask(self.options, &mut self.inquirer, hosts)?;
                if self.options.format == Format::Text {
                    for one in &unfinished {
                        print(&mut Output::Stdout, one.line())?;
                    }
                }
            }
            if seq < self.options.count {
                signal = self.inquirer.pause_until(ping_sent_at + self.options.interval)?;
            }
            if signal.is_some() {
                break;
            }
        }
        self.inquirer.note_unasked_hosts(self.options);
        let elapsed = clock::now().since(started_at);
        let notes = self.rollout.notes(shell::zhit());
        print(&mut Output::Stdout, self.report.summary(elapsed, &notes, &unfinished))?;
        let versions = self.rollout.mixed_versions();
        if self.options.format == Format::Text {
            let of_listeners = self.listener_notes.values().flatten();
            for text in notes.iter().chain(&versions).chain(of_listeners) {
                note(&format_args!("ping: {}", one_line(text)));
            }
        }
        Ok(match signal {
            Some(number) => Exit::of_signal(number),
            None if !self.has_answer() => self.fail()?,
            None => self.conclude()?,
        })
    }

    /// Returns the exit code of a series that was answered, or an error about a pool without workers.
    fn conclude(&self) -> Result<Exit, Failure> {
        match self.options.pool.as_deref() {
            Some(pool) if !self.has_found_pool => {
                let why = pool::explain_missing(pool, self.options, &self.served_pools, &self.others);
                Err(ExitError::with(Exit::Incomplete, why))
            }
            _ if self.is_incomplete || self.report.is_incomplete() => Ok(Exit::Incomplete),
            _ => Ok(Exit::Success),
        }
    }

    /// Notes the pools in an answer, and then removes those that are not shown.
    fn narrow(&mut self, answer: &mut Answer) {
        let Answer::Pong(pong, _) = answer else { return };
        pools::add_served(pong, &mut self.served_pools);
        if let Some(name) = self.options.pool.as_deref() {
            pool::keep_only(name, pong);
            self.has_found_pool |= pong.workers_total > 0;
        }
    }

    fn record(&mut self, pong: &Pong) {
        self.rollout.add(pong);
        let mut notes = troubles::listener_notes(pong, None);
        notes.extend(troubles::refusal_notes(pong));
        self.listener_notes.insert(pong.host.clone(), notes);
        self.broadcasting.extend(pong.has_broadcasts.then(|| pong.host.clone()));
    }

    /// Whether at least one of the required brokers has answered.
    const fn has_answer(&self) -> bool {
        self.is_answered || (self.is_without_broker && self.has_answer_from_others)
    }

    /// Returns an error that says why no ping was answered, and what to do about it.
    fn fail(&mut self) -> Result<Exit, Failure> {
        let reason = self.unreachable_reason.as_deref();
        self.inquirer.fail(self.options, reason, self.has_answer_from_others)
    }

    /// Prints the answer to a ping. Then asks the target's slots or the other hosts, and prints their answers, too.
    fn report_answer(&mut self, seq: u32, answer: &Answer) -> Result<(), Failure> {
        print(&mut Output::Stdout, self.report.answer(seq, answer))?;
        let is_answered = matches!(answer, Answer::Pong(..));
        self.is_answered |= is_answered || matches!(answer, Answer::Off);
        if let Answer::Pong(pong, _) = answer {
            self.record(pong);
            self.ask_slots(pong)?;
        } else if let Answer::Unreachable(reason) = answer {
            self.unreachable_reason = Some(reason.clone());
        }
        self.ask_others(seq, is_answered)?;
        if seq == 1
            && self.inquirer.remote_target().is_none()
            && let Some(dir) = RuntimeDir::open_readable(self.inquirer.home())?
            && let Some(incident) = Incident::last(&dir)?
        {
            print(&mut Output::Stdout, self.report.incident(clock::now(), &incident))?;
        }
        Ok(())
    }

    /// If the target is a worker or a slot, asks its slots what they are doing and prints their answers.
    fn ask_slots(&mut self, pong: &Pong) -> Result<(), Failure> {
        let Some(target) = &self.options.target else {
            return Ok(());
        };
        let reason = match slots::inquiry(target, pong) {
            Ok(None) => return Ok(()),
            Err(reason) => reason,
            Ok(Some(mut slots)) => {
                let obstacle = self.inquirer.ask(&mut slots, self.options.wait, false)?;
                let Some(Obstacle::Refusal(refusal)) = obstacle else {
                    self.is_incomplete |= slots.is_incomplete();
                    let mut workers = pong
                        .workers
                        .iter()
                        .filter(|worker| target.worker == Some(worker.worker));
                    let has_server =
                        workers.all(|worker| matches!(worker.server, ServerState::Working | ServerState::NoProgram));
                    let text = slots::report(&slots, self.options.format, self.screen, has_server);
                    return print(&mut Output::Stdout, text);
                };
                refusal
            }
        };
        error(&format_args!("ping: {reason}"));
        self.is_incomplete = true;
        Ok(())
    }

    /// If there is no target, pings the other hosts and prints their table. `uses_own_broker` is set if this host's
    /// broker has just answered and can therefore forward the pings.
    fn ask_others(&mut self, seq: u32, uses_own_broker: bool) -> Result<(), Failure> {
        if self.options.target.is_some() || self.options.others.is_empty() {
            return Ok(());
        }
        let names: Vec<String> = self.options.others.keys().cloned().collect();
        let mut answers =
            self.inquirer
                .ask_hosts(&Inquiry::of_hosts(&names, &[]), self.options.wait, uses_own_broker)?;
        for answer in answers.answers_mut() {
            self.narrow(answer);
        }
        self.is_incomplete |= answers.is_incomplete();
        answers.pongs().for_each(|pong| self.record(pong));
        self.has_answer_from_others |= answers.has_answer();
        if answers.has_answer() {
            self.announce_other_host();
        }
        let text = hosts::report(&answers, seq, self.options.format, self.screen);
        self.others = answers;
        print(&mut Output::Stdout, text)
    }

    /// Prints a remark if the inquirer uses the broker of another host, once for each host.
    fn announce_other_host(&mut self) {
        let asks_from_outside = self.inquirer.remote_target().is_some() && self.inquirer.is_outside_without_broker();
        if !self.is_without_broker
            && !asks_from_outside
            && let Some(host) = self.inquirer.brokers.other_host()
            && self.announced_host.as_deref() != Some(host)
        {
            note(&format_args!(
                "this host's broker does not answer; using the broker of {host} instead"
            ));
            self.announced_host = Some(host.to_owned());
        }
    }
}
