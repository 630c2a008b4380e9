//! Remembers for how long a service has been failing to start. Each attempt is a new process, so this needs a file.
//!
//! The layout may be what is broken, so the file cannot be in a host's directory. Each socket has one in the base.

use std::fs::File;
use std::io::Read as _;
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{AtFlags, CWD, Mode, OFlags, openat, unlinkat};
use xxhash_rust::xxh3::xxh3_64;
use zhit_core::protocol::Moment;

use super::dir::{RuntimePath, open_level};

/// Failures that lie further apart are unrelated. Service managers usually retry within seconds.
const GAP_MAX: Duration = Duration::from_secs(60);

/// Records that a start on the socket with this address has failed, and returns the time since the first failure of
/// the series. Returns `None` if the base is unusable.
pub fn record_failed_start(address: &str, now: Moment) -> Option<Duration> {
    let (base, name) = locate(address)?;
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut file = File::from(openat(base.as_fd(), name, flags, Mode::RUSR | Mode::WUSR).ok()?);
    let mut text = String::new();
    let first = file
        .read_to_string(&mut text)
        .ok()
        .and_then(|_| first_failure(&text, now));
    let first = first.unwrap_or(now);
    let text = format!("{:020} {:020}\n", first.as_micros(), now.as_micros());
    file.write_all_at(text.as_bytes(), 0).ok()?;
    Some(now.since(first))
}

/// Ends the series, because a start has worked.
pub fn forget_failed_starts(address: &str) {
    if let Some((base, name)) = locate(address) {
        let _ = unlinkat(base.as_fd(), name, AtFlags::empty());
    }
}

/// The base, and the name of this socket's file in it.
fn locate(address: &str) -> Option<(Arc<File>, String)> {
    let place = RuntimePath::from_env("default", "any").ok()?;
    let base = open_level(CWD, place.base().as_os_str(), place.base(), true).ok()??;
    Some((base, format!(".failed-start-{:016x}", xxh3_64(address.as_bytes()))))
}

/// The start of the series that the file describes, if a failure at `now` continues it. Times from before a reboot may
/// lie in the future.
fn first_failure(text: &str, now: Moment) -> Option<Moment> {
    let (first, last) = text.trim_end().split_once(' ')?;
    let (first, last) = (first.parse().ok()?, Moment::from_micros(last.parse().ok()?));
    (last <= now && now.since(last) <= GAP_MAX).then(|| Moment::from_micros(first))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_failure_continues_a_series() {
        let at = |seconds: u64| Moment::from_micros(seconds * 1_000_000);
        let series = "5000000 9000000\n";
        assert_eq!(first_failure(series, at(10)), Some(at(5)));
        assert_eq!(first_failure(series, at(70)), None);
        assert_eq!(first_failure(series, at(8)), None);
        assert_eq!(first_failure("", at(10)), None);
    }
}
