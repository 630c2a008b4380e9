//! Resolves and checks the settings that commands share. A flag overrides the layout, which overrides the default.

use humantime::format_duration;
use zhit_core::protocol::Timing;

use super::CommandArgs;
use super::find::DEFAULT;
use super::flags::TimingArgs;
use crate::layout::{InvalidValue, Layout, TimingDefaults};

/// Resolves a command's heartbeat timing, and fails if the command cannot work with it.
pub(super) fn timing_of(command: &CommandArgs, layout: &Layout) -> Result<Timing, String> {
    let flags = match command {
        CommandArgs::Serve(args) => &args.timing,
        CommandArgs::Listen(args) => &args.timing,
        CommandArgs::Broker(args) => &args.timing,
        CommandArgs::Worker(args) => &args.timing,
        CommandArgs::Broadcast(args) => &args.timing,
        CommandArgs::Client(args) if !args.ends_a_hit() => &args.timing,
        // These commands ignore `patience`, so they work even with a layout that requires --patience for other
        // commands.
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

/// The heartbeat timing of a command that has no timing flags.
pub(super) fn configured_timing(layout: &Layout) -> Timing {
    resolve(&TimingArgs::default(), layout)
}

/// Checks that commands can start with this layout without any flags.
pub(super) fn check_layout(layout: &Layout) -> Result<(), InvalidValue> {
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
    let configured = layout.timing;
    let merged = TimingDefaults {
        interval: flags.interval.or(configured.interval),
        liveness: flags.liveness.or(configured.liveness),
        patience: flags.patience.or(configured.patience),
    };
    merged.resolve()
}

/// `prefix` turns a setting's name into its flag or its layout key in the error.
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
