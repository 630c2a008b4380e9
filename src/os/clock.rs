//! The clock. Only this file reads it; all other code gets a [`Moment`].

use std::time::{Duration, SystemTime};

use rustix::time::{ClockId, clock_gettime};
use zhit_core::protocol::Moment;

/// The time since boot, including time spent suspended (`CLOCK_BOOTTIME`). This lets a process notice a suspension
/// (rule O5), and no user can set this clock.
pub fn now() -> Moment {
    let time = clock_gettime(ClockId::Boottime);
    Moment::from_micros(unsigned(time.tv_sec) * 1_000_000 + unsigned(time.tv_nsec) / 1000)
}

/// Seconds since 1970, for broker terms and for display. Users can set this clock, so do not measure durations with it.
pub fn unix_seconds() -> u64 {
    unsigned(clock_gettime(ClockId::Realtime).tv_sec)
}

/// The wall-clock time, as users see it in file listings, for example.
pub fn system_time() -> SystemTime {
    let time = clock_gettime(ClockId::Realtime);
    SystemTime::UNIX_EPOCH + Duration::new(unsigned(time.tv_sec), unsigned(time.tv_nsec) as u32)
}

/// Converts part of a clock reading. Readings are never negative, unless the realtime clock is set to a time
/// before 1970.
fn unsigned(part: i64) -> u64 {
    u64::try_from(part).unwrap_or(0)
}

/// Sleeps briefly, for polling a condition that produces no event.
#[expect(clippy::disallowed_methods, reason = "for a limited time, before there is a loop")]
pub fn pause() {
    std::thread::sleep(Duration::from_millis(5));
}
