//! A simulated worker: its control thread, and the handler that runs broadcasts.

use std::time::Duration;

use support::rng::Rng;
use zhit_core::broadcast::answers;
use zhit_core::broadcast::answers::{Broadcasts, RunningBroadcast};
use zhit_core::protocol::ids::{SlotId, WorkerInstance};
use zhit_core::protocol::message::{Answer, Ask, Channel, PullOutput, Register, WorkState};
use zhit_core::protocol::{Message, Moment, Status, Term};
use zhit_core::state::WorkerState;

use super::memory::{Finished, RETENTION};
use super::network::{Arrived, Network};
use super::pipe::{LIMITS, Pipe};
use super::world::{INTERVAL, NAMES, PATIENCE};

/// How long a worker may still be reported as hung after it has resumed.
const REPORT_DELAY_MAX: Duration = Duration::from_millis(1000);

/// Two stops count as one if the worker ran for less than this in between. It reports its state only once per interval,
/// and that report may be lost.
const UNNOTICED_MAX: Duration = Duration::from_millis(3 * INTERVAL.as_millis() as u64);

/// Added to a worker's number to get the number of its slot's connection.
const SLOT: u64 = 100;

/// Tracks the periods during which a process is stopped.
#[derive(Clone, Copy, Default)]
pub(crate) struct Stop {
    since: Moment,
    pub(crate) until: Moment,
    /// The end of the last stop that lasted roughly as long as the patience, or longer.
    long_until: Moment,
}

#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Worker {
    pub(crate) host: usize,
    pub(crate) member: WorkerInstance,
    machine: Broadcasts,
    /// The term of the broker that has confirmed the worker's REGISTER.
    pub(crate) known: Option<Term>,
    heartbeat_at: Moment,
    pub(crate) turned_at: Moment,
    /// When the whole worker is stopped.
    pub(crate) paused: Stop,
    /// When only its handler is stopped, for example by SIGSTOP.
    pub(crate) stopped: Stop,
    pub(crate) alive: bool,
    pub(crate) left: bool,
    pub(crate) draining: bool,
    /// The running and waiting requests. The first one runs until the given moment.
    jobs: Vec<(Ask, Moment)>,
    longest_job_ms: u64,
    pub(crate) runs: u32,
    pub(crate) finished: Option<Finished>,
    /// The stdout and stderr of its command.
    pub(crate) written: [Vec<u8>; 2],
    pub(crate) stdout: Pipe,
    pub(crate) is_cancelled: bool,
    is_terminated: bool,
    pub(crate) inbox: Vec<Message>,
}

impl Stop {
    /// Stops the process unless it is already stopped. Returns whether this began a new stop.
    pub(crate) fn extend(&mut self, now: Moment, until: Moment) -> bool {
        let is_new = self.until <= now;
        if is_new {
            if now.since(self.until) > UNNOTICED_MAX {
                self.since = now;
            }
            self.until = until;
            if until.since(self.since) + INTERVAL >= PATIENCE {
                self.long_until = until;
            }
        }
        is_new
    }

    /// Whether the process has been stopped for roughly the patience, either up to now or until recently.
    pub(crate) fn was_long(&self, now: Moment) -> bool {
        let lasts = now.since(self.since) + INTERVAL * 2 >= PATIENCE;
        now.since(self.long_until) < REPORT_DELAY_MAX && (lasts || self.long_until < self.until)
    }

    pub(crate) fn end(&mut self, now: Moment) {
        self.until = self.until.min(now);
    }
}

impl Worker {
    pub(crate) fn new(now: Moment, host: usize, member: WorkerInstance, longest_job_ms: u64) -> Self {
        Self {
            host,
            member,
            machine: Broadcasts::new(member, INTERVAL, false)
                .with_stream_limits(LIMITS)
                .with_retention(RETENTION),
            known: None,
            heartbeat_at: now,
            turned_at: now,
            paused: Stop::default(),
            stopped: Stop::default(),
            alive: true,
            left: false,
            draining: false,
            jobs: Vec::new(),
            longest_job_ms,
            runs: 0,
            finished: None,
            written: Default::default(),
            stdout: Pipe::default(),
            is_cancelled: false,
            is_terminated: false,
            inbox: Vec::new(),
        }
    }

    pub(crate) fn name(&self) -> String {
        format!("{}/{}", NAMES[self.host], self.member.worker)
    }

    pub(crate) fn is_running(&self) -> bool {
        self.alive && !self.jobs.is_empty()
    }

    /// Occasionally lets the command write some output, which may end in the middle of a line.
    fn write(&mut self, now: Moment, out: &mut Vec<answers::Action>) {
        let mut rng = Rng::of([self.member.incarnation.0, now.as_micros(), 0]);
        let Some((job, _)) = self.jobs.first() else { return };
        let is_silent = self.member.incarnation.0.is_multiple_of(7);
        if !is_silent && self.stdout.unread.is_empty() && rng.chance(3.0) {
            let channel = rng.pick(&[(2, Channel::Body), (1, Channel::Stderr)]);
            let text = format!("{}{}", rng.next(), rng.pick(&[(1, ""), (1, "\n"), (1, "\nx")]));
            if channel == Channel::Stderr {
                self.written[1].extend(text.bytes());
                self.machine.on_output(job.id, channel, text.as_bytes(), out);
            } else {
                self.stdout.unread = text.into_bytes();
            }
        }
        let bytes = self.stdout.read(now, self.machine.output_room(now), self.is_cancelled);
        if !bytes.is_empty() {
            self.written[0].extend(&bytes);
            self.machine.on_output(job.id, Channel::Body, &bytes, out);
        }
    }

    /// Returns the contents of the worker's state file.
    pub(crate) fn state(&self) -> WorkerState {
        WorkerState {
            member: self.member,
            pid: 1,
            start_ticks: 1,
            alive: self.alive,
            left: self.left,
            votes: true,
            session: 1,
            pool: NAMES[self.host].to_owned(),
            broadcasts: Vec::new(),
            groups: Vec::new(),
            incident: String::new(),
            slots: Vec::new(),
        }
    }

    fn send(&self, net: &mut Network, slot: u64, message: &Message) {
        let from = u64::from(self.member.worker.0) + slot;
        net.send_local(self.host, || Arrived::Local(self.host, from, message.clone()));
    }

    pub(crate) fn turn(&mut self, now: Moment, rng: &mut Rng, net: &mut Network) {
        if now < self.paused.until {
            return;
        }
        self.turned_at = now;
        let mut out = Vec::new();
        for message in std::mem::take(&mut self.inbox) {
            match message {
                Message::Registered(registered) => {
                    let is_new = self.known.replace(registered.term) != Some(registered.term);
                    is_new.then(|| self.send(net, SLOT, &self.register(1)));
                }
                Message::Disconnect(_) => self.known = None,
                message => {
                    match &message {
                        Message::Cancel(cancel) => self.is_cancelled |= cancel.members.contains(&self.member),
                        Message::Ask(Ask {
                            pull: Some(pull),
                            members,
                            ..
                        })
                        | Message::PullOutput(PullOutput { pull, members, .. })
                            if members.contains(&self.member) =>
                        {
                            self.stdout.on_pull(now, *pull);
                        }
                        _ => {}
                    }
                    if let Some(finished) = &mut self.finished {
                        finished.on_message(now, self.member, &message);
                    }
                    self.machine.on_message(now, message, &mut out);
                }
            }
        }
        self.write(now, &mut out);
        self.run_jobs(now, &mut out);
        for action in out {
            match action {
                answers::Action::Send(answer) => self.send(net, 0, &Message::Answer(answer)),
                answers::Action::Stop(_) => {
                    self.is_terminated = true;
                    for (_, until) in &mut self.jobs {
                        *until = (*until).min(now + INTERVAL);
                    }
                }
                answers::Action::Run(job) => {
                    assert!(
                        job.timeout_ms == 0 || Some(now.as_micros()) < job.start_before,
                        "B6: a command starts after its deadline"
                    );
                    assert!(!self.is_cancelled, "B7: a cancelled command starts");
                    assert!(!job.body.is_empty(), "a pull starts the command");
                    self.runs += 1;
                    let until = now + rng.millis(1..self.longest_job_ms);
                    self.jobs.push((job, until));
                }
            }
        }
        if now >= self.heartbeat_at {
            self.heartbeat_at = now + INTERVAL;
            self.send(net, 0, &self.register(0));
        }
        if self.draining && self.jobs.is_empty() {
            self.leave(net);
        }
    }

    /// Finishes the running request if it is due, and reports the state of any that remains.
    fn run_jobs(&mut self, now: Moment, out: &mut Vec<answers::Action>) {
        let stopped = now < self.stopped.until;
        let is_blocked = !self.stdout.unread.is_empty() && !self.is_terminated;
        if let Some((job, until)) = self.jobs.first()
            && *until <= now
            && !stopped
            && !is_blocked
        {
            let status = if self.is_terminated {
                Status::Cancelled
            } else if self.member.incarnation.0.is_multiple_of(5) {
                Status::Exit(3)
            } else {
                Status::Ok
            };
            let done = Answer {
                id: job.id,
                status: Some(status),
                body: self.written[0].clone().into(),
                ..Answer::default()
            };
            self.jobs.remove(0);
            self.finished = Some(Finished::new(now, status));
            self.machine.on_done(now, done, out);
        }
        if let Some(finished) = &mut self.finished {
            finished.turn(now, self.member, &mut self.machine);
        }
        let state = if stopped {
            WorkState::Stopped
        } else {
            WorkState::Running
        };
        let runs = self.jobs.first().map(|(job, _)| RunningBroadcast { id: job.id, state });
        self.machine.on_tick(now, runs, out);
    }

    fn register(&self, number: u32) -> Message {
        Message::Register(Register {
            slot: SlotId {
                worker: self.member.worker,
                number,
            },
            incarnation: self.member.incarnation,
            pid: 1,
            // Each host has a different pool, so other brokers know its slots only from NEWS.
            pool: NAMES[self.host].to_owned(),
            slots: 1,
            votes: true,
            draining: self.draining,
            start_ticks: 1,
            term: self.known.unwrap_or_default(),
            leaves: self.left,
            ..Register::default()
        })
    }

    fn leave(&mut self, net: &mut Network) {
        self.left = true;
        self.alive = false;
        self.send(net, 0, &self.register(0));
    }
}
