//! Sends an operator's orders to the broker of one host. The command connects to that broker directly, so that its key
//! identifies it.

use std::time::Duration;

use nix::unistd::{User, geteuid};
use zhit_core::Exit;
use zhit_core::protocol::message::{HostState, Inventory, Manage, Managed, OperatorOrder, Pong, PrivatePool};

use crate::inspect::PingOptions;
use crate::inspect::query::failure::silent_broker;
use crate::inspect::query::inquirer::{Inquirer, Obstacle};
use crate::inspect::query::inquiry::{Answer, Inquiry};
use crate::inspect::query::ready::workers_of;
use crate::net::dial;
use crate::omitted::{Omitted, What};
use crate::os::clock;
use crate::term::exit::{ExitError, Failure};
use crate::term::{fold, shell};

/// Pause between two checks of an order's progress.
const CHECK_PAUSE: Duration = Duration::from_millis(100);

/// Describes the user who is running this command, for logs.
pub(super) fn operator(options: &PingOptions) -> String {
    let user = User::from_uid(geteuid()).ok().flatten();
    let user = user.map_or_else(|| format!("uid {}", geteuid()), |user| user.name);
    format!("{user} on {}", options.place.host)
}

/// The value of `error` in JSON. Only a failure caused by a signal has no text.
pub(super) fn error_text(failure: &Failure) -> String {
    let text = failure.to_string();
    if text.is_empty() {
        "interrupted".to_owned()
    } else {
        text
    }
}

/// A host's private pools. Without an inventory, only a command on that host can see them.
pub(super) fn private_pools(pong: &Pong, inventory: Option<&Inventory>) -> Vec<PrivatePool> {
    if let Some(inventory) = inventory {
        return inventory.private_pools.clone();
    }
    let workers = pong.workers.iter().filter(|worker| worker.is_private);
    let pools = workers.map(|worker| PrivatePool {
        pool: worker.pool.clone(),
        busy: worker.busy,
        ..PrivatePool::default()
    });
    pools.collect()
}

/// Whether a worker of this pool, or of any public pool, runs on the host and is not about to leave.
pub(super) fn has_worker(pong: &Pong, pool: Option<&str>) -> bool {
    workers_of(pong, pool).any(|worker| !worker.draining && (pool.is_some() || !worker.is_private))
}

/// The verdict of a strict command on what it left out.
pub(super) fn require_nothing_omitted(omitted: &Omitted) -> Result<(), Failure> {
    match omitted.unexcused() {
        Some(names) => Err(ExitError::with(
            Exit::Incomplete,
            format!("the command is incomplete for {names}; to allow that, add --no-strict"),
        )),
        None => Ok(()),
    }
}

/// Why an order has failed.
pub(super) enum OrderError {
    /// The broker did not carry it out.
    Refused(Failure),
    /// No answer arrived, so the broker may have carried it out, or may do so later.
    Unconfirmed(Failure),
}

/// The connection to the broker of a host.
pub(super) struct HostConnection<'a, 'b> {
    pub(super) name: &'a str,
    options: &'a PingOptions,
    inquirer: &'a mut Inquirer<'b>,
    /// The verb of the command, for errors, such as `drain`.
    verb: &'static str,
}

impl<'a, 'b> HostConnection<'a, 'b> {
    /// Connects to this host, or returns why this user cannot manage it.
    pub(super) fn connect(
        name: &'a str,
        verb: &'static str,
        options: &'a PingOptions,
        inquirer: &'a mut Inquirer<'b>,
    ) -> Result<Self, Failure> {
        let is_here = name == options.place.host;
        let obstacle = if is_here && inquirer.home().socket_for_group_user().is_some() {
            let why = "its services belong to another user; run this command as that user, or with sudo";
            Some((Exit::Usage, why.to_owned()))
        } else if is_here && inquirer.is_outside_without_broker() {
            let why = format!(
                "this machine is not a host of the cluster; name one: {} {verb} HOST",
                shell::zhit()
            );
            Some((Exit::Usage, why))
        } else if is_here || inquirer.brokers.current_others().contains_key(name) {
            None
        } else if let Some(why) = options.place.no_key() {
            Some((Exit::Refused, why))
        } else {
            Some((
                Exit::Usage,
                "the layout has no address for it; run this command there".to_owned(),
            ))
        };
        let host = Self {
            name,
            options,
            inquirer,
            verb,
        };
        if let Some((exit, why)) = obstacle {
            return Err(host.error(exit, &why));
        }
        let other_host = if is_here { None } else { Some(name) };
        host.inquirer.brokers.connect_to_host(other_host)?;
        Ok(host)
    }

    /// The other hosts of the cluster.
    pub(super) fn others(&mut self) -> Vec<String> {
        let here = (!self.options.is_outside).then_some(&self.options.place.host);
        let all = self.inquirer.brokers.current_others().keys().chain(here);
        all.filter(|host| *host != self.name).cloned().collect()
    }

    pub(super) fn error(&self, exit: Exit, why: &str) -> Failure {
        ExitError::with(exit, format!("cannot {} {}: {why}", self.verb, self.name))
    }

    /// Sends these questions once, without requiring an answer to each.
    pub(super) fn try_to_ask(&mut self, mut inquiry: Inquiry) -> Result<Inquiry, Failure> {
        let obstacle = self.inquirer.ask(&mut inquiry, self.options.wait, true)?;
        // Every command asks a host a question before it gives an order.
        if let Some(why) = self.inquirer.brokers.other_cluster() {
            return Err(self.error(Exit::Usage, why));
        }
        match (self.inquirer.signal(), obstacle) {
            (Some(number), _) => Err(ExitError::with(Exit::of_signal(number), "")),
            (None, Some(Obstacle::Refusal(why))) => Err(self.error(Exit::Refused, &why)),
            (None, Some(Obstacle::NoBroker)) => Err(self.inquirer.no_broker("no broker is running there", false)),
            (None, None) => Ok(inquiry),
        }
    }

    /// Asks one question, retrying for as long as the workers need to replace a dead or hung broker.
    fn ask(&mut self, question: &Inquiry) -> Result<Answer, Failure> {
        let until = clock::now() + self.options.timing.patience + self.options.timing.silence_max();
        loop {
            match self.try_to_ask(question.clone())?.into_answer() {
                Some(Answer::Unreachable(why)) => return Err(self.error(Exit::Incomplete, &why)),
                Some(Answer::Silent(_)) | None if clock::now() < until => {}
                Some(Answer::Silent(_)) | None => return Err(self.silence()?),
                Some(answer) => return Ok(answer),
            }
        }
    }

    fn silence(&self) -> Result<Failure, Failure> {
        let why = match self.inquirer.brokers.others().get(self.name) {
            Some(remote) => dial::explain(self.name, &remote.address),
            None => silent_broker(self.inquirer.home())?,
        };
        Ok(self.error(Exit::Incomplete, &why))
    }

    /// The state of the host.
    pub(super) fn ping(&mut self) -> Result<Pong, Failure> {
        match self.ask(&Inquiry::of_hosts(&[self.name.to_owned()], &[]))? {
            Answer::Pong(pong, _) => Ok(*pong),
            _ => Err(self.silence()?),
        }
    }

    /// The host's drain, layout and listeners.
    pub(super) fn state(&mut self) -> Result<HostState, Failure> {
        let state = self.ping()?.state;
        Ok(*state.ok_or_else(|| self.error(Exit::Incomplete, "its broker did not report its state"))?)
    }

    /// Like [`ping`](Self::ping), but also returns the other hosts that the broker's layout lists now.
    pub(super) fn ping_with_hosts(&mut self) -> Result<(Pong, Vec<String>), Failure> {
        self.inquirer.brokers.forget_hosts();
        self.inquirer.shows_all_hosts = true;
        let pong = self.ping();
        self.inquirer.shows_all_hosts = false;
        let hosts = self.inquirer.brokers.hosts_of_broker();
        Ok((pong?, hosts.map_or_default(|(_, hosts)| hosts.to_vec())))
    }

    /// Adds the `hosts` of this host's layout that the command cannot reach, because its own layout lacks them.
    pub(super) fn omit_unknown_hosts(&self, hosts: &[String], omitted: &mut Omitted) {
        let place = &self.options.place;
        match place.no_key() {
            Some(why) => omitted.add(What::Host, hosts, format!("not asked: {}, because {why}", fold(hosts))),
            None => omitted.add_unknown_hosts(hosts, self.name, place, self.inquirer.home()),
        }
    }

    /// The broker's inventory, if its answer has one.
    pub(super) fn inventory(&mut self) -> Result<Option<Inventory>, Failure> {
        let order = self.order(OperatorOrder::Describe)?;
        Ok(self.send(&order)?.inventory.map(|inventory| *inventory))
    }

    /// Whether the command runs on this host.
    pub(super) fn is_here(&self) -> bool {
        self.name == self.options.place.host
    }

    /// An order for this host.
    pub(super) fn order(&self, order: OperatorOrder) -> Result<Manage, Failure> {
        Ok(Manage {
            nonce: 0,
            order,
            id: getrandom::u64().map_err(|error| format!("cannot get random bytes: {error}"))?,
            host: self.name.to_owned(),
            by: operator(self.options),
            pool: self.options.pool.clone(),
            is_layout_only: false,
            cluster: String::new(),
        })
    }

    /// Sends or repeats an order. Fails unless the broker confirms it.
    pub(super) fn send(&mut self, order: &Manage) -> Result<Managed, Failure> {
        match self.try_to_send(order) {
            Ok(managed) => Ok(managed),
            Err(OrderError::Refused(failure) | OrderError::Unconfirmed(failure)) => Err(failure),
        }
    }

    /// Like [`send`](Self::send), but tells a refusal from a missing answer.
    pub(super) fn try_to_send(&mut self, order: &Manage) -> Result<Managed, OrderError> {
        let failure = match self.ask(&Inquiry::of_order(order.clone())) {
            Ok(Answer::Managed(managed)) if managed.refusal.is_empty() => return Ok(managed),
            Ok(Answer::Managed(managed)) => {
                return Err(OrderError::Refused(self.error(Exit::Incomplete, &managed.refusal)));
            }
            Ok(_) => self.silence().map_err(OrderError::Unconfirmed)?,
            Err(failure) => failure,
        };
        match failure.downcast_ref::<ExitError>() {
            Some(ended) if ended.exit == Exit::Refused => Err(OrderError::Refused(failure)),
            _ => Err(OrderError::Unconfirmed(failure)),
        }
    }

    /// Waits before the next question.
    pub(super) fn pause(&mut self) -> Result<(), Failure> {
        match self.inquirer.pause_until(clock::now() + CHECK_PAUSE)? {
            Some(number) => Err(ExitError::with(Exit::of_signal(number), "")),
            None => Ok(()),
        }
    }
}
