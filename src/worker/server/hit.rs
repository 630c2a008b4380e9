//! The part of a server's Hit that runs on a slot's thread.
//!
//! | module | task |
//! |---|---|
//! | `claim` | holds a Hit's place in a server, connects to it, and reports how the server behaves |
//! | `connection`, `line` | serve the Hit over that connection, as [`zhit_core::dialogue`] decides |
//! | `loan` | lends the caller's connection to the server, as [`zhit_core::lender`] decides |

pub(super) mod claim;
pub(super) mod connection;
mod line;
pub mod loan;
