//! Human-readable durations and counts.

use std::time::Duration;

/// A duration in at most two units, rounded down: `0.4s`, `12s`, `2m 3s`, `3h 12m`, `5d 3h`.
pub fn span(span: Duration) -> String {
    let seconds = span.as_secs();
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86400);
    match seconds {
        0..10 => format!("{seconds}.{}s", span.subsec_millis() / 100),
        10..60 => format!("{seconds}s"),
        60..3600 => format!("{minutes}m {}s", seconds % 60),
        3600..86400 => format!("{hours}h {}m", minutes % 60),
        _ => format!("{days}d {}h", hours % 24),
    }
}

/// Milliseconds with three significant digits, without the unit: `0.183`, `12.3`, `1500`.
pub fn millis(span: Duration) -> String {
    match span.as_secs_f64() * 1e3 {
        value if value < 1.0 => format!("{value:.3}"),
        value if value < 9.995 => format!("{value:.2}"),
        value if value < 99.95 => format!("{value:.1}"),
        value => format!("{value:.0}"),
    }
}

/// An amount of memory: `12 MiB`, `1.5 GiB`.
pub fn size(bytes: u64) -> String {
    match bytes.div_ceil(1 << 20) {
        mebibytes @ ..1024 => format!("{mebibytes} MiB"),
        mebibytes => format!("{}.{} GiB", mebibytes / 1024, mebibytes % 1024 * 10 / 1024),
    }
}

/// `1 worker`, `2 workers`, `2 processes`.
pub fn count(number: u64, noun: &str) -> String {
    let ending = match number {
        1 => "",
        _ if noun.ends_with('s') => "es",
        _ => "s",
    };
    format!("{number} {noun}{ending}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_at_most_two_units() {
        let shown = [0, 449, 9_999, 10_000, 59_999, 123_000, 11_520_000, 442_800_000]
            .map(Duration::from_millis)
            .map(span);
        assert_eq!(
            shown,
            ["0.0s", "0.4s", "9.9s", "10s", "59s", "2m 3s", "3h 12m", "5d 3h"]
        );
    }

    #[test]
    fn milliseconds_have_three_significant_digits() {
        let shown = [0, 9, 183, 999, 1_234, 12_345, 1_500_000]
            .map(Duration::from_micros)
            .map(millis);
        assert_eq!(shown, ["0.000", "0.009", "0.183", "0.999", "1.23", "12.3", "1500"]);
    }

    #[test]
    fn nouns_are_plural_unless_there_is_one() {
        assert_eq!(
            [0, 1, 2].map(|n| count(n, "worker")),
            ["0 workers", "1 worker", "2 workers"]
        );
        assert_eq!([1, 2].map(|n| count(n, "process")), ["1 process", "2 processes"]);
    }
}
