//! Resolves the settings that commands share, and checks them. A flag comes first, then the layout, then the default.

use humantime::format_duration;
use zhit_core::protocol::{Timing, limits};

use super::CommandArgs;
use super::find::DEFAULT;
use super::flags::TimingArgs;
use crate::layout::{Layout, Misplaced};

/// The heartbeats of a command, or why it cannot work with them.
pub(super) fn timing_of(command: &CommandArgs, layout: &Layout) -> Result<Timing, String> {
    let flags = match command {
        CommandArgs::Serve(args) => &args.timing,
        CommandArgs::Listen(args) => &args.timing,
        CommandArgs::Broker(args) => &args.timing,
        CommandArgs::Worker(args) => &args.timing,
        CommandArgs::Broadcast(args) => &args.timing,
        CommandArgs::Client(args) if !args.ends_a_hit() => &args.timing,
        // These do not use the patience, so they also work with a layout whose other commands need a --patience.
        CommandArgs::Client(args) => return Ok(resolve(&args.timing, layout)),
        CommandArgs::Ping(_)
        | CommandArgs::Top(_)
        | CommandArgs::Metrics(_)
        | CommandArgs::Reload(_)
        | CommandArgs::Drain(_)
        | CommandArgs::Resume(_)
        | CommandArgs::Check(_)
        | CommandArgs::Completions(_)
        | CommandArgs::Keygen(_) => return Ok(configured_timing(layout)),
    };
    let timing = resolve(flags, layout);
    check(timing, "--").map(|()| timing)
}

/// The heartbeats of a command without flags for them.
pub(super) fn configured_timing(layout: &Layout) -> Timing {
    resolve(&TimingArgs::default(), layout)
}

/// Checks that commands start with this layout, if they have no flags.
pub(super) fn check_layout(layout: &Layout) -> Result<(), Misplaced> {
    let key = if layout.timing.patience.is_some() {
        "patience"
    } else {
        "interval"
    };
    check(configured_timing(layout), "timing.").map_err(|cause| (vec!["timing".to_owned(), key.to_owned()], cause))
}

/// The pool of a client, broadcast or ping without `--pool`.
pub(super) fn default_pool(layout: &Layout) -> String {
    layout.client.pool.clone().unwrap_or_else(|| DEFAULT.to_owned())
}

fn resolve(flags: &TimingArgs, layout: &Layout) -> Timing {
    let (configured, default) = (layout.timing, Timing::default());
    let liveness = flags.liveness.or(configured.liveness).unwrap_or(default.liveness);
    Timing {
        interval: flags.interval.or(configured.interval).unwrap_or(default.interval),
        liveness: liveness.max(limits::LIVENESS_MIN),
        patience: flags.patience.or(configured.patience).unwrap_or(default.patience),
    }
}

/// In the error, `prefix` turns the name of a setting into that of its flag or its key.
fn check(timing: Timing, prefix: &str) -> Result<(), String> {
    if timing.patience >= timing.interval {
        return Ok(());
    }
    let [patience, interval] = [timing.patience, timing.interval].map(format_duration);
    Err(format!(
        "{prefix}patience {patience} is shorter than {prefix}interval {interval}: processes send heartbeats once per interval; choose a \
         longer {prefix}patience"
    ))
}
