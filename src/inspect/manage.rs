//! The commands that change a running cluster: `zhit reload`, `drain`, `resume` and `client --close ID`.
//!
//! `orders` delivers an operator's order to the broker of one host. Each command then waits for the order to take effect.

pub(super) mod close;
pub(super) mod drain;
mod orders;
pub(super) mod reload;
