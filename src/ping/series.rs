//! The pings of one command: to this host and the others, or to one host, worker or slot.

use std::time::Duration;

use zhit_core::Exit;
use zhit_core::protocol::message::{Pong, PongWorker, ServerState};
use zhit_core::text::human::{count, span};

use super::inquiry::{Answer, Inquiry};
use super::prober::{Obstacle, Prober};
use super::report::Report;
use super::{PingOptions, hosts, slots};
use crate::leadership::incident::Incident;
use crate::os::clock;
use crate::runtime::{RuntimeDir, expects_broker};
use crate::term::exit::{Ended, Failure};
use crate::term::{Output, Screen, error, note, print, shell};

/// Pause between two checks of `--wait-ready`. It is short enough to notice a new slot soon, and long enough not to
/// load the broker.
const READY_CHECK_PAUSE: Duration = Duration::from_millis(50);

/// How long each check of `--wait-ready` waits for its answer. If the broker dies in the meantime, the next check asks
/// the next broker.
const READY_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// The state of a series of pings.
#[expect(clippy::struct_excessive_bools, reason = "independent results")]
struct Series<'a> {
    options: &'a PingOptions,
    prober: Prober<'a>,
    screen: Screen,
    report: Report,
    /// Whether this machine is a guest's, and has no broker. Then only the hosts of the cluster are asked.
    is_without_broker: bool,
    /// Whether the broker of the target's host has answered a ping.
    is_answered: bool,
    /// Whether there was an answer to a ping of the other hosts.
    has_answer_from_others: bool,
    /// Whether a worker, a slot or another host was missing, silent or hung.
    is_incomplete: bool,
    /// Why the target's host could not be reached last time.
    unreachable_reason: Option<String>,
    /// The other host whose broker is used, according to the last remark on stderr.
    announced_host: Option<String>,
}

/// Sends the pings, prints the answers, and returns the exit code.
pub(super) fn run(options: &PingOptions, prober: Prober<'_>) -> Result<Exit, Failure> {
    let screen = Screen::stdout();
    let host = prober.remote_target().unwrap_or(&options.place.host);
    let is_without_broker = options.is_guest && options.target.is_none() && !expects_broker(prober.home())?;
    let mut series = Series {
        is_without_broker: is_without_broker && !options.others.is_empty(),
        report: Report::new(options.format, screen, host, &options.worker_command),
        options,
        prober,
        screen,
        is_answered: false,
        has_answer_from_others: false,
        is_incomplete: false,
        unreachable_reason: None,
        announced_host: None,
    };
    if let Some(patience) = options.wait_ready {
        series.wait_until_ready(patience)?;
    }
    series.run()
}

impl Series<'_> {
    fn run(&mut self) -> Result<Exit, Failure> {
        let started_at = clock::now();
        let mut signal = None;
        for seq in 1..=self.options.count {
            let ping_sent_at = clock::now();
            let answer = if self.is_without_broker {
                None
            } else {
                self.prober.ping(self.options.wait, !self.is_answered)?
            };
            self.announce_other_host();
            signal = self.prober.signal();
            if signal.is_some() && !matches!(answer, Some(Answer::Pong(..))) {
                break;
            }
            if answer.is_none() && self.options.others.is_empty() {
                return self.fail();
            }
            if self.is_without_broker {
                self.ask_others(seq, false)?;
            } else {
                let answer = answer.unwrap_or_else(|| Answer::Silent(clock::now().since(ping_sent_at)));
                self.report_answer(seq, &answer)?;
            }
            if seq < self.options.count {
                signal = self.prober.pause_until(ping_sent_at + self.options.interval)?;
            }
            if signal.is_some() {
                break;
            }
        }
        print(&mut Output::Stdout, self.report.summary(clock::now().since(started_at)))?;
        Ok(match signal {
            Some(number) => Exit::of_signal(number),
            None if !self.has_answer() => self.fail()?,
            None if self.is_incomplete || self.report.is_incomplete() => Exit::Incomplete,
            None => Exit::Success,
        })
    }

    /// Whether a broker has answered that had to.
    const fn has_answer(&self) -> bool {
        self.is_answered || (self.is_without_broker && self.has_answer_from_others)
    }

    /// Returns an error that says why no ping was answered, and what to do about it.
    fn fail(&mut self) -> Result<Exit, Failure> {
        let reason = self.unreachable_reason.as_deref();
        self.prober.fail(self.options, reason, self.has_answer_from_others)
    }

    /// Prints the answer to a ping. Then asks the target's slots or the other hosts, and prints their answers, too.
    fn report_answer(&mut self, seq: u32, answer: &Answer) -> Result<(), Failure> {
        print(&mut Output::Stdout, self.report.answer(seq, answer))?;
        let is_answered = matches!(answer, Answer::Pong(..));
        self.is_answered |= is_answered;
        if let Answer::Pong(pong, _) = answer {
            self.ask_slots(pong)?;
        } else if let Answer::Unreachable(reason) = answer {
            self.unreachable_reason = Some(reason.clone());
        }
        self.ask_others(seq, is_answered)?;
        if seq == 1
            && self.prober.remote_target().is_none()
            && let Some(dir) = RuntimeDir::open_readable(self.prober.home())?
            && let Some(incident) = Incident::last(&dir)?
        {
            print(&mut Output::Stdout, self.report.incident(&incident))?;
        }
        Ok(())
    }

    /// Asks the target's slots what they do, if the target is a worker or a slot, and prints their answers.
    fn ask_slots(&mut self, pong: &Pong) -> Result<(), Failure> {
        let Some(target) = &self.options.target else {
            return Ok(());
        };
        let reason = match slots::inquiry(target, pong) {
            Ok(None) => return Ok(()),
            Err(reason) => reason,
            Ok(Some(mut slots)) => {
                let obstacle = self.prober.ask(&mut slots, self.options.wait, false)?;
                let Some(Obstacle::Refusal(refusal)) = obstacle else {
                    self.is_incomplete |= slots.is_incomplete();
                    let mut workers = pong
                        .workers
                        .iter()
                        .filter(|worker| target.worker == Some(worker.worker));
                    let has_server = workers.all(|worker| worker.server == ServerState::Working);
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

    /// Without a target, pings the other hosts and prints their table. `uses_own_broker`: whether this host's broker
    /// has just answered, so that it can forward the pings.
    fn ask_others(&mut self, seq: u32, uses_own_broker: bool) -> Result<(), Failure> {
        if self.options.target.is_some() || self.options.others.is_empty() {
            return Ok(());
        }
        let names: Vec<String> = self.options.others.keys().cloned().collect();
        let answers = self
            .prober
            .ask_hosts(&Inquiry::of_hosts(&names, &[]), self.options.wait, uses_own_broker)?;
        self.is_incomplete |= answers.is_incomplete();
        self.has_answer_from_others |= answers.has_answer();
        if answers.has_answer() {
            self.announce_other_host();
        }
        print(
            &mut Output::Stdout,
            hosts::report(&answers, seq, self.options.format, self.screen),
        )
    }

    /// Prints a remark if the prober uses the broker of another host, once for each host.
    fn announce_other_host(&mut self) {
        if !self.is_without_broker
            && let Some(host) = self.prober.brokers.other_host()
            && self.announced_host.as_deref() != Some(host)
        {
            note(&format_args!(
                "this host's broker does not answer; using the broker of {host} instead"
            ));
            self.announced_host = Some(host.to_owned());
        }
    }

    /// Waits until the broker has a slot that can serve a Hit, now or after its current one.
    fn wait_until_ready(&mut self, patience: Duration) -> Result<(), Failure> {
        let (ends_at, mut is_answered, mut unstarted) = (clock::now() + patience, false, 0);
        while clock::now() < ends_at {
            let wait = ends_at.since(clock::now()).min(READY_CHECK_TIMEOUT);
            if let Some(Answer::Pong(mut pong, _)) = self.prober.ping(wait, false)? {
                let pool = self.options.pool.as_ref();
                pong.workers
                    .retain(|worker| pool.is_none_or(|pool| worker.pool == *pool));
                unstarted = pong.workers.iter().map(|worker| worker.processes.unstarted).sum();
                // A worker is ready when all its processes are.
                pong.workers.retain(|worker| worker.processes.unstarted == 0);
                if has_slot(&pong, self.options.pool.as_deref()) {
                    return Ok(());
                }
                is_answered = true;
            }
            if let Some(number) = self.prober.pause_until(ends_at.min(clock::now() + READY_CHECK_PAUSE))? {
                return Err(Ended::with(Exit::of_signal(number), ""));
            }
        }
        let patience = span(patience);
        if !is_answered {
            return Err(self
                .prober
                .no_broker(&format!("no answer within {patience}"), self.has_answer_from_others));
        }
        let pool = self.options.pool.as_deref();
        let (of_pool, option) = pool.map_or_else(Default::default, |pool| {
            (format!(" of pool {pool}"), format!(" --pool {pool}"))
        });
        let zhit = shell::zhit();
        let advice = match unstarted {
            0 => format!("start a worker on this host: {zhit} worker{option}"),
            _ => format!("{} did not start; see {zhit} ping", count(unstarted.into(), "server")),
        };
        let why = format!(
            "no slot{of_pool} was ready within {patience}, according to the broker at {}; {advice}",
            self.prober.home().broker_socket().display()
        );
        Err(Ended::with(Exit::NoSlot, why))
    }
}

/// Whether a slot of this pool can serve a Hit, now or after its current one. `None`: any pool.
pub(super) fn has_slot(pong: &Pong, pool: Option<&str>) -> bool {
    let is_in_pool = |worker: &PongWorker| pool.is_none_or(|pool| worker.pool == pool);
    let is_ready = |worker: &PongWorker| {
        let is_missing = worker.draining || worker.silent || worker.expected || worker.processes.is_exiting;
        worker.slots > 0 && !is_missing && worker.server == ServerState::Working
    };
    pong.workers.iter().any(|worker| is_in_pool(worker) && is_ready(worker))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new broker lists workers that it knows only from their state files.
    #[test]
    fn a_worker_is_not_ready_before_its_slots_have_registered() {
        let mut worker = PongWorker {
            slots: 1,
            ..PongWorker::default()
        };
        for expected in [false, true] {
            worker.expected = expected;
            let workers = vec![worker.clone()];
            let pong = Pong {
                workers,
                ..Pong::default()
            };
            assert_eq!(has_slot(&pong, None), !expected);
        }
    }
}
