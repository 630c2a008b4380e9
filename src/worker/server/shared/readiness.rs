//! What the control thread tells the slots and the broker about the servers.

use zhit_core::protocol::message::{Demand, ServerState};

/// Whether the servers can serve new Hits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readiness {
    /// Whether one of them works.
    pub state: ServerState,
    /// Describes a problem, or is empty. One server can have a problem while another one works.
    pub trouble: String,
    /// How many Hits they can serve concurrently.
    pub places: u32,
    /// How many processes have not been confirmed to work yet.
    pub unstarted: u32,
    /// Whether `zhit serve` is exiting.
    pub is_exiting: bool,
    /// `None` if they never sleep.
    pub demand: Option<Demand>,
    /// How many servers exist, including those that are exiting. Always 0 if they never sleep.
    pub existing: usize,
}
