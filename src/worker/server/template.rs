//! A template (`--preload`): a process that has loaded the code, and forks a copy for each server. docs/sockets.md has the protocol.
//!
//! | module | task |
//! |---|---|
//! | `loaded` | a template that takes orders, and its end |
//! | `checks` | refuses a template whose copies would disturb each other |
//! | `order` | asks for one copy, and adopts it |
//!
//! While a template loads, it is the process of the first server that needs it. So it fails and hangs like any other start.

mod checks;
mod loaded;
mod order;

pub(super) use self::loaded::Template;
pub(super) use self::order::{Awaited, Order};
