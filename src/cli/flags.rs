//! Flags that several commands share.
//!
//! A doc comment on a struct of flags would replace the help of its command, so these structs use plain comments. `-h`
//! omits the flags marked `hide_short_help`.

mod hit;
mod json;
mod listener;
mod settings;
mod timing;

pub(super) use hit::HitArgs;
pub(super) use json::JsonArgs;
pub(super) use listener::ListenerArgs;
pub(super) use settings::{HasSettings, SettingArgs, of_started_server};
pub(super) use timing::TimingArgs;
