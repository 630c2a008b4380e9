//! The heartbeat flags. `settings.rs` resolves them.

use std::time::Duration;

use clap::Args;

use crate::layout::{Kind as _, Liveness, Period, Span};

/// The help heading for these flags.
const HEARTBEATS: &str = "Heartbeats";

#[derive(Debug, Default, Args)]
pub(in crate::cli) struct TimingArgs {
    /// Time between heartbeats [default: the layout's, or 1s]
    #[arg(long, value_name = "TIME", value_parser = Period::read)]
    #[arg(hide_short_help = true, help_heading = HEARTBEATS)]
    pub(in crate::cli) interval: Option<Duration>,
    /// Number of missed heartbeats after which a process counts as silent [default: the layout's, or 3]
    ///
    /// A silent worker receives no new Hits. The effective minimum is 2.
    #[arg(long, value_name = "N", value_parser = Liveness::read)]
    #[arg(hide_short_help = true, help_heading = HEARTBEATS)]
    pub(in crate::cli) liveness: Option<u32>,
    /// How long to wait for an overdue answer before reporting a hang [default: the layout's, or 5s]
    ///
    /// A slot still responds while its program is busy.
    #[arg(long, value_name = "TIME", value_parser = Span::read)]
    #[arg(hide_short_help = true, help_heading = HEARTBEATS)]
    pub(in crate::cli) patience: Option<Duration>,
}
