//! The flags for the Hits that a client or a listener opens.

use std::time::Duration;

use clap::Args;
use zhit_core::protocol::Timing;
use zhit_core::relay::hosts_in_turn;
use zhit_core::session::{Config, Hosts};

use crate::cli::settings::default_pool;
use crate::cli::values;
use crate::layout::{Kind as _, Layout, Period, PlaceInCluster, Span, SpanOrZero};
use crate::net::OtherBrokers;

#[derive(Debug, Args)]
pub(in crate::cli) struct HitArgs {
    /// How long to wait for a slot [default: the layout's, or 5s to find a worker and then no limit]
    #[arg(long, value_name = "TIME", value_parser = SpanOrZero::read)]
    pub(in crate::cli) wait: Option<Duration>,
    /// Deadline for each request [default: the layout's, or none]
    ///
    /// It covers only the requests that pass through this command. To limit every caller of a pool, set limits.timeout
    /// in the layout.
    #[arg(long, value_name = "TIME", value_parser = Span::read)]
    pub(in crate::cli) timeout: Option<Duration>,
    /// Free the slot if the client is silent for this long [default: the layout's, or 15s]
    ///
    /// The client sends heartbeats while it waits. If a client on the slot's host exits, the slot is freed immediately.
    #[arg(hide_short_help = true, long, value_name = "TIME", value_parser = Period::read)]
    pub(in crate::cli) ttl: Option<Duration>,
    /// Name for the Hit, shown in zhit ping --hits and in logs
    #[arg(hide_short_help = true, long, value_name = "TEXT", value_parser = values::label)]
    label: Option<String>,
}

impl HitArgs {
    /// The options for this pool's Hits, taken from these flags, the layout or the defaults.
    pub(in crate::cli) fn config(
        &self,
        pool: Option<&str>,
        place: &PlaceInCluster,
        timing: Timing,
        others: &OtherBrokers,
        layout: &Layout,
    ) -> Config {
        let defaults = Config::with_timing(timing);
        Config {
            pool: pool.map_or_else(|| default_pool(layout), str::to_owned),
            label: self.label.clone().unwrap_or_default(),
            wait: self.wait.or(layout.client.wait),
            ttl: self.ttl.or(layout.client.ttl).unwrap_or(defaults.ttl),
            timeout: self.timeout.or(layout.client.timeout),
            hosts: Hosts {
                here: place.host.clone(),
                others: hosts_in_turn(&place.host, others).cloned().collect(),
                may_join: others.may_change(),
                only: None,
            },
            ..defaults
        }
    }
}
