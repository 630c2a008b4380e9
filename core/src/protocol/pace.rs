//! Limits the data in flight to what the route carries in half a second (rule S5), using acknowledgements to measure
//! the route's speed.
//!
//! Sockets accept more than a slow route can carry. Without this limit, a CLOSE or KEEPALIVE would wait behind up to 4
//! MiB of data. This does not replace the congestion control of TCP.

use std::time::Duration;

use super::limits::{
    CHUNK_BYTES_MAX, RESEND_AFTER, TTL, UNDER_WAY, UNDER_WAY_BYTES_FIRST, UNDER_WAY_BYTES_MIN, WINDOW_BYTES,
};
use super::time::Moment;

/// After one measurement, the limit grows at most by this factor.
const GROWTH_MAX: u64 = 2;

/// Bytes that were in flight at the same time. Their acknowledgement reveals the speed of the route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Flight {
    began_at: Moment,
    /// Positions in the stream: `from` is the first byte without an acknowledgement, and `until` the first byte that
    /// was not sent.
    from: u64,
    until: u64,
}

/// The limit, and the current measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pace {
    bytes_max: u64,
    flight: Option<Flight>,
    /// How long the slowest bytes took to be acknowledged. The estimate decays slowly, because other streams may soon
    /// use the route again.
    round_trip_micros: u64,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            bytes_max: UNDER_WAY_BYTES_FIRST,
            flight: None,
            round_trip_micros: 0,
        }
    }
}

impl Pace {
    /// Time without progress after which the sender sends the data again.
    pub(super) fn resend_after(&self) -> Duration {
        RESEND_AFTER.max(Duration::from_micros(self.round_trip_micros * 2))
    }

    /// Starts again with the lowest limit, because the route may be broken. The next attempt waits twice as long.
    pub(super) fn slow_down(&mut self) {
        *self = Self {
            bytes_max: UNDER_WAY_BYTES_MIN,
            flight: None,
            round_trip_micros: self.resend_after().min(TTL).as_micros() as u64,
        };
    }

    /// Drops the current measurement, because its bytes are sent again, perhaps on another route.
    pub(super) const fn restart(&mut self) {
        self.flight = None;
    }

    /// The maximum number of bytes in flight.
    pub(super) const fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// The maximum packet size. It is half of the limit, so that the next packet is in flight while the receiver
    /// acknowledges this one.
    pub(super) fn packet_bytes_max(&self) -> usize {
        (self.bytes_max / 2).min(CHUNK_BYTES_MAX as u64) as usize
    }

    /// Records that a packet was sent. The bytes from position `acked` up to `sent` are in flight.
    pub(super) fn on_sent(&mut self, now: Moment, acked: u64, sent: u64) {
        self.flight.get_or_insert(Flight {
            began_at: now,
            from: acked,
            until: sent,
        });
    }

    /// Records that the bytes before position `acked` arrived. Those up to `sent` are still in flight.
    pub(super) fn on_acked(&mut self, now: Moment, acked: u64, sent: u64) {
        let Some(flight) = self.flight.filter(|flight| flight.until <= acked) else {
            return;
        };
        let took_micros = now.as_micros().saturating_sub(flight.began_at.as_micros()).max(1);
        self.round_trip_micros = took_micros.max(self.round_trip_micros * 7 / 8);
        // With few bytes in flight, the result reflects how often the program writes rather than the speed of the
        // route. In that case the limit can only grow.
        let is_filled = (flight.until - flight.from) * 2 >= self.bytes_max;
        if is_filled || self.bytes_max < WINDOW_BYTES {
            let carried = (acked - flight.from) * UNDER_WAY.as_micros() as u64 / took_micros;
            // A buffer along the route may have absorbed these bytes instantly, so the limit grows gradually.
            let most = (self.bytes_max * GROWTH_MAX).min(WINDOW_BYTES);
            let least = if is_filled { UNDER_WAY_BYTES_MIN } else { self.bytes_max };
            self.bytes_max = carried.clamp(least, most);
        }
        self.flight = (sent > acked).then_some(Flight {
            began_at: now,
            from: acked,
            until: sent,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a new stream on a route of this speed. Returns the data in flight after `seconds`.
    fn under_way_after(seconds: u64, bytes_per_second: u64, delay: Duration, pace: &mut Pace) -> u64 {
        let (mut now, mut acked, mut sent) = (Moment::from_micros(1), 0, 0);
        pace.flight = None;
        let until = now + Duration::from_secs(seconds);
        // The packets in flight: when each is acknowledged, and its last position.
        let mut packets = std::collections::VecDeque::new();
        let mut free_at = now;
        let mut most = 0;
        while now < until {
            while sent - acked < pace.bytes_max() {
                let length = pace.packet_bytes_max() as u64;
                sent += length;
                pace.on_sent(now, acked, sent);
                free_at = free_at.max(now) + Duration::from_micros(length * 1_000_000 / bytes_per_second);
                packets.push_back((free_at + delay, sent));
            }
            most = sent - acked;
            let (at, position) = packets.pop_front().expect("something is under way");
            (now, acked) = (at, position);
            pace.on_acked(now, acked, sent);
        }
        most
    }

    #[test]
    fn half_a_second_of_data_is_under_way() {
        for bytes_per_second in [64_000, 200_000, 1_000_000] {
            let mut pace = Pace::default();
            let under_way = under_way_after(20, bytes_per_second, Duration::from_millis(20), &mut pace);
            let span = under_way as f64 / bytes_per_second as f64;
            assert!(
                (0.4..1.0).contains(&span),
                "{span} s at {bytes_per_second} bytes a second"
            );
        }
    }

    #[test]
    fn a_fast_route_has_the_whole_window_after_a_few_acknowledgements() {
        let (mut pace, mut sent) = (Pace::default(), 0);
        for flight in 0..6 {
            let at = Moment::from_micros(1 + flight * 300);
            let acked = sent;
            sent += pace.bytes_max();
            pace.on_sent(at, acked, sent);
            pace.on_acked(at + Duration::from_micros(300), sent, sent);
        }
        assert_eq!(pace.bytes_max(), WINDOW_BYTES);
    }

    #[test]
    fn a_route_that_slows_down_gets_less() {
        let mut pace = Pace::default();
        under_way_after(2, 100_000_000, Duration::from_millis(1), &mut pace);
        assert_eq!(pace.bytes_max(), WINDOW_BYTES);
        let under_way = under_way_after(120, 200_000, Duration::from_millis(1), &mut pace);
        assert!(under_way < 200_000, "{under_way}");
    }

    #[test]
    fn small_requests_do_not_make_a_route_look_slow() {
        let mut pace = Pace::default();
        for request in 0..100 {
            let (at, from) = (Moment::from_micros(1 + request * 1_000_000), request * 100);
            pace.on_sent(at, from, from + 100);
            pace.on_acked(at + Duration::from_millis(20), from + 100, from + 100);
        }
        assert_eq!(pace.bytes_max(), UNDER_WAY_BYTES_FIRST);
    }
}
