//! Logs what the state machine notices about other hosts and listeners.

use tracing::{info, warn};
use zhit_core::broker::Notice;
use zhit_core::text::human::span;
use zhit_core::text::one_line;

use crate::os::{clock, flood};

/// Logs an event about another host or a listener. Some lines are rate-limited, because any process that can connect
/// can claim to be a host and change its claim each time.
pub(super) fn log_notice(host: &str, notice: &Notice) {
    match notice {
        Notice::Replaced(_) | Notice::OtherLayout if !flood::may_log_line(clock::now()) => {}
        Notice::Joined(term) => info!("host {host} is reachable (term {term})"),
        Notice::Replaced(term) => info!("host {host} has a new broker (term {term})"),
        Notice::Expired(silent) => warn!(
            "host {host} is unreachable: its broker has not answered for {}",
            span(*silent)
        ),
        // Every correct rollout causes this. `zhit reload` and `zhit ping` report a difference that lasts.
        Notice::OtherLayout => info!(
            "host {host} has a different layout: that is normal until a reload has reached all hosts; otherwise compare the files"
        ),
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
        Notice::ListenerStopped(pid) => warn!(
            "the listener at {} has stopped responding; continue it (kill -CONT {pid}), or restart it",
            one_line(host)
        ),
        Notice::Dropped(error) => flood::warn_dropped(clock::now(), host, error),
    }
}
