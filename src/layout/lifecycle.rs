//! How a co-process starts, how long it lives and how it ends.

use std::time::Duration;

use zhit_core::protocol::limits::SHRINK_AFTER;

use super::handler::{Ends, Framing};
use super::kind::Kind;
use super::scalars::SpanOrZero;
use super::settings::Settings;

/// The maximum length of `init` or `reset`. A longer script belongs in a file that the program loads.
const HIDDEN_REQUEST_BYTES_MAX: usize = 64 * 1024;

/// The lifecycle settings of a co-process. By default, it serves one Hit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lifecycle {
    /// The hidden request that is sent at each start.
    pub init: Option<String>,
    /// Whether a deadline or a cancel first sends SIGINT.
    pub interrupts: bool,
    /// How long the program may run after the end of its input, if the user has set a limit.
    pub exit_wait: Option<Duration>,
    /// Whether output on stderr fails a request.
    pub on_stderr: OnStderr,
    /// `None` if the program exits with its Hit.
    pub reuse: Option<Reuse>,
}

/// What happens to a request during which a co-process writes to stderr.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnStderr {
    /// Its result does not change.
    #[default]
    Ignore,
    /// It fails, because the user asked for that.
    Fail,
    /// It fails, because the program prints no `{status}` and the user has made no choice.
    FailByDefault,
}

impl OnStderr {
    /// `chosen` is the value of `fail_on_stderr`, if the user has set it.
    pub fn new(chosen: Option<bool>, ends: &Ends) -> Self {
        match (chosen, ends) {
            (Some(true), Ends::Marked(_)) => Self::Fail,
            (None, Ends::Marked(marks)) if !marks.has_status() => Self::FailByDefault,
            _ => Self::Ignore,
        }
    }

    /// Whether the request fails.
    pub const fn fails(self) -> bool {
        !matches!(self, Self::Ignore)
    }

    /// The end of the error about such a request.
    pub const fn advice(self) -> &'static str {
        match self {
            Self::FailByDefault => {
                "; if that is harmless, give the worker --no-fail-on-stderr (fail_on_stderr: false in the layout)"
            }
            Self::Ignore | Self::Fail => "",
        }
    }
}

/// The settings for a program that is kept for later Hits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reuse {
    /// The hidden request between two Hits.
    pub reset: Option<String>,
    /// The program is stopped after this many Hits.
    pub max_hits: Option<u32>,
    /// The program is stopped if its resident memory exceeds this many bytes after a Hit.
    pub max_memory: Option<u64>,
    /// The program is stopped after this long without a Hit.
    pub shrink_after: Duration,
}

impl Lifecycle {
    /// Combines the settings for a handler. `ends` is `None` unless the handler is a co-process.
    ///
    /// # Errors
    /// If a setting cannot work with this handler.
    pub(super) fn new(settings: &Settings, ends: Option<&Ends>) -> Result<Self, String> {
        let program = &settings.program;
        if program.may_reuse_without_marks && !program.keeps_program() {
            let text = "cannot use --reuse-without-marks (reuse_without_marks in the layout): it only permits --reuse, which is \
                        missing; add --reuse, or remove it";
            return Err(text.to_owned());
        }
        let Some(ends) = ends else {
            let given = [
                ("reset", program.reset.is_some()),
                ("reuse", program.reuses),
                ("init", program.init.is_some()),
                ("interrupt", program.interrupts),
                ("exit_wait", program.exit_wait.is_some()),
            ];
            return match first_given(&given) {
                None => Ok(Self::default()),
                Some(name) => Err(format!(
                    "cannot use {name}: it is for programs that read one request after another from stdin; add --request-end with a \
                     {{mark}}, or --framing netstring or u32, or remove it"
                )),
            };
        };
        let has_mark = ends.has_mark();
        if program.interrupts && !has_mark {
            let text = "cannot use --interrupt (interrupt in the layout): only a {mark} shows that the program has recovered; put one \
                        in --request-end and --reply-end, or remove it";
            return Err(text.to_owned());
        }
        let multiline = [
            (
                "init",
                program
                    .init
                    .as_ref()
                    .is_some_and(|text| has_several_lines(text.as_bytes())),
            ),
            (
                "reset",
                program
                    .reset
                    .as_ref()
                    .is_some_and(|text| has_several_lines(text.as_bytes())),
            ),
        ];
        if *ends == Ends::Framed(Framing::Lines)
            && let Some(name) = first_given(&multiline)
        {
            return Err(format!(
                "cannot send {name}: with --framing lines, a request is a single line; join the lines"
            ));
        }
        let reuse = Reuse {
            // This opts out of a reset. Sending an empty line would make gdb repeat the last Hit's command.
            reset: program.reset.clone().filter(|text| !(has_mark && text.is_empty())),
            max_hits: settings.server.max_hits,
            max_memory: settings.server.max_memory,
            shrink_after: settings.server.shrink_after.unwrap_or(SHRINK_AFTER),
        };
        Ok(Self {
            init: program.init.clone(),
            interrupts: program.interrupts,
            exit_wait: program.exit_wait,
            on_stderr: OnStderr::new(program.fails_on_stderr, ends),
            reuse: program.keeps_program().then_some(reuse),
        })
    }
}

/// Rejects limits on a process's lifetime, for a handler that is neither a started server nor a reused program.
pub(super) fn refuse_limits(settings: &Settings) -> Result<(), String> {
    let given = [
        ("max_hits", settings.server.max_hits.is_some()),
        ("max_memory", settings.server.max_memory.is_some()),
        ("shrink_after", settings.server.shrink_after.is_some()),
    ];
    match first_given(&given) {
        None => Ok(()),
        Some(name) => Err(format!(
            "cannot use {name}: it works only with --server -- CMD or with --reuse, because no other process outlives its Hit; add \
             one of them, or remove it"
        )),
    }
}

/// Whether a request has more than one line. A final newline does not begin another.
pub fn has_several_lines(request: &[u8]) -> bool {
    let lines = request.trim_suffix(b"\n");
    lines.contains(&b'\n')
}

/// The flag and the key of the first setting that is given, for an error.
fn first_given(settings: &[(&str, bool)]) -> Option<String> {
    let (key, _) = settings.iter().find(|(_, is_given)| *is_given)?;
    Some(format!("--{} ({key} in the layout)", key.replace('_', "-")))
}

/// An `exit_wait`. Zero is a common choice, and needs no unit.
#[derive(Debug)]
pub(super) struct ExitWait;

impl Kind for ExitWait {
    type Value = Duration;
    const EXPECTED: &'static str = SpanOrZero::EXPECTED;

    fn parse(text: &str) -> Result<Duration, String> {
        if text == "0" {
            return Ok(Duration::ZERO);
        }
        SpanOrZero::parse(text)
    }
}

/// An `init` or `reset`. Its quotes and white space belong to the program's language, so they are kept.
#[derive(Debug)]
pub(super) struct HiddenText;

impl Kind for HiddenText {
    type Value = String;
    const EXPECTED: &'static str = "a quoted string, such as \".mode json\"";
    const IS_LITERAL: bool = true;

    fn read(text: &str) -> Result<String, String> {
        if text.len() > HIDDEN_REQUEST_BYTES_MAX {
            return Err(format!(
                "the text is longer than {HIDDEN_REQUEST_BYTES_MAX} bytes: let the program load it from a file"
            ));
        }
        Ok(text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::{Layout, changes, parse};

    fn layout(keys: &str) -> Layout {
        let text = format!("cluster: a\npools:\n  p: {{handler: [sh], request_end: 'echo {{mark}}', {keys}}}\n");
        parse("layout.yaml", &text, None).unwrap()
    }

    #[test]
    fn reset_implies_reuse_with_the_pools_limits() {
        let reuse = Reuse {
            reset: Some("cd".to_owned()),
            max_hits: Some(5),
            max_memory: None,
            shrink_after: SHRINK_AFTER,
        };
        assert_eq!(
            layout("reset: cd, max_hits: 5").pools["p"].handler.reuse(),
            Some(&reuse)
        );
    }

    #[test]
    fn stderr_fails_a_request_unless_there_is_a_status_or_the_user_objects() {
        for (keys, wanted) in [
            ("", OnStderr::FailByDefault),
            ("reply_end: EOS", OnStderr::FailByDefault),
            ("fail_on_stderr: true", OnStderr::Fail),
            ("fail_on_stderr: false", OnStderr::Ignore),
            ("reply_end: '{mark} {status}'", OnStderr::Ignore),
            ("reply_end: '{mark} {status}', fail_on_stderr: true", OnStderr::Fail),
        ] {
            assert_eq!(layout(keys).pools["p"].handler.on_stderr(), wanted, "{keys}");
        }
    }

    #[test]
    fn fail_on_stderr_false_is_a_change_that_the_digest_does_not_show() {
        let [absent, off] = ["", "fail_on_stderr: false"].map(layout);
        assert_eq!(absent.digest(), off.digest());
        assert!(changes(&absent, &off)[0].starts_with("pool p has changed"));
    }

    #[test]
    fn each_key_counts_in_the_digest_only_if_it_is_set() {
        let digest = |keys| layout(keys).digest();
        assert_eq!(digest("reuse: false, interrupt: false"), digest(""));
        assert_eq!(digest("reset: cd, reuse: true"), digest("reset: cd"));
        let mut digests = [
            "",
            "init: cd",
            "reset: cd",
            "interrupt: true",
            "exit_wait: 0",
            "reuse: true",
            "reuse: true, reuse_without_marks: true",
            "reuse: true, max_hits: 5",
            "reuse: true, max_memory: 1GiB",
            "reuse: true, shrink_after: 1m",
        ]
        .map(digest);
        digests.sort_unstable();
        assert!(digests.windows(2).all(|pair| pair[0] != pair[1]));
    }
}
