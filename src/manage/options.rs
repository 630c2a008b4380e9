//! The options of the commands that change a cluster, without clap.

use std::time::Duration;

use zhit_core::protocol::HitId;
use zhit_core::protocol::mesh::LayoutDigest;

use crate::runtime::RuntimePath;

/// What the command changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Ends a Hit (`zhit client --close ID`).
    Close(HitId),
    /// Makes hosts read the layout again (`zhit reload`).
    Reload(ReloadOptions),
    /// Stops routing new Hits to the target's host, and waits for the running ones (`zhit drain`).
    Drain(DrainOptions),
    /// Ends the drain of the target's host (`zhit resume`).
    Resume,
}

impl Operation {
    /// The name of its command.
    pub const fn command(&self) -> &'static str {
        match self {
            Self::Close(_) => "client",
            Self::Reload(_) => "reload",
            Self::Drain(_) => "drain",
            Self::Resume => "resume",
        }
    }
}

/// How a reload treats whatever it has left out or not done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    /// It only prints notes (`--no-strict`).
    Off,
    /// It fails, except for the omissions of an ordinary reload.
    Default,
    /// It waits for trials, and fails for any omission (`--strict`).
    Full,
}

/// The options of `zhit reload`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReloadOptions {
    /// The hosts to reload, in order. `None` means all hosts.
    pub hosts: Option<Vec<String>>,
    /// Whether the user named `hosts`. If not, they consist of this host.
    pub names_hosts: bool,
    /// The hosts that a reload of all hosts skips.
    pub except: Vec<String>,
    /// Replace only the servers whose settings have changed.
    pub is_layout_only: bool,
    /// Admit a release that can break its callers.
    pub allows_breaking: bool,
    /// Which omissions make the reload fail.
    pub strictness: Strictness,
    /// How long to wait for each host.
    pub wait: Duration,
    /// The hash of the command's own layout.
    pub layout: LayoutDigest,
}

impl ReloadOptions {
    /// Whether each host's new servers must pass their trials.
    pub(super) const fn waits_for_trials(&self) -> bool {
        self.hosts.is_none() || matches!(self.strictness, Strictness::Full)
    }
}

/// The options of `zhit drain`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrainOptions {
    /// Drain the host even if it has the last slots of a pool.
    pub is_forced: bool,
    /// Fail if anything keeps running, or the drain could not be stored.
    pub is_strict: bool,
    /// The runtime directory of this user's Python pools, if they have a cluster of their own.
    pub python_pools: Option<RuntimePath>,
    /// How long to wait for running Hits; `None` to wait indefinitely.
    pub wait: Option<Duration>,
}
