//! Sends questions to brokers, and waits for the answers. It uses one connection: to this host's broker, or to the
//! broker of another host, which forwards the messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nix::unistd::{Uid, User};
use zhit_core::protocol::limits::{BROKER_ABSENCE_MAX, CONNECT_TIMEOUT};
use zhit_core::protocol::message::State;
use zhit_core::protocol::{Message, Moment};
use zhit_core::unreachable::UnreachableCause;

use super::failed_starts;
use super::inquiry::{Answer, Inquiry};
use super::steps::InquirySteps;
use crate::inspect::PingOptions;
use crate::net::broker_client::{BrokerClient, HANDSHAKE_CHECK_PAUSE};
use crate::net::{Context, Dealer, Interest, NetError, Poll, Sent};
use crate::os::signals::Stop;
use crate::os::{Waker, clock};
use crate::runtime::{RuntimePath, expects_broker};
use crate::term::note;

/// Unanswered questions are resent after this time, because a broker that dies loses questions and answers.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// Pause between two checks for the runtime directory. The first worker creates it.
const DIRECTORY_CHECK_PAUSE: Duration = Duration::from_millis(50);

/// The maximum number of slow lookups that a command waits for. Each needs a thread.
const LOOKUPS_AWAITED_MAX: usize = 32;

/// Why answers are missing, if the reason is known.
pub(crate) enum Obstacle {
    /// This host has no broker, and no worker that can start one.
    NoBroker,
    /// A host refuses access. The text says what to do about it.
    Refusal(String),
}

pub(crate) struct Inquirer<'a> {
    pub(crate) brokers: BrokerClient,
    stop: &'a Stop,
    waker: Waker,
    /// The nonce of the most recently sent questions.
    nonce: u64,
    /// The user's limit for each answer.
    wait_max: Duration,
    own_host: String,
    /// Whether this machine is outside the cluster.
    is_outside: bool,
    /// The host to ping.
    target_host: String,
    /// Whether the command shows all hosts, and therefore needs to learn about hosts that are missing from its layout.
    pub(crate) shows_all_hosts: bool,
    /// Whether to print a note if a broker of another cluster answers. Shell completions must print nothing but names.
    pub(crate) warns_of_cluster: bool,
    steps: InquirySteps,
}

impl<'a> Inquirer<'a> {
    pub(crate) fn new(
        options: &PingOptions,
        context: &Context,
        home: &RuntimePath,
        stop: &'a Stop,
    ) -> Result<Self, NetError> {
        let own_host = options.place.host.clone();
        let dealer = Dealer::new(context)?;
        let silence_max = options.timing.silence_max();
        let mut brokers = BrokerClient::new(dealer, home, &own_host, &options.others, silence_max)?;
        if !options.place.is_given {
            brokers.follow_host();
        }
        brokers.prefer(options.target.as_ref().map(|target| target.host.clone()));
        let waker = Waker::new()?;
        stop.register(&waker);
        let target_host = options.target.as_ref().map_or(&own_host, |target| &target.host);
        Ok(Self {
            brokers: brokers.with_refusal(options.place.no_key()),
            stop,
            waker,
            nonce: 0,
            wait_max: options.wait,
            target_host: target_host.clone(),
            own_host,
            is_outside: options.is_outside,
            shows_all_hosts: false,
            warns_of_cluster: true,
            steps: InquirySteps::default(),
        })
    }

    /// The runtime directory of this host. It may not exist.
    pub(crate) const fn home(&self) -> &RuntimePath {
        self.brokers.home()
    }

    /// The host to ping, if it is not this one.
    pub(crate) fn remote_target(&self) -> Option<&str> {
        (self.target_host != self.own_host).then_some(&self.target_host)
    }

    /// Whether this machine is outside the cluster and has no broker, which is not an error.
    pub(crate) fn is_outside_without_broker(&self) -> bool {
        self.is_outside && !expects_broker(self.home()).unwrap_or(true)
    }

    /// Pings the target's host once, and waits up to `wait` for the answer. Returns `None` if `needs_broker` is set and
    /// this host has neither a broker nor a worker that can start one.
    pub(crate) fn ping(&mut self, wait: Duration, needs_broker: bool) -> Result<Option<Answer>, NetError> {
        let mut hosts = Inquiry::of_hosts(std::slice::from_ref(&self.target_host), &[]);
        if self.remote_target().is_some() {
            let uses_own_broker = !self.is_outside_without_broker();
            return Ok(self.ask_hosts(&hosts, wait, uses_own_broker)?.into_answer());
        }
        self.brokers.connect_to_host(None)?;
        let obstacle = self.ask(&mut hosts, wait, needs_broker)?;
        let is_absent = matches!(obstacle, Some(Obstacle::NoBroker));
        Ok(if is_absent { None } else { hosts.into_answer() })
    }

    /// Queries the brokers of several hosts through the connected broker. If no answer arrives within `wait`, switches
    /// to the next host's broker, until all of them have been tried. This host's broker is tried only if
    /// `uses_own_broker` is set.
    pub(crate) fn ask_hosts(
        &mut self,
        hosts: &Inquiry,
        wait: Duration,
        uses_own_broker: bool,
    ) -> Result<Inquiry, NetError> {
        let began_at = clock::now();
        let mut answers = self.ask_each_broker(hosts, wait, uses_own_broker)?;
        if !answers.has_answer()
            && let Some(late) = self.ask_after_lookups(hosts, began_at, wait)?
        {
            answers = late;
        }
        answers.excuse(&self.brokers.drained_hosts());
        answers.add_causes(|host| self.brokers.unreachable_cause(host));
        answers.add_addresses(|host| Some(self.brokers.others().get(host)?.address.to_string()));
        Ok(answers)
    }

    fn ask_each_broker(&mut self, hosts: &Inquiry, wait: Duration, uses_own_broker: bool) -> Result<Inquiry, NetError> {
        self.brokers.begin_round();
        // Keep using a broker that has just answered, because another one may not have noticed yet that a host is back.
        if !uses_own_broker && self.brokers.other_host().is_none() {
            self.brokers.connect_to_next_host()?;
        }
        let mut tried = BTreeSet::from([self.brokers.other_host().map(str::to_owned)]);
        loop {
            let mut hosts = hosts.clone();
            self.ask(&mut hosts, wait, true)?;
            if hosts.has_answer() || self.signal().is_some() || !self.try_next_broker(&mut tried, uses_own_broker)? {
                return Ok(hosts);
            }
        }
    }

    /// Retries the hosts that were passed over because of a slow name server, each as soon as its lookup finishes,
    /// until `wait` after `began_at`. Returns `None` if there are no such hosts.
    fn ask_after_lookups(
        &mut self,
        hosts: &Inquiry,
        began_at: Moment,
        wait: Duration,
    ) -> Result<Option<Inquiry>, NetError> {
        let mut pending: Vec<String> = self.brokers.others().keys().cloned().collect();
        pending.retain(|host| self.brokers.unreachable_cause(host) == Some(UnreachableCause::LookupPending));
        pending.truncate(LOOKUPS_AWAITED_MAX);
        if pending.is_empty() {
            return Ok(None);
        }
        let ends_at = began_at + wait;
        while !pending.is_empty() && clock::now() < ends_at && self.signal().is_none() {
            let Some(index) = pending.iter().position(|host| !self.brokers.is_resolving(host)) else {
                self.pause_until(ends_at.min(clock::now() + HANDSHAKE_CHECK_PAUSE))?;
                continue;
            };
            self.brokers.connect_to_host(Some(&pending.remove(index)))?;
            let mut answers = hosts.clone();
            self.ask(&mut answers, wait, true)?;
            if answers.has_answer() {
                return Ok(Some(answers));
            }
        }
        let mut unanswered = hosts.clone();
        unanswered.give_up(clock::now().since(began_at));
        Ok(Some(unanswered))
    }

    /// Connects to the next broker. Returns `false` if the round is complete, because that broker is among those
    /// already `tried`.
    fn try_next_broker(
        &mut self,
        tried: &mut BTreeSet<Option<String>>,
        uses_own_broker: bool,
    ) -> Result<bool, NetError> {
        self.brokers.connect_to_next_host()?;
        let next = self.brokers.other_host().map(str::to_owned);
        Ok((next.is_some() || uses_own_broker) && tried.insert(next))
    }

    /// Repeats the questions until all answers have arrived, `wait` expires or a signal arrives. If `needs_broker` is
    /// set, returns early when this host has neither a broker nor a worker that can start one.
    ///
    /// The handshake with a distant host extends `wait`, up to the user's limit.
    ///
    /// Repeated questions get a new nonce, so that each round trip is measured from the right question.
    pub(crate) fn ask(
        &mut self,
        inquiry: &mut Inquiry,
        wait: Duration,
        needs_broker: bool,
    ) -> Result<Option<Obstacle>, NetError> {
        let began_at = clock::now();
        let mut ends_at = began_at + wait;
        let earlier_refusals = self.brokers.refusals().clone();
        let mut sent_at = BTreeMap::new();
        let mut ask_at = began_at;
        let obstacle = loop {
            if self.brokers.other_host().is_none() {
                self.brokers.connect_to_host(None)?;
            }
            while let Some((host, mut message)) = self.brokers.recv_from_any_host()? {
                let now = clock::now();
                match &mut message {
                    Ok(Message::State(state)) if host == self.own_host => name_user(state),
                    Ok(Message::Pong(pong)) if host == self.own_host => failed_starts::add_to(pong, self.home()),
                    // The cluster's brokers would advise adding this machine to their layout.
                    Err(why) if host == self.own_host && self.is_outside => {
                        "this machine is not a host of the cluster, and no local broker answered".clone_into(why);
                    }
                    _ => {}
                }
                inquiry.record(host, message, |nonce| Some(now.since(*sent_at.get(&nonce)?)));
            }
            while self.warns_of_cluster
                && let Some(warning) = self.brokers.take_cluster_warning()
            {
                note(&warning);
            }
            let questions = inquiry.questions(self.nonce + 1);
            let is_promising = sent_at.is_empty() && self.brokers.is_promising();
            // Read the clock before sending. Otherwise the round trip would look too short if this thread is
            // interrupted after sending.
            let now = clock::now();
            let refusal = self.brokers.refusals().difference(&earlier_refusals).next().cloned();
            if questions.is_empty() {
                break None;
            }
            if now >= ends_at || self.signal().is_some() {
                break refusal.map(Obstacle::Refusal);
            }
            if refusal.is_some() {
                // Other hosts may still answer, but they will be quick, so shorten the wait.
                ends_at = ends_at.min(now + ASK_AGAIN_AFTER);
            }
            if now >= ask_at && self.send(&questions)? {
                self.steps.log_questions(inquiry);
                self.nonce += 1;
                sent_at.insert(self.nonce, now);
                ask_at = now + ASK_AGAIN_AFTER;
            }
            let waited = now.since(began_at);
            let is_down = sent_at.is_empty() && self.brokers.is_down();
            let wake_at = match self.brokers.other_host() {
                _ if !sent_at.is_empty() => ends_at,
                Some(_) if is_down => break refusal.map(Obstacle::Refusal),
                None if self.brokers.lacks_directory() && !needs_broker => ends_at.min(now + DIRECTORY_CHECK_PAUSE),
                Some(_) if waited < CONNECT_TIMEOUT => ends_at.min(now + HANDSHAKE_CHECK_PAUSE),
                Some(_) if is_promising => {
                    ends_at = ends_at.max((now + wait).min(began_at + self.wait_max));
                    now + HANDSHAKE_CHECK_PAUSE
                }
                Some(_) => break refusal.map(Obstacle::Refusal),
                None if needs_broker && waited >= BROKER_ABSENCE_MAX && !expects_broker(self.home())? => {
                    break Some(Obstacle::NoBroker);
                }
                None if needs_broker => ends_at.min(now + BROKER_ABSENCE_MAX),
                None => ends_at,
            };
            if now >= ask_at {
                // Without a connection, nothing was sent. The socket becomes writable when the broker is connected.
                self.wait(wake_at, Interest::READ | Interest::WRITE)?;
            } else {
                self.wait(wake_at.min(ask_at), Interest::READ)?;
            }
        };
        inquiry.give_up(clock::now().since(began_at));
        self.steps.log_answers(inquiry);
        Ok(obstacle)
    }

    /// Sends the questions. Returns `false` if not all of them could be sent.
    fn send(&mut self, questions: &[(&str, Message)]) -> Result<bool, NetError> {
        // The host list also names the drained hosts. The connection can come up at any moment, so never send the other
        // questions without first requesting the list.
        let needs_hosts = self.shows_all_hosts || self.remote_target().is_some();
        if needs_hosts && self.brokers.ask_for_hosts()? != Sent::Done {
            return Ok(false);
        }
        for (host, message) in questions {
            if self.brokers.send_to_host(host, message)? != Sent::Done {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Waits until this time, or until a signal arrives. Returns the signal.
    pub(crate) fn pause_until(&mut self, until: Moment) -> Result<Option<i32>, NetError> {
        while self.signal().is_none() && clock::now() < until {
            self.wait(until, Interest::NONE)?;
        }
        Ok(self.signal())
    }

    /// The signal that asked this process to exit, if any.
    pub(crate) fn signal(&self) -> Option<i32> {
        (self.stop.stage() > 0).then(|| self.stop.signal())
    }

    fn wait(&self, until: Moment, interest: Interest) -> Result<(), NetError> {
        let mut poll = Poll::new();
        poll.socket(self.brokers.dealer(), interest);
        poll.fd(&self.waker, Interest::READ);
        poll.wait(Some(until.since(clock::now())))?;
        self.waker.drain();
        Ok(())
    }
}

/// Looks up the client's user name if the slot does not know it. This is only valid for the local host, because the
/// same uid may belong to a different user elsewhere.
fn name_user(state: &mut State) {
    if let Some(uid) = state.client_uid
        && state.user.is_empty()
    {
        let user = User::from_uid(Uid::from_raw(uid)).ok().flatten();
        state.user = user.map_or_else(String::new, |user| user.name);
    }
}
