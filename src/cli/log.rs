//! The logs of brokers, workers and listeners.

use std::fmt;
use std::io::{self, Write};

use tracing::{Level, warn};
use tracing_subscriber::Layer as _;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use zhit_core::text::{one_line, quoted, value, without_secrets};

use super::verbose::Verbosity;
use crate::os::clock;
use crate::term;
use crate::term::log::{FOREGROUND, Log, SERVER_OUTPUT};

/// The environment variable for the log filter: a level, `MODULE=LEVEL` for one module, or a comma-separated list of
/// these. The default is `info`.
const LOG_VARIABLE: &str = "ZHIT_LOG";

/// Logs to stderr.
pub(super) fn log() {
    log_to(Log::default, term::Screen::stderr().has_colour());
}

/// Logs to stderr for `zhit serve`. By default, only problems, the servers' output and a few lines from the command
/// itself are shown.
pub(super) fn log_quietly() {
    let quiet = Targets::new()
        .with_default(LevelFilter::WARN)
        .with_target(FOREGROUND, LevelFilter::INFO);
    start(Log::default, term::Screen::stderr().has_colour(), Some(quiet));
}

/// Logs to this writer.
pub(super) fn log_to(writer: impl for<'a> MakeWriter<'a> + Send + Sync + 'static, colour: bool) {
    start(writer, colour, None);
}

/// Starts logging. `default` is the filter to use if the variable is not set.
fn start(writer: impl for<'a> MakeWriter<'a> + Send + Sync + 'static, colour: bool, default: Option<Targets>) {
    let text = std::env::var_os(LOG_VARIABLE).unwrap_or_default();
    let text = text.to_string_lossy();
    let filter = match default {
        Some(default) if value(&text).is_empty() => Some(default),
        _ => filter(&text),
    };
    let is_invalid = filter.is_none();
    let mut filter = filter.unwrap_or_else(|| Targets::new().with_default(LevelFilter::INFO));
    if let Some(verbosity) = Verbosity::get() {
        filter = raised(&filter, verbosity.level);
    }
    let lines = tracing_subscriber::fmt::layer()
        .fmt_fields(Escaped)
        .with_writer(WithoutSecrets(writer))
        .with_target(false)
        .with_ansi(colour)
        .with_timer(Timestamp {
            is_short: term::Screen::stderr().is_terminal(),
        })
        .with_filter(with_servers(filter));
    // This fails only if logging is already set up.
    let _ = tracing_subscriber::registry().with(lines).try_init();
    if is_invalid {
        warn!(
            "cannot use ${LOG_VARIABLE} {}: write off, error, warn, info, debug or trace; until then, the level is info",
            quoted(&text)
        );
    }
}

/// Whether `ZHIT_LOG` allows warnings about ineffective flags. These appear even in commands that have no log.
pub(super) fn shows_warnings() -> bool {
    allows_warnings(&std::env::var(LOG_VARIABLE).unwrap_or_default())
}

/// Warnings are allowed if the filter is invalid or only names other modules.
fn allows_warnings(text: &str) -> bool {
    let Some(filter) = filter(text) else {
        return true;
    };
    let default = filter.default_level().unwrap_or(LevelFilter::WARN);
    filter.with_default(default).would_enable(module_path!(), &Level::WARN)
}

/// Parses a log filter, or returns `None` if it is invalid.
fn filter(text: &str) -> Option<Targets> {
    let mut filter = Targets::new();
    let text = value(text);
    let text = if text.is_empty() { "info" } else { text };
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (module, level) = part
            .split_once('=')
            .map_or(("", part), |(module, level)| (module.trim(), level.trim()));
        let known = if level.eq_ignore_ascii_case("warning") {
            "warn"
        } else {
            level
        };
        filter = match known.parse::<LevelFilter>() {
            Ok(level) if module.is_empty() => filter.with_default(level),
            Ok(level) => filter.with_target(module, level),
            // A bare module name enables all of that module's lines.
            Err(_) if module.is_empty() && level.starts_with("zhit") => filter.with_target(level, LevelFilter::TRACE),
            Err(_) => return None,
        };
    }
    Some(filter)
}

/// Raises every level of a filter to at least `least`, because `-v` overrides the variable.
fn raised(filter: &Targets, least: LevelFilter) -> Targets {
    let default = filter.default_level().unwrap_or(least).max(least);
    let modules = filter.iter().map(|(module, level)| (module, level.max(least)));
    Targets::new().with_default(default).with_targets(modules)
}

/// Adds the servers' output to a filter, unless the filter turns logging off.
fn with_servers(filter: Targets) -> Targets {
    if filter.default_level() == Some(LevelFilter::OFF) {
        return filter;
    }
    filter.with_target(SERVER_OUTPUT, LevelFilter::INFO)
}

/// The time of day, followed with `-v` by the time since the process started.
struct Timestamp {
    /// Omits the date, which would make most lines wrap in a terminal.
    is_short: bool,
}

impl FormatTime for Timestamp {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        if self.is_short {
            let whole = humantime::format_rfc3339_millis(clock::system_time()).to_string();
            let (_date, time) = whole.split_once('T').unwrap_or_default();
            writer.write_str(time)?;
        } else {
            SystemTime.format_time(writer)?;
        }
        match Verbosity::get() {
            Some(verbosity) => write!(writer, " {}", verbosity.elapsed()),
            None => Ok(()),
        }
    }
}

/// Escapes control characters in each message. Messages contain text from handlers and clients, which could otherwise
/// forge log lines.
struct Escaped;

impl<'a> FormatFields<'a> for Escaped {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'a>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&one_line(&text))
    }
}

/// Removes secret keys from each line.
struct WithoutSecrets<W>(W);

impl<'a, M: MakeWriter<'a>> MakeWriter<'a> for WithoutSecrets<M> {
    type Writer = WithoutSecrets<M::Writer>;
    fn make_writer(&'a self) -> Self::Writer {
        WithoutSecrets(self.0.make_writer())
    }
}

impl<W: Write> Write for WithoutSecrets<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0
            .write_all(without_secrets(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_levels_are_read_as_people_write_them() {
        let of = |text: &str| filter(text).map(|filter| filter.to_string());
        for (text, level) in [
            ("", "info"),
            ("info\r", "info"),
            ("info,", "info"),
            ("debug ", "debug"),
            ("\"Trace\"", "trace"),
            ("warning", "warn"),
            ("zhit::net = debug, warn", "zhit::net=debug,warn"),
            ("zhit::net", "zhit::net=trace"),
        ] {
            assert_eq!(of(text).as_deref(), Some(level), "{text:?}");
        }
        for text in ["verbose", "zhit=loud", "2 much"] {
            assert_eq!(of(text), None, "{text:?}");
        }
    }

    #[test]
    fn only_a_level_below_warn_silences_the_warnings_about_flags() {
        for text in ["", "warn", "debug", "verbose", "zhit::net=debug", "zhit::net=error"] {
            assert!(allows_warnings(text), "{text:?}");
        }
        for text in ["error", "off", "zhit=error", "error,zhit::net=debug"] {
            assert!(!allows_warnings(text), "{text:?}");
        }
    }

    #[test]
    fn the_output_of_servers_appears_at_each_level() {
        for (text, expected) in [
            ("error", true),
            ("warn", true),
            ("zhit::net=debug", true),
            ("off", false),
        ] {
            let filter = with_servers(filter(text).unwrap());
            assert_eq!(filter.would_enable(SERVER_OUTPUT, &Level::INFO), expected, "{text}");
        }
    }
}
