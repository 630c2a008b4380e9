//! The default for `--exit-wait`, and the warnings about a program that ends badly after its last reply.
//!
//! Its client may have returned by then, so only the log can tell that the program did not save its work.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use humantime::format_duration;
use tracing::warn;

use crate::os::clock;
use crate::os::flood::may_log_line;

/// Long enough for an interpreter to exit, but short enough that a program that never exits does not block its slot for
/// long.
pub(super) const DEFAULT: Duration = Duration::from_secs(1);

static FIRST_WARNING: OnceLock<String> = OnceLock::new();

/// Logs that zhit has to stop the program with this name, which has outlived its `exit_wait`.
pub(super) fn warn_of_stop(name: &str, exit_wait: Option<Duration>) {
    static HAS_EXPLAINED_DEFAULT: AtomicBool = AtomicBool::new(false);
    let stopped = format!("zhit stopped {name}, because the program kept running after the end of its input");
    match exit_wait {
        // The user has said that the program never exits by itself.
        Some(Duration::ZERO) => {}
        Some(limit) => warn_of_end(format!(
            "{stopped}; it may not have saved its work within --exit-wait ({})",
            format_duration(limit)
        )),
        None if HAS_EXPLAINED_DEFAULT.swap(true, Ordering::Relaxed) => {}
        None => {
            let warning = format!(
                "{stopped}; raise --exit-wait if it needs more than {} to finish, or set it to 0 if it never exits by itself",
                format_duration(DEFAULT)
            );
            warn!("{warning}");
            FIRST_WARNING.get_or_init(|| warning);
        }
    }
}

/// Logs a warning that every Hit can cause, at a bounded rate.
pub(super) fn warn_of_end(warning: String) {
    if may_log_line(clock::now()) {
        warn!("{warning}");
    }
    FIRST_WARNING.get_or_init(|| warning);
}

/// The first of these warnings, if there was one. Commands that have no log print it themselves.
pub fn exit_warning() -> Option<&'static str> {
    FIRST_WARNING.get().map(String::as_str)
}
