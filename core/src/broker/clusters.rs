//! Notices messages from processes whose layout names another cluster, as after copying a layout without changing its
//! ports.
//!
//! The broker still serves them, because a guest's layout may use any name.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Notice, Shared};
use crate::protocol::Moment;

/// The minimum time between two log messages about the same cluster.
const LOG_PAUSE: Duration = Duration::from_secs(600);

/// The maximum number of clusters logged per [`LOG_PAUSE`]. A limit is needed because senders can make up names.
const LOGGED_MAX: usize = 16;

#[derive(Clone, Debug, Default)]
pub(super) struct Clusters {
    /// The name of this broker's cluster, or empty if unknown.
    pub(super) own: String,
    logged_at: BTreeMap<String, Moment>,
}

impl Clusters {
    /// Whether a sender belongs to another cluster. A sender that names none, such as a process of this host, does not.
    pub(super) fn is_other(&self, cluster: &str) -> bool {
        !cluster.is_empty() && !self.own.is_empty() && cluster != self.own
    }

    /// Logs that `sender` belongs to another cluster, unless that cluster was logged recently.
    pub(super) fn log(&mut self, shared: &mut Shared, sender: &str, cluster: &str) {
        self.logged_at.retain(|_, at| shared.now.since(*at) < LOG_PAUSE);
        if self.logged_at.len() >= LOGGED_MAX || self.logged_at.contains_key(cluster) {
            return;
        }
        self.logged_at.insert(cluster.to_owned(), shared.now);
        let notice = Notice::OtherCluster {
            own: self.own.clone(),
            other: cluster.to_owned(),
        };
        shared.log(sender, Some(notice));
    }
}
