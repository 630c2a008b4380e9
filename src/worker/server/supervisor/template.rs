//! A template (`--preload`): a process that has loaded the code, and forks a copy for each server. See
//! src/worker/server/templates.md.
//!
//! | module | task |
//! |---|---|
//! | `loaded` | a template that takes orders, and its end |
//! | `checks` | refuses a template whose copies would disturb each other |
//! | `order` | asks for one copy, and adopts it |
//!
//! [`zhit_core::fleet`] decides when templates load, fork and end.

mod checks;
mod loaded;
mod order;

pub(super) use self::loaded::Template;
pub(super) use self::order::ForkRequest;
