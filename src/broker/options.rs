//! The options of a broker.

use std::time::Duration;

use zhit_core::protocol::Timing;

use crate::layout::{Layout, PlaceInCluster};
use crate::leadership::Origin;

/// The options of `zhit broker`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerOptions {
    /// Whether a worker or a user started this broker.
    pub origin: Origin,
    /// The host and its runtime directory.
    pub place: PlaceInCluster,
    /// The heartbeat interval, and how much silence counts as a failure.
    pub timing: Timing,
    /// How long an exiting broker waits for running Hits to finish when there is no worker to start a replacement.
    pub grace: Duration,
    /// The hosts of the cluster, and their permissions.
    pub layout: Layout,
}
