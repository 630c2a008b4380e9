//! The hosts that the broker's layout lists, but this command's layout lacks. A broadcast never runs there, because the
//! user did not choose that layout.

use std::collections::BTreeSet;
use std::time::Duration;

use zhit_core::broadcast::coordinator::{CHECK_EVERY, Config, Coordinator};
use zhit_core::protocol::message::{Roll, Roster};
use zhit_core::protocol::{Message, Moment};

use crate::layout::PlaceInCluster;
use crate::net::broker_client::BrokerClient;
use crate::net::{NetError, Sent};
use crate::omitted::Omitted;
use crate::os::clock;
use crate::os::signals::Stop;
use crate::runtime::RuntimePath;

/// The unknown hosts that may have a worker for this broadcast.
#[derive(Debug, Default)]
pub(super) struct UnknownHosts {
    /// The host of the broker that listed them.
    broker: String,
    names: BTreeSet<String>,
    /// Set once one of them has listed such a worker.
    has_worker: bool,
}

impl UnknownHosts {
    /// The hosts that `--to` and `--except` would have selected.
    pub(super) fn of(all: &Coordinator, brokers: &BrokerClient) -> Self {
        if all.is_pool_private() {
            return Self::default();
        }
        let Some((broker, hosts)) = brokers.hosts_of_broker() else {
            return Self::default();
        };
        let config = all.config();
        let known: BTreeSet<&String> = config.hosts.iter().collect();
        let is_unknown = |host: &&String| config.targets.may_match_host(host) && !known.contains(host);
        Self {
            broker: broker.to_owned(),
            names: hosts.iter().filter(is_unknown).cloned().collect(),
            has_worker: false,
        }
    }

    /// Asks each host for its workers, and drops those that have none for this broadcast. A pool that lives on one host
    /// needs no layout. A host that does not answer within `wait` stays, because only its answer would prove that.
    ///
    /// The broker's own news of other hosts would not do, because it hides the pools of a drained host.
    pub(super) fn drop_idle(
        &mut self,
        wait: Duration,
        all: &Coordinator,
        brokers: &mut BrokerClient,
        stop: &Stop,
    ) -> Result<(), NetError> {
        let config = all.config();
        let roll = Message::Roll(Roll {
            id: config.id,
            pool: config.targets.pool.clone(),
        });
        let give_up_at = give_up_at(clock::now() + wait, all);
        let mut pending = self.names.clone();
        while !pending.is_empty() && clock::now() < give_up_at && stop.stage() == 0 {
            for host in &pending {
                let (Sent::Done | Sent::NoRoute) = brokers.send_to_host(host, &roll)?;
            }
            let until = give_up_at.min(clock::now() + CHECK_EVERY);
            while !pending.is_empty()
                && clock::now() < until
                && let Some((host, received)) = brokers.wait_for_any_host(until)?
            {
                match received {
                    Ok(Message::Roster(roster)) if roster.id == config.id && pending.contains(&host) => {
                        pending.remove(&host);
                        if has_target(&roster, &host, config) {
                            self.has_worker = true;
                        } else {
                            self.names.remove(&host);
                        }
                    }
                    Ok(_) => {}
                    Err(_) => _ = pending.remove(&host),
                }
            }
        }
        Ok(())
    }

    /// Whether the broadcast may have missed a worker. `--skip-unreachable` excuses the hosts that did not answer.
    pub(super) fn may_have_worker(&self, config: &Config) -> bool {
        self.has_worker || !(self.names.is_empty() || config.skips_unreachable)
    }

    pub(super) fn add_to(&self, omitted: &mut Omitted, place: &PlaceInCluster, home: &RuntimePath) {
        let names: Vec<String> = self.names.iter().cloned().collect();
        omitted.add_unknown_hosts(&names, &self.broker, place, home);
    }
}

/// The end of the wait, or of the broadcast's timeout if that is sooner.
fn give_up_at(wait_ends_at: Moment, all: &Coordinator) -> Moment {
    let config = all.config();
    let deadline = config.timeout.map(|timeout| all.began_at() + timeout);
    deadline.into_iter().fold(wait_ends_at, Moment::min)
}

fn has_target(roster: &Roster, host: &str, config: &Config) -> bool {
    let is_cut = roster.total as usize > roster.members.len();
    let mut workers = roster.members.iter();
    is_cut || workers.any(|listed| config.targets.matches(host, listed.member.worker, &listed.pool))
}
