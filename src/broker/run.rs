//! The broker's loop: feeds messages, time and process exits to the [`Machine`], and performs its actions.
//!
//! It is single-threaded. For messages of open Hits, it parses only the head and forwards the body without copying it.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use tracing::{debug, info, warn};
use zhit_core::broker::{Action, Config, EarlierState, Machine, Notice};
use zhit_core::permissions::AccessRole;
use zhit_core::protocol::head::{Command, Encoded, Head};
use zhit_core::protocol::limits::MESSAGES_PER_TURN_MAX;
use zhit_core::protocol::message::{Disconnect, Drain, Manage, OperatorOrder};
use zhit_core::protocol::{Member, Message, Moment, Peer};
use zhit_core::text::human::{count, span};
use zhit_core::text::one_line;

use super::cleanup::Cleanup;
use super::final_messages::FinalMessages;
use super::groups::has_groups;
use super::sockets::{From, Sockets};
use super::worker_exits::WorkerExits;
use crate::layout::Layout;
use crate::net::{self, Context, Incoming, Interest, Poll, Received, Sent};
use crate::os::{Life, Waker, clock, descriptors_max, fault, flood};
use crate::runtime::state::{BrokerFile, WorkerFile};
use crate::runtime::{RuntimeDir, Workers, read_drain, store_drain};
use crate::term::exit::Failure;

/// The minimum time between two checks of the workers' loops, no matter how many queries arrive.
const WORKERS_CHECK_PAUSE: Duration = Duration::from_millis(20);

/// A new host should appear in the name server's answers within this time, even if other servers cache old answers.
const LISTED_WITHIN: Duration = Duration::from_secs(30);

/// How long an idle broker that is about to exit waits for the first message from clients that have just connected.
const LAST_CLIENTS_WITHIN: Duration = Duration::from_millis(50);

/// Logs an event about another host. Some lines are rate-limited, because any process that can connect can claim to be a host and change
/// its claim each time.
fn log_notice(host: &str, notice: &Notice) {
    match notice {
        Notice::Replaced(_) | Notice::OtherLayout if !flood::may_log_line(clock::now()) => {}
        Notice::Joined(term) => info!("host {host} is reachable (term {term})"),
        Notice::Replaced(term) => info!("host {host} has a new broker (term {term})"),
        Notice::Expired(silent) => warn!(
            "host {host} is unreachable: its broker has not answered for {}",
            span(*silent)
        ),
        Notice::OtherLayout => warn!("host {host} has a different layout: compare its file with the file on this host"),
        Notice::OtherCluster { own, other } => warn!(
            "{host} belongs to cluster {}, but is connected to this broker of cluster {own}; if these are different clusters, give each \
            its own ports, otherwise use the same name in both layouts",
            one_line(other)
        ),
        Notice::CannotConnect => warn!(
            "host {host} cannot connect to this host, although this host can reach it: open this host's port in the firewall, or \
            correct its address in the layout"
        ),
        Notice::Refuses(why) => warn!("cannot reach host {host}: {why}"),
        Notice::Dropped(error) => flood::warn_dropped(clock::now(), host, error),
    }
}

/// Logs the hosts that are in `one` but not in `other`.
fn log_missing(change: &str, one: &Layout, other: &Layout) {
    let missing = one.hosts.keys().filter(|host| !other.hosts.contains_key(*host));
    let names: Vec<&str> = missing.map(String::as_str).collect();
    if !names.is_empty() {
        info!("{} {change}: {}", count(names.len() as u64, "host"), names.join(", "));
    }
}

/// Whether members of the services' group may send this message. They have an operator's rights, except that the state machine does not let
/// them manage the host, or use it while it is drained.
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
    exits: WorkerExits,
    final_messages: FinalMessages,
    cleanup: Cleanup,
    /// The state file of this host's brokers.
    file: BrokerFile,
    dir: RuntimeDir,
    /// The state files of registered workers, which show when their loops last turned.
    worker_files: HashMap<Member, WorkerFile>,
    workers_checked_at: Moment,
    /// Cleared while the broker is refusing slots for lack of file descriptors, so that the warning is logged only once.
    has_room: bool,
    /// The layout, with the hosts that name servers list.
    layout: Layout,
    /// When to warn that the name server does not list this host.
    warn_unlisted_at: Option<Moment>,
    /// Publishes the hosts from SRV records to the other processes on this host.
    published: net::HostsFile,
    /// A pending request to reload the layout. It is safe to drop, because the sender repeats it.
    reload: Option<Manage>,
    /// When to retry if the drain could not be stored.
    store_drain_at: Moment,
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
            exits: WorkerExits::new().map_err(|error| {
                format!("cannot watch processes: {error}; raise the limit of open files (ulimit -n)")
            })?,
            final_messages: FinalMessages::default(),
            cleanup: Cleanup::start(&dir, interval)?,
            file,
            dir,
            worker_files: HashMap::new(),
            workers_checked_at: Moment::ZERO,
            machine,
            has_room: true,
            layout: Layout::default(),
            warn_unlisted_at: Some(clock::now() + LISTED_WITHIN),
            published: net::HostsFile::default(),
            reload: None,
            store_drain_at: Moment::ZERO,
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
        match read_drain(&self.dir) {
            Ok(Some(drain)) => {
                let by = one_line(&drain.by);
                warn!("this host gets no new Hits, because {by} has drained it; to end this, run zhit resume");
                self.machine
                    .set_drain(clock::now(), Some(drain.clone()), &mut self.actions);
            }
            Ok(None) => {}
            Err(error) => warn!("{error}; assuming that this host is not drained"),
        }
        let (leases, known_since) = self.file.leases();
        // Only dead workers that held a recent lease are needed right away. There may be thousands of others, so the cleanup reads those
        // later.
        let served_by = leases.iter().filter_map(|lease| Some(lease.slot?.0)).collect();
        let mut workers = Workers::read(&self.dir, &served_by).unwrap_or_else(|error| {
            warn!(%error, "cannot read the state files of the workers; if a worker dies, its clients may not learn which requests ran");
            Workers::default()
        });
        // Rule L21: treat a dead worker as alive until all its handlers' processes are gone. The worker's own process cannot be watched.
        for worker in &mut workers.all {
            if !worker.alive && has_groups(worker) {
                worker.alive = true;
                worker.pid = 0;
            }
        }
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
        self.layout = layout;
        self.perform()
    }

    /// Adds the hosts that name servers now list, and removes unlisted ones that no longer answer. Never blocks.
    pub(super) fn update_hosts(&mut self) -> Result<(), Failure> {
        if self.layout.listings.is_empty() {
            return Ok(());
        }
        let mut next = self.layout.clone();
        let mut known = BTreeMap::new();
        let me = &self.machine.config().host;
        for (entry, listing) in &self.layout.listings {
            let records = listing.srv.as_deref().unwrap_or_default();
            // If there is no list, keep the current hosts.
            if let Ok(listed) = net::listed(records, Duration::ZERO) {
                next.set_listed(entry, &listed, |host| host == me || !self.machine.is_unreachable(host));
                known.insert(records.to_owned(), next.listed_in(records));
            }
        }
        if !known.is_empty()
            && !next.remotes().contains_key(me)
            && self.warn_unlisted_at.take_if(|at| *at <= clock::now()).is_some()
        {
            let names: Vec<&str> = next
                .hosts
                .keys()
                .map(String::as_str)
                .filter(|host| host != me)
                .collect();
            warn!(
                "other hosts cannot find this one, because the name server does not list {me}: set ZHIT_HOST to this host's name in \
                the SRV records, or correct the records; it lists {}",
                names.join(", ")
            );
        }
        self.published.update(&self.dir, known);
        if next.hosts == self.layout.hosts {
            return Ok(());
        }
        log_missing("joined", &next, &self.layout);
        log_missing("left", &self.layout, &next);
        let me = me.clone();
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

    /// Refuses clients that connected at the last moment. Without an answer, they could not tell whether their requests ran.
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
        self.final_messages.on_turn(clock::now());
        let is_drained = self.receive_from_this_host()?;
        for (from, frames) in self.sockets.receive_from_others(clock::now())? {
            // Some messages are slow to handle, which must not look like a hang.
            self.file.record_turn(clock::now());
            self.on_frames(from, frames)?;
        }
        self.report_trouble();
        self.retry_storing_drain();
        for dead in self.final_messages.take_finished(is_drained) {
            self.cleanup.clean_up_after(dead);
        }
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
                    is_member,
                    ..
                }) => {
                    self.final_messages.on_message(peer);
                    let from = if is_member { From::Member } else { From::Local };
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

    fn on_frames(&mut self, from: From, frames: Encoded) -> Result<(), Failure> {
        let now = clock::now();
        let (client, key) = match from {
            From::Member(peer) if !may_send(&frames) => {
                return self.send(peer, Message::Disconnect(Disconnect::Forbidden));
            }
            From::Local(peer) | From::Member(peer) => (Some(peer), None),
            From::Public(peer, key) => (Some(peer), key),
            From::Host(_) => (None, None),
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
                self.send(client, Message::Disconnect(Disconnect::Forbidden))?;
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
        // Pulls skip the check: a stream sends one for every part, and checking all workers that often would be too slow.
        if matches!(&message, Message::Ask(ask) if ask.pull.is_none()) || matches!(message, Message::Check(_)) {
            // The answer reports hung workers, so it needs up-to-date timestamps from their loops.
            self.check_workers(WORKERS_CHECK_PAUSE);
        }
        if let (From::Host(host), Message::Greet(greeting)) = (&from, &message)
            && *host != greeting.host
        {
            // A different host now has the address of the one we dialled. The name server may know the new address.
            self.sockets.others.reconnect(host);
        }
        match from {
            From::Local(peer) => self.machine.on_message(now, peer, message, &mut self.actions),
            From::Member(peer) => self.machine.on_member_message(now, peer, message, &mut self.actions),
            From::Public(peer, key) => self
                .machine
                .on_public_message(now, (peer, key), message, &mut self.actions),
            From::Host(host) => self.machine.on_host_message(now, &host, message, &mut self.actions),
        }
        self.perform()
    }

    /// Reads when each worker's loops last turned, and whether its handlers are hung. Does nothing if the last check was less than `pause`
    /// ago.
    fn check_workers(&mut self, pause: Duration) {
        let now = clock::now();
        if now < self.workers_checked_at + pause {
            return;
        }
        flood::log_omitted(now);
        self.workers_checked_at = now;
        for dead in self.exits.check_locks(&self.dir) {
            self.worker_ended(dead);
        }
        let sockets = &mut self.sockets;
        self.machine
            .check_refusals(|host| sockets.others.refusal(host), &mut self.actions);
        for worker in self.machine.workers().collect::<Vec<_>>() {
            if !self.worker_files.contains_key(&worker) {
                match WorkerFile::open(&self.dir, worker) {
                    Ok(view) => self.worker_files.extend(view.map(|view| (worker, view))),
                    Err(error) => debug!(%error, "cannot read the state file of {}", worker.worker),
                }
            }
            if let Some(view) = self.worker_files.get(&worker) {
                let control = (view.turned_at(), false);
                let loops = [control].into_iter().chain(view.slots());
                self.machine.on_loop_turns(worker, loops.collect());
            }
        }
    }

    fn watch(&mut self, worker: Member, (pid, start_ticks): (u32, u64)) {
        if self.exits.has(worker) {
            // The broker has been watching this process since startup, because a state file listed it.
            return;
        }
        match self.exits.add(&self.dir, worker, (pid, start_ticks)) {
            Life::Runs => return info!("worker {} is running (pid {pid})", worker.worker),
            Life::Unknown(why) => {
                return info!(
                    "worker {} is running (pid {pid}); the broker checks its locks, because it cannot watch the process: {why}",
                    worker.worker
                );
            }
            Life::Ended => {}
        }
        // A pid of 0 means that the worker was already known to be dead and only its handlers remain, so there is nothing to log.
        if pid > 0 {
            warn!(
                "worker {} died before the broker could watch it (pid {pid})",
                worker.worker
            );
        }
        self.worker_ended(worker);
    }

    /// Handles a worker's exit. Its clients are told once the broker has read the worker's last messages and all its handlers' processes
    /// are gone (rule O9).
    fn worker_ended(&mut self, worker: Member) {
        self.exits.remove(worker);
        let peers = self.machine.on_process_ended(worker);
        self.final_messages.on_ended(clock::now(), worker, peers);
    }

    fn end_cleared_workers(&mut self) -> Result<(), Failure> {
        for dead in self.cleanup.cleared() {
            // If the cleanup found a registered worker only through its file, the worker has just died. Its last messages must be read
            // first, so leave it to `worker_ended`.
            if !dead.is_only_file || !self.machine.is_registered(dead.member) {
                let now = clock::now();
                let state = dead.state.as_ref();
                self.machine.on_worker_died(now, dead.member, state, &mut self.actions);
            }
        }
        self.perform()
    }

    fn send(&mut self, to: Peer, message: Message) -> Result<(), Failure> {
        fault::at_sending(&message);
        if let Some((to, message)) = self.machine.wrap_for_relay(to, message)
            && self.sockets.send(to, message.encode())? == Sent::NoRoute
            && matches!(message, Message::Manage(_))
        {
            self.machine.on_order_undelivered(to);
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
                    Action::Watch(worker, process) => self.watch(worker, process),
                    Action::Record(lease) => self.file.lease(&lease),
                    Action::StoreDrain(operator, order) => self.store_drain(operator, &order),
                    Action::Reload(order) => self.reload = Some(order),
                    Action::Unwatch(worker) => {
                        info!("worker {} is no longer registered", worker.worker);
                        self.exits.remove(worker);
                        self.worker_files.remove(&worker);
                    }
                }
            }
        }
        Ok(())
    }

    fn store_drain(&mut self, operator: Peer, order: &Manage) {
        let is_drain = order.order != OperatorOrder::Resume;
        let stored = store_drain(&self.dir, is_drain.then_some(&order.by)).map_err(|error| error.to_string());
        let by = one_line(&order.by);
        match &stored {
            Ok(()) if is_drain => info!("{by} has drained this host"),
            Ok(()) => info!("{by} has resumed this host"),
            Err(why) if is_drain => {
                warn!("{by} has drained this host, but a broker restart would undo the drain: {why}");
            }
            Err(_) => {}
        }
        self.machine
            .on_drain_stored(clock::now(), (operator, order), stored, &mut self.actions);
    }

    /// If the drain could not be saved to its file, retries once per interval.
    fn retry_storing_drain(&mut self) {
        let Some(drain) = self.machine.drain() else { return };
        let now = clock::now();
        if drain.unstored.is_empty() || now < self.store_drain_at {
            return;
        }
        self.store_drain_at = now + self.machine.config().interval;
        if store_drain(&self.dir, Some(&drain.by)).is_ok() {
            info!("the drain is stored now, so it will survive a broker restart");
            let stored = Drain {
                by: drain.by.clone(),
                unstored: String::new(),
            };
            self.machine.set_drain(now, Some(stored), &mut self.actions);
        }
    }

    fn wait(&mut self, stop: &Waker, longest: Duration) -> Result<(), Failure> {
        let others = [self.final_messages.next_deadline(), self.sockets.next_deadline()];
        let others = others.into_iter().flatten();
        let deadline = others.fold(self.machine.next_deadline(), Moment::min);
        let timeout = deadline.since(clock::now()).min(longest);
        let mut poll = Poll::new();
        let stopped = poll.fd(stop, Interest::READ);
        let ended = poll.fd(&self.exits, Interest::READ);
        let cleared = poll.fd(&self.cleanup, Interest::READ);
        let keys = self.sockets.poll(clock::now(), &mut poll);
        let ready = poll.wait(Some(timeout))?;
        for host in self.sockets.on_polled(clock::now(), &ready, keys, longest) {
            self.machine.on_connection_broken(clock::now(), &host);
        }
        if ready.readable(stopped) {
            stop.drain();
        }
        if ready.readable(ended) {
            for worker in self.exits.ended() {
                self.worker_ended(worker);
            }
        }
        if ready.readable(cleared) {
            self.end_cleared_workers()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
