//! Names, numbers, durations and sizes in layouts and options. `addresses.rs` has the addresses.

use std::time::Duration;

use zhit_core::key::{BadKey, PublicKey};
use zhit_core::protocol::ids::is_name;
use zhit_core::protocol::limits::{COPROCESS_REQUEST_BYTES_MAX, NAME_BYTES_MAX, TTL_MAX};
use zhit_core::text::{Choice, quoted};

use super::kind::Kind;
use super::{DURATION_MAX, DURATION_MIN, INTERVAL_MIN};

/// A whole number from `LEAST` to `MOST`.
#[derive(Debug)]
pub struct Count<const LEAST: u32, const MOST: u32>;

impl<const LEAST: u32, const MOST: u32> Kind for Count<LEAST, MOST> {
    type Value = u32;
    const EXPECTED: &'static str = "a whole number";
    fn parse(text: &str) -> Result<u32, String> {
        let number = text.parse().ok().filter(|number| (LEAST..=MOST).contains(number));
        number.ok_or_else(|| {
            format!(
                "invalid number {}: write a whole number from {LEAST} to {MOST}",
                quoted(text)
            )
        })
    }
}

/// A whole number that is not zero.
pub type AtLeastOne = Count<1, { u32::MAX }>;

/// Number of heartbeats that may be missed.
pub type Liveness = Count<1, 1000>;

/// A name of a cluster, host, pool, guest or tag.
#[derive(Debug)]
pub struct Name;

impl Kind for Name {
    type Value = String;
    const EXPECTED: &'static str = "a name";
    const IS_LITERAL: bool = true;
    fn parse(text: &str) -> Result<String, String> {
        if is_name(text) {
            return Ok(text.to_owned());
        }
        Err(format!(
            "invalid name {}: use 1 to {NAME_BYTES_MAX} letters (a-z, A-Z), digits, '.', '_' or '-', and do not start with '.' or '-'",
            quoted(text)
        ))
    }
}

/// A boolean. YAML 1.1, which many other programs use, also accepts spellings such as `yes` and `on`.
impl Kind for bool {
    type Value = Self;
    const EXPECTED: &'static str = "true or false";
    const IS_LITERAL: bool = true;
    fn parse(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" => Ok(true),
            "false" | "no" | "off" => Ok(false),
            _ => Err(format!("invalid value {}: write true or false", quoted(text))),
        }
    }
}

/// A duration with its unit, from `LEAST` to `MOST` milliseconds. If `OR_ZERO`, it can also be zero.
#[derive(Debug)]
pub struct Time<const LEAST: u64, const MOST: u64, const OR_ZERO: bool>;

/// A duration that is not zero.
pub type Span = Time<{ millis(DURATION_MIN) }, { millis(DURATION_MAX) }, false>;

/// A duration for which zero means "not at all".
pub type SpanOrZero = Time<{ millis(DURATION_MIN) }, { millis(DURATION_MAX) }, true>;

/// A heartbeat interval, or how long a Hit outlives its silent client.
pub type Period = Time<{ millis(INTERVAL_MIN) }, { millis(TTL_MAX) }, false>;

/// How long a session outlives its connection.
pub type SessionTtl = Time<{ millis(DURATION_MIN) }, { millis(TTL_MAX) }, false>;

const fn millis(span: Duration) -> u64 {
    span.as_millis() as u64
}

impl<const LEAST: u64, const MOST: u64, const OR_ZERO: bool> Time<LEAST, MOST, OR_ZERO> {
    fn within_bounds(span: Duration) -> Result<Duration, String> {
        let (least, most) = (Duration::from_millis(LEAST), Duration::from_millis(MOST));
        if span > most {
            Err(match most.as_secs() / 3600 {
                hours @ ..=24 => format!("is too long: the maximum is {hours}h"),
                hours => format!("is too long: the maximum is {}d", hours / 24),
            })
        } else if span < least && !(OR_ZERO && span.is_zero()) {
            let least = humantime::format_duration(least);
            Err(format!("is too short: the minimum is {least}"))
        } else {
            Ok(span)
        }
    }
}

/// Parses a duration of any length.
///
/// # Errors
/// If the text is invalid or its unit is easy to misread. The error says what to write instead.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let number = text.trim_start_matches('+');
    if !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        // Zero is the same in every unit.
        if number.parse() == Ok(0.0_f64) {
            return Ok(Duration::ZERO);
        }
        return Err(format!("{} has no unit: write 5s, 250ms or 2m", quoted(text)));
    }
    let parse =
        |text: &str| humantime::parse_duration(text).or_else(|_| humantime::parse_duration(&text.to_lowercase()));
    let minutes = text.replace('M', "m");
    if text.split(|c: char| !c.is_alphabetic()).any(|unit| unit == "M") && parse(&minutes).is_ok() {
        return Err(format!(
            "{} has the unit M, which means months: write {} for minutes, or {} for months",
            quoted(text),
            quoted(&minutes),
            quoted(&text.replace('M', "months"))
        ));
    }
    parse(text).map_err(|_| format!("invalid duration {}: write 5s, 250ms or 2m", quoted(text)))
}

impl<const LEAST: u64, const MOST: u64, const OR_ZERO: bool> Kind for Time<LEAST, MOST, OR_ZERO> {
    type Value = Duration;
    const EXPECTED: &'static str = "a duration, such as 5s, 250ms or 2m";

    fn parse(text: &str) -> Result<Duration, String> {
        let span = parse_duration(text)?;
        Self::within_bounds(span).map_err(|cause| format!("{} {cause}", quoted(text)))
    }

    /// `5M` used to mean five months.
    fn stored(text: &str) -> Option<Duration> {
        let span = humantime::parse_duration(text).ok()?;
        Self::within_bounds(span).ok()
    }
}

impl Kind for PublicKey {
    type Value = Self;
    const EXPECTED: &'static str = "a public key, which begins with zhit1";
    fn read(text: &str) -> Result<Self, String> {
        text.parse().map_err(|error: BadKey| error.to_string())
    }
}

/// The advice for an invalid size.
const NO_SIZE: &str = "write a number of bytes, such as 1048576, 64KiB, 10MiB or 1GB";

/// Parses a number of bytes, such as `1048576`, `64KiB` or `1.5GB`. A part of a byte is dropped.
///
/// # Errors
/// If the text is not a size. The error describes the expected form.
pub fn parse_bytes(text: &str) -> Result<u64, &'static str> {
    let digits = text.len() - text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.').len();
    let (number, unit) = text.split_at(digits);
    let factor: u64 = match unit.trim_start().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        "kib" | "ki" => 1 << 10,
        "mib" | "mi" => 1 << 20,
        "gib" | "gi" => 1 << 30,
        "tib" | "ti" => 1 << 40,
        "k" if !number.is_empty() => return Err("K could mean KiB or KB; write one of these"),
        "m" if !number.is_empty() => return Err("M could mean MiB or MB; write one of these"),
        "g" if !number.is_empty() => return Err("G could mean GiB or GB; write one of these"),
        _ => return Err(NO_SIZE),
    };
    let (whole, fraction) = match number.split_once('.') {
        None => (number, ""),
        // Without a unit, `1.000` is more likely a thousand bytes than one.
        Some((_, fraction)) if factor == 1 || fraction.is_empty() || fraction.contains('.') => return Err(NO_SIZE),
        Some(parts) => parts,
    };
    // From the last digit to the first, which is exact and cannot overflow.
    let digits = fraction.bytes().rev().map(|digit| u64::from(digit - b'0'));
    let part = digits.fold(0, |lower, digit| (digit * factor + lower) / 10);
    let whole: Option<u64> = whole.parse().ok();
    whole
        .and_then(|whole| whole.checked_mul(factor)?.checked_add(part))
        .ok_or(NO_SIZE)
}

/// The size limit for one request to a co-process.
pub(super) struct FrameBytes;

impl Kind for FrameBytes {
    type Value = usize;
    const EXPECTED: &'static str = "a number of bytes, such as 4MiB or 65536";
    fn parse(text: &str) -> Result<usize, String> {
        let bytes = parse_bytes(text).map_err(|expected| format!("invalid size {}: {expected}", quoted(text)))?;
        if !(1..=COPROCESS_REQUEST_BYTES_MAX).contains(&bytes) {
            return Err(format!(
                "invalid size {}: a request to an interactive program can range from 1 byte to {}MiB",
                quoted(text),
                COPROCESS_REQUEST_BYTES_MAX >> 20
            ));
        }
        Ok(bytes as usize)
    }
}

/// A server's memory limit.
pub struct MemoryBytes;

impl Kind for MemoryBytes {
    type Value = u64;
    const EXPECTED: &'static str = "an amount of memory, such as 500MiB or 2GiB";
    fn parse(text: &str) -> Result<u64, String> {
        let bytes = parse_bytes(text).map_err(|expected| format!("invalid size {}: {expected}", quoted(text)))?;
        if bytes < 1_000_000 {
            return Err(format!(
                "invalid size {}: each process needs more than 1MB; write a unit, such as 500MiB",
                quoted(text)
            ));
        }
        Ok(bytes)
    }
}

/// One of the named values of `C`.
pub struct OneOf<C>(std::marker::PhantomData<C>);

impl<C: Choice> Kind for OneOf<C> {
    type Value = C;
    const EXPECTED: &'static str = "a single name";
    fn parse(text: &str) -> Result<C, String> {
        C::named(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_may_have_a_fraction_as_zhit_prints_it() {
        assert_eq!(parse_bytes(&zhit_core::text::human::size(3 << 29)), Ok(3 << 29));
        for (text, bytes) in [
            ("0.1GB", 100_000_000),
            ("2.675kb", 2675),
            ("0.3KiB", 307),
            ("1.99999999999999999999999999999999TiB", (2 << 40) - 1),
            ("64KiB", 65536),
        ] {
            assert_eq!(parse_bytes(text), Ok(bytes), "{text}");
        }
        for text in ["1.5", "1.000B", "1.GiB", ".5GiB", "1.2.3MB", "1,5GiB", "18446744.1TB"] {
            assert_eq!(parse_bytes(text), Err(NO_SIZE), "{text}");
        }
        assert_eq!(parse_bytes("1.5G"), parse_bytes("1G"));
    }
}
