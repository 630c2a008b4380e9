//! Flags that several commands share.
//!
//! A doc comment on a struct of flags would replace the help of its command, so these structs have plain comments. `-h` leaves out
//! the flags with `hide_short_help`.

mod hit;
mod json;
mod listener;
mod marks;
mod sandbox;
mod timing;
mod worker;

pub(super) use hit::HitArgs;
pub(super) use json::JsonArgs;
pub(super) use listener::ListenerArgs;
pub(super) use marks::MarkArgs;
pub(super) use sandbox::SandboxArgs;
pub(super) use timing::TimingArgs;
pub(super) use worker::{SlotArgs, absolute};
