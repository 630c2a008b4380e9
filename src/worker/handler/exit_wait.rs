//! The default for `--exit-wait`, and the one-time warning that a program exceeded it.

use std::sync::OnceLock;
use std::time::Duration;

use humantime::format_duration;
use tracing::warn;

/// Long enough for an interpreter to exit, but short enough that a program that never exits does not block its slot for
/// long.
pub(super) const DEFAULT: Duration = Duration::from_secs(1);

static WARNING: OnceLock<String> = OnceLock::new();

/// Logs that zhit had to stop the program with this name, unless this process has already done so.
pub(super) fn warn_once(name: &str) {
    let warning = format!(
        "zhit stopped {name}, because the program kept running after the end of its input; raise --exit-wait if it needs more than {} to \
         finish, or set it to 0 if it never exits by itself",
        format_duration(DEFAULT)
    );
    if WARNING.set(warning.clone()).is_ok() {
        warn!("{warning}");
    }
}

/// The warning from `warn_once`, if it was issued. Commands that have no log print it themselves.
pub fn exit_wait_warning() -> Option<&'static str> {
    WARNING.get().map(String::as_str)
}
