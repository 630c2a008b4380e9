//! The broker's loop: feeds messages, time and process exits to the [`Machine`], and performs its actions.
//!
//! It is single-threaded. For messages of open Hits, it parses only the head and forwards the body without copying it.

use std::time::Duration;

use tracing::warn;
use zhit_core::broker::{Action, Config, EarlierState, Machine};
use zhit_core::permissions::AccessRole;
use zhit_core::protocol::head::{Command, Encoded, Head};
use zhit_core::protocol::limits::MESSAGES_PER_TURN_MAX;
use zhit_core::protocol::message::{Disconnect, Manage};
use zhit_core::protocol::{Message, Moment, Peer};
use zhit_core::text::human::count;

use super::discovery::Discovery;
use super::drain_store::DrainStore;
use super::notices::log_notice;
use super::sockets::{MessageSource, Sockets};
use super::steps;
use super::worker_monitor::WorkerMonitor;
use crate::layout::Layout;
use crate::net::{Context, Incoming, Interest, Poll, Received, Sent};
use crate::os::{Waker, clock, descriptors_max, fault, flood};
use crate::runtime::RuntimeDir;
use crate::runtime::state::BrokerFile;
use crate::term::exit::Failure;

/// The minimum time between two checks of the workers' loops, no matter how many queries arrive.
const WORKERS_CHECK_PAUSE: Duration = Duration::from_millis(20);

/// How long an idle broker that is about to exit waits for the first message from clients that have just connected.
const LAST_CLIENTS_WITHIN: Duration = Duration::from_millis(50);

/// Whether members of the services' group may send this message. They have an operator's rights, except that the state
/// machine does not let them manage the host, or use it while it is drained.
fn may_send(frames: &Encoded) -> bool {
    let is_of_listener = |command| matches!(command, Command::Backlog | Command::Recall);
    Head::peek(&frames.header)
        .is_ok_and(|head| AccessRole::Operator.may_send(head.command) || is_of_listener(head.command))
}

/// The loop, with its sockets and files.
pub(super) struct Loop {
    machine: Machine,
    actions: Vec<Action>,
    sockets: Sockets,
    workers: WorkerMonitor,
    drains: DrainStore,
    /// The state file of this host's brokers.
    file: BrokerFile,
    dir: RuntimeDir,
    /// Cleared while the broker is refusing slots for lack of file descriptors, so that the warning is logged only
    /// once.
    has_room: bool,
    discovery: Discovery,
    /// A pending request to reload the layout. It is safe to drop, because the sender repeats it.
    reload: Option<Manage>,
}

impl Loop {
    /// Opens the socket for this host, and starts the cleanup of dead workers.
    pub(super) fn new(config: Config, context: &Context, dir: RuntimeDir, file: BrokerFile) -> Result<Self, Failure> {
        let interval = config.interval;
        let silence_max = config.interval * config.liveness;
        let mut machine = Machine::new(clock::now(), config);
        machine.set_cluster(dir.place().cluster());
        machine.limit_slots(descriptors_max() / 2);
        Ok(Self {
            sockets: Sockets::new(context, &dir, silence_max)?,
            workers: WorkerMonitor::start(dir.clone(), interval)?,
            drains: DrainStore::new(dir.clone(), interval),
            file,
            dir,
            machine,
            has_room: true,
            discovery: Discovery::new(),
            reload: None,
            actions: Vec::new(),
        })
    }

    pub(super) const fn machine(&self) -> &Machine {
        &self.machine
    }

    pub(super) const fn machine_mut(&mut self) -> &mut Machine {
        &mut self.machine
    }

    pub(super) const fn take_reload(&mut self) -> Option<Manage> {
        self.reload.take()
    }

    pub(super) const fn file(&self) -> &BrokerFile {
        &self.file
    }

    /// Restores the leases that earlier brokers granted, and the host's drained state.
    pub(super) fn recover(&mut self) -> Result<(), Failure> {
        if let Some(drain) = self.drains.load() {
            self.machine.set_drain(clock::now(), Some(drain), &mut self.actions);
        }
        let (leases, known_since) = self.file.leases();
        // Only dead workers that held a recent lease are needed right away. There may be thousands of others, so the
        // cleanup reads those later.
        let served_by = leases.iter().filter_map(|lease| Some(lease.slot?.0)).collect();
        let workers = self.workers.read_earlier(&served_by);
        let earlier = EarlierState {
            leases: &leases,
            known_since,
            workers: &workers.all,
            complete: workers.complete,
        };
        self.machine.recover(clock::now(), &earlier, &mut self.actions);
        self.perform()
    }

    /// Applies this host's name and a layout, which lists the cluster's hosts and the guests' permissions.
    pub(super) fn set_layout(&mut self, me: &str, layout: Layout) -> Result<(), Failure> {
        self.sockets.set_layout(me, &layout)?;
        let hosts = layout.remotes();
        self.machine.set_own_host(me);
        let others = hosts.into_keys().filter(|host| host != me);
        self.machine.set_other_hosts(clock::now(), layout.digest(), others);
        self.machine.set_access(layout.principals(), &mut self.actions);
        self.machine.set_admitted(layout.digest(), layout.admitted());
        self.discovery.set_layout(layout);
        self.perform()
    }

    /// Adds the hosts that name servers now list, and removes unlisted ones that no longer answer. Never blocks.
    pub(super) fn update_hosts(&mut self) -> Result<(), Failure> {
        let Some(next) = self.discovery.update(&self.dir, &self.machine) else {
            return Ok(());
        };
        let me = self.machine.config().host.clone();
        self.set_layout(&me, next)
    }

    /// Recreates the local socket if its file was removed.
    pub(super) fn restore_socket(&mut self) -> Result<(), Failure> {
        Ok(self.sockets.restore(&self.dir)?)
    }

    /// Stops leasing slots, and refuses the queued clients.
    pub(super) fn stop_leasing(&mut self) -> Result<(), Failure> {
        self.machine.stop_leasing(&mut self.actions);
        self.perform()
    }

    /// Refuses clients that connected at the last moment. Without an answer, they could not tell whether their requests
    /// ran.
    pub(super) fn refuse_last_clients(&mut self, stop: &Waker) -> Result<(), Failure> {
        self.sockets.hide();
        self.stop_leasing()?;
        let began_at = clock::now();
        loop {
            // A client that is refused retries once.
            let used_at = self.machine.last_used_at().max(began_at);
            let until = (used_at + LAST_CLIENTS_WITHIN).min(began_at + LAST_CLIENTS_WITHIN * 10);
            let left = until.since(clock::now());
            if left.is_zero() {
                return Ok(());
            }
            self.turn_within(stop, left)?;
        }
    }

    /// Tells all workers and slots that this broker is exiting.
    pub(super) fn disconnect_workers(&mut self) -> Result<(), Failure> {
        self.machine.disconnect_workers(&mut self.actions);
        self.perform()
    }

    /// One turn of the loop: handles messages, does what is due, and waits for more. It takes at most a quarter of an
    /// interval (rule A1).
    pub(super) fn turn(&mut self, stop: &Waker) -> Result<(), Failure> {
        self.turn_within(stop, self.machine.config().interval / 4)
    }

    /// Like [`turn`](Self::turn), but waits no longer than `longest`.
    fn turn_within(&mut self, stop: &Waker, longest: Duration) -> Result<(), Failure> {
        self.file.record_turn(clock::now());
        self.workers.on_turn(clock::now());
        let is_drained = self.receive_from_this_host()?;
        for (from, frames) in self.sockets.receive_from_others(clock::now())? {
            // Some messages are slow to handle, which must not look like a hang.
            self.file.record_turn(clock::now());
            self.on_frames(from, frames)?;
        }
        self.report_trouble();
        if let Some(stored) = self.machine.drain().and_then(|drain| self.drains.retry(drain)) {
            self.machine.set_drain(clock::now(), Some(stored), &mut self.actions);
        }
        self.workers.on_messages_read(is_drained);
        // This comes before the tick, because the tick restarts timers if this loop has stalled (rule A3).
        self.check_workers(self.machine.config().interval / 2);
        self.machine.on_tick(clock::now(), &mut self.actions);
        self.perform()?;
        self.sockets.others.work(clock::now())?;
        self.wait(stop, longest)
    }

    /// Updates the problem that `zhit ping` reports for this broker, such as slots that it had to refuse.
    fn report_trouble(&mut self) {
        let refused = self.machine.refused_slots();
        if refused == 0 {
            self.has_room = true;
            return self.machine.set_trouble(self.sockets.trouble());
        }
        let reason = format!(
            "the broker may open only {} files, and keeps half of them for clients; raise the limit (LimitNOFILE= or ulimit -n), \
             and restart the broker",
            descriptors_max(),
        );
        if std::mem::take(&mut self.has_room) {
            warn!("cannot use all slots: {reason}");
        }
        let slots = count(refused as u64, "slot");
        self.machine.set_trouble(Some(&format!("cannot use {slots}: {reason}")));
    }

    /// Handles messages from this host. Returns whether all of them were read.
    fn receive_from_this_host(&mut self) -> Result<bool, Failure> {
        for _ in 0..MESSAGES_PER_TURN_MAX {
            match self.sockets.receive()? {
                Some(Incoming {
                    peer: Some(peer),
                    received: Received::Encoded(frames),
                    is_group_user,
                    ..
                }) => {
                    self.workers.on_message(peer);
                    let from = if is_group_user {
                        MessageSource::GroupUser
                    } else {
                        MessageSource::Local
                    };
                    self.on_frames(from(peer), frames)?;
                }
                Some(Incoming { peer, received, .. }) => {
                    flood::warn_dropped(clock::now(), format_args!("{peer:?}"), format_args!("{received:?}"));
                }
                None => return Ok(true),
            }
        }
        Ok(false)
    }

    fn on_frames(&mut self, from: MessageSource, frames: Encoded) -> Result<(), Failure> {
        let now = clock::now();
        let (client, key) = match from {
            MessageSource::GroupUser(peer) if !may_send(&frames) => {
                return self.send(peer, Message::Disconnect(Disconnect::Forbidden));
            }
            MessageSource::Local(peer) | MessageSource::GroupUser(peer) => (Some(peer), None),
            MessageSource::Public(peer, key) => (Some(peer), key),
            MessageSource::Host(_) => (None, None),
        };
        if let Some(client) = client
            && let Ok(head) = Head::peek(&frames.header)
            && head.command.is_routed()
        {
            if self.machine.admits(key, head) {
                if head.command == Command::Closed
                    && let Ok(Message::Closed(closed)) = Message::decode(&frames.header, frames.body.clone())
                {
                    self.machine.on_closed(client, closed);
                }
                if let Some(to) = self.machine.route(now, client, head, &mut self.actions)
                    && self.sockets.send(to, frames)? == Sent::NoRoute
                    && head.command == Command::Opened
                {
                    self.machine.on_opened_undelivered(now, to, head.hit, &mut self.actions);
                }
            } else if let Err(error) = head.command.known() {
                flood::warn_dropped(now, from, error);
            } else {
                self.send(client, self.machine.refusal_of(head))?;
            }
            return self.perform();
        }
        let message = match Message::decode(&frames.header, frames.body) {
            Ok(message) => message,
            Err(error) => {
                flood::warn_dropped(now, from, error);
                return Ok(());
            }
        };
        steps::log_received(&message);
        // Pulls skip the check: a stream sends one for every part, and checking all workers that often would be too
        // slow.
        if matches!(&message, Message::Ask(ask) if ask.pull.is_none())
            || matches!(message, Message::Confirm(_) | Message::Cancel(_) | Message::Check(_))
        {
            // The answer reports hung workers, so it needs up-to-date timestamps from their loops.
            self.check_workers(WORKERS_CHECK_PAUSE);
        }
        if let (MessageSource::Host(host), Message::Greet(greeting)) = (&from, &message)
            && *host != greeting.host
        {
            // A different host now has the address of the one we dialled. The name server may know the new address.
            self.sockets.others.reconnect(host);
        }
        match from {
            MessageSource::Local(peer) => self.machine.on_message(now, peer, message, &mut self.actions),
            MessageSource::GroupUser(peer) => self.machine.on_group_message(now, peer, message, &mut self.actions),
            MessageSource::Public(peer, key) => {
                self.machine
                    .on_public_message(now, peer, key, message, &mut self.actions);
            }
            MessageSource::Host(host) => self.machine.on_host_message(now, &host, message, &mut self.actions),
        }
        self.perform()
    }

    /// Checks the workers, and why other hosts are down, unless the last check was less than `pause` ago.
    fn check_workers(&mut self, pause: Duration) {
        let now = clock::now();
        if !self.workers.check(now, pause, &mut self.machine) {
            return;
        }
        flood::log_omitted(now);
        let sockets = &mut self.sockets;
        self.machine
            .check_causes(|host| sockets.others.unreachable_cause(host), &mut self.actions);
    }

    fn send(&mut self, to: Peer, message: Message) -> Result<(), Failure> {
        fault::at_sending(&message);
        steps::log_sent(&message);
        if let Some((to, message)) = self.machine.wrap_for_relay(to, message)
            && self.sockets.send(to, message.encode())? == Sent::NoRoute
            && matches!(message, Message::Manage(_) | Message::Ping(_))
        {
            self.machine.on_undelivered(to);
        }
        Ok(())
    }

    fn send_to_host(&mut self, host: &str, message: &Message) -> Result<(), Failure> {
        let config = self.machine.config();
        // A relayed question may take as long as its sender waits. GREET is answered immediately.
        let wait = match message {
            Message::Relay(_) => config.patience,
            // The ROOM answer may arrive at any time until the other broker forgets this WANT.
            Message::Want(_) => config.interval * 2,
            _ => config.interval / 4,
        };
        let others = &mut self.sockets.others;
        match message {
            Message::Greet(_) => others.greet(clock::now(), host, message.encode(), wait)?,
            _ => others.send(host, message.encode(), clock::now() + wait)?,
        }
        Ok(())
    }

    fn perform(&mut self) -> Result<(), Failure> {
        while !self.actions.is_empty() {
            for action in std::mem::take(&mut self.actions) {
                match action {
                    Action::Send(to, message) => self.send(to, message)?,
                    Action::SendToHost(host, message) => self.send_to_host(&host, &message)?,
                    Action::HangUp(host) => self.sockets.others.hang_up(&host),
                    Action::Log(host, notice) => log_notice(&host, &notice),
                    Action::Watch(worker, (pid, start_ticks)) => {
                        self.workers.watch(worker, pid, start_ticks, &mut self.machine);
                    }
                    Action::Record(lease) => {
                        self.file.lease(&lease);
                        steps::log_lease(&lease);
                    }
                    Action::StoreDrain(operator, order) => {
                        let stored = self.drains.store(&order);
                        self.machine
                            .on_drain_stored(clock::now(), operator, &order, stored, &mut self.actions);
                    }
                    Action::Reload(order) => self.reload = Some(order),
                    Action::Unwatch(worker) => self.workers.unwatch(worker),
                }
            }
        }
        Ok(())
    }

    fn wait(&mut self, stop: &Waker, longest: Duration) -> Result<(), Failure> {
        let others = [self.workers.next_deadline(), self.sockets.next_deadline()];
        let others = others.into_iter().flatten();
        let deadline = others.fold(self.machine.next_deadline(), Moment::min);
        let timeout = deadline.since(clock::now()).min(longest);
        let mut poll = Poll::new();
        let stopped = poll.fd(stop, Interest::READ);
        let workers = self.workers.poll(&mut poll);
        let keys = self.sockets.poll(clock::now(), &mut poll);
        let ready = poll.wait(Some(timeout))?;
        for host in self.sockets.on_polled(clock::now(), &ready, keys, longest) {
            self.machine.on_connection_broken(clock::now(), &host);
        }
        if ready.readable(stopped) {
            stop.drain();
        }
        self.workers
            .on_polled(&ready, workers, &mut self.machine, &mut self.actions);
        self.perform()
    }
}

#[cfg(test)]
mod tests;
