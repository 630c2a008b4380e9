//! The requests that zhit itself sends to a co-process. They run one after another, and no client sees their replies.

use std::collections::VecDeque;

use bytes::Bytes;
use humantime::format_duration;
use zhit_core::protocol::Moment;

use super::printed::OutputTail;
use crate::layout::OnStderr;
use crate::worker::handler::framing::Decoded;
use crate::worker::handler::notes::excerpt;
use crate::worker::handler::process::HandlerProcess;
use crate::worker::handler::sent::SentRequest;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The end command on its own, sent at start-up. Any output before its mark is treated as the program's banner.
    Greeting,
    /// `--init`.
    Init,
    /// `--reset`.
    Reset,
    /// The end command on its own, sent after an interrupt. If the signal arrives late, it affects this request instead
    /// of a client's.
    Recovery,
}

/// A hidden request that failed.
pub(super) struct Failure {
    pub(super) purpose: Purpose,
    /// Whether the program is still working on the request.
    pub(super) is_overdue: bool,
    /// What the program did, as a sentence that begins with its name.
    pub(super) cause: String,
    /// The same without any of the program's output.
    pub(super) summary: String,
    /// The last line on stdout, in quotes.
    pub(super) last_words: Option<String>,
}

/// What a program did wrong, as the rest of a sentence that begins with its name.
pub(super) struct Fault {
    text: String,
    /// Replaces a text that quotes the program.
    summary: Option<&'static str>,
    /// Follows the program's last output.
    advice: &'static str,
}

impl From<String> for Fault {
    fn from(text: String) -> Self {
        Self {
            text,
            summary: None,
            advice: "",
        }
    }
}

struct HiddenRequest {
    purpose: Purpose,
    sent: SentRequest,
    give_up_at: Option<Moment>,
    stdout: OutputTail,
    stderr: OutputTail,
    /// Both of them, in the order in which they were read.
    printed: OutputTail,
    /// Whether the program has written to stderr since it received the request.
    has_stderr: bool,
    /// The `{status}` once the reply is complete, or a description of the reply if it is invalid.
    result: Option<Result<i64, String>>,
}

impl HiddenRequest {
    /// The end of what the program printed.
    fn output(&self) -> OutputTail {
        let mut printed = self.printed.clone();
        printed.push(self.sent.held());
        printed
    }

    /// Describes how this request failed, if it has failed so far. The status is checked only for requests that the
    /// user supplied.
    fn fault(&self, process: &mut HandlerProcess, on_stderr: OnStderr) -> Option<Fault> {
        if let Some(Err(what)) = &self.result {
            return Some(Fault {
                text: format!("replied with {what}"),
                summary: Some("sent an invalid reply"),
                advice: "",
            });
        }
        if !matches!(self.purpose, Purpose::Init | Purpose::Reset) || !self.sent.is_written() {
            return None;
        }
        if let Some((code, message)) = process.reported.failure.take() {
            return Some(Fault {
                text: format!("reported {}", excerpt(format!("fail {code} {message}").as_bytes())),
                summary: Some("reported a failure"),
                advice: "",
            });
        }
        match self.result {
            _ if process.has_unread() => None,
            Some(Ok(status)) if status != 0 => Some(format!("replied with status {status}").into()),
            Some(Ok(_)) if on_stderr.fails() && self.has_stderr => Some(Fault {
                text: "wrote to stderr".to_owned(),
                summary: None,
                advice: on_stderr.advice(),
            }),
            _ => None,
        }
    }
}

/// The hidden requests that a co-process has yet to answer, the current one first.
#[derive(Default)]
pub(super) struct HiddenRequests(VecDeque<HiddenRequest>);

impl HiddenRequests {
    pub(super) fn push(&mut self, purpose: Purpose, sent: SentRequest, give_up_at: Option<Moment>) {
        self.0.push_back(HiddenRequest {
            purpose,
            sent,
            give_up_at,
            stdout: OutputTail::default(),
            stderr: OutputTail::default(),
            printed: OutputTail::default(),
            has_stderr: false,
            result: None,
        });
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has(&self, purpose: Purpose) -> bool {
        self.0.iter().any(|request| request.purpose == purpose)
    }

    /// Whether the program has yet to answer its start-up mark or `--init`.
    pub(super) fn is_starting(&self) -> bool {
        self.has(Purpose::Greeting) || self.has(Purpose::Init)
    }

    /// Whether output must be withheld from clients now. Without `--init`, the first client sees the program's start-up
    /// output on stderr.
    pub(super) fn is_muted(&self) -> bool {
        let is_running = self.0.front().is_some_and(|current| current.sent.is_written());
        is_running && self.0.iter().any(|request| request.purpose != Purpose::Greeting)
    }

    pub(super) fn give_up_at(&self) -> Option<Moment> {
        self.0.iter().filter_map(|request| request.give_up_at).min()
    }

    /// Writes the current request, if the process is ready for it.
    pub(super) fn write(&mut self, process: &mut HandlerProcess) {
        if let Some(current) = self.0.front_mut()
            && current.sent.write(process)
        {
            process.reported.forget();
            current.has_stderr = false;
        }
    }

    /// Takes the output that belongs to the current request.
    pub(super) fn on_stdout(&mut self, bytes: &mut Bytes, process: &mut HandlerProcess) {
        let Some(current) = self.0.front_mut() else { return };
        while current.result.is_none() {
            match current.sent.decode(bytes) {
                Ok(None) => return,
                Ok(Some(Decoded::Body(body))) => {
                    current.stdout.push(&body);
                    current.printed.push(&body);
                }
                Ok(Some(Decoded::End(status))) => {
                    process.count_unread();
                    current.result = Some(Ok(status));
                }
                Err(what) => {
                    bytes.clear();
                    current.result = Some(Err(what));
                }
            }
        }
    }

    pub(super) fn on_stderr(&mut self, bytes: &[u8]) {
        if let Some(current) = self.0.front_mut() {
            current.stderr.push(bytes);
            current.printed.push(bytes);
            current.has_stderr = true;
        }
    }

    /// Finishes the current request if it has been answered, and writes the next. A failure discards all remaining
    /// requests.
    pub(super) fn turn(&mut self, now: Moment, process: &mut HandlerProcess, on_stderr: OnStderr) -> Option<Failure> {
        if process.is_stopping() {
            self.clear();
        }
        let current = self.0.front()?;
        if let Some(fault) = current.fault(process, on_stderr) {
            return self.fail(&process.name, fault, false);
        }
        if current.result.is_some() && !process.has_unread() && process.stdin.wants_more() {
            if current.purpose != Purpose::Greeting {
                process.reported.forget();
            }
            self.log_stderr(&process.name, false);
            self.0.pop_front();
        }
        if let Some(exit) = process.exit() {
            let ended = || format!("ended ({})", exit.status.as_exit());
            return self.fail(&process.name, process.excess(exit).unwrap_or_else(ended).into(), false);
        }
        if self.give_up_at().is_some_and(|at| at <= now) {
            let fault = format!("did not answer within {} (--grace)", format_duration(process.grace));
            return self.fail(&process.name, fault.into(), true);
        }
        self.write(process);
        None
    }

    /// Logs what the program wrote to stderr during the current request.
    fn log_stderr(&self, name: &str, has_failed: bool) {
        let Some(current) = self.0.front() else { return };
        let occasion = match current.purpose {
            // Without `--init`, a waiting client receives this output, but a program may fail while none is waiting.
            Purpose::Greeting if has_failed || self.has(Purpose::Init) => "at start-up",
            Purpose::Init => "during --init",
            Purpose::Reset => "during --reset",
            // After an interrupt, a program usually describes the interrupted request.
            Purpose::Greeting | Purpose::Recovery => return,
        };
        current.stderr.log(&format!("{name} wrote to stderr {occasion}"));
    }

    /// Fails the current request, and discards the remaining ones.
    pub(super) fn fail(&mut self, name: &str, fault: Fault, is_overdue: bool) -> Option<Failure> {
        self.log_stderr(name, true);
        // With `--init`, the greeting is just a preliminary step, so its failure counts as a failure of `--init`.
        let has_init = self.has(Purpose::Init);
        let mut current = self.0.pop_front()?;
        self.clear();
        let Fault { text, summary, advice } = fault;
        let summary = format!("{name} {}", summary.unwrap_or(&text));
        let mut cause = format!("{name} {text}");
        if let Some(line) = current.output().last_line() {
            cause = format!("{cause}; its last output was {line}");
        }
        cause.push_str(advice);
        current.stdout.push(current.sent.held());
        if current.purpose == Purpose::Greeting {
            current
                .stdout
                .log(&format!("{summary} before its first mark; its stdout"));
        }
        Some(Failure {
            purpose: if has_init { Purpose::Init } else { current.purpose },
            is_overdue,
            cause,
            summary,
            last_words: current.stdout.last_line(),
        })
    }

    /// Explains why the start-up may be stuck; `None` if it may just be slow.
    pub(super) fn hint(&self, process: &HandlerProcess) -> Option<String> {
        let current = self.0.front()?;
        if let Some(hint) = current.sent.hint_at_mid_line_end(process) {
            return Some(hint);
        }
        let name = &process.name;
        let what = match current.purpose {
            // A program that waits in poll(2) looks busy. But it should answer promptly once it has read the end
            // command.
            Purpose::Greeting if process.stdin.unread() == Some(0) => {
                "read the end command at start-up but did not answer it: --request-end must make it print --reply-end and \
                 a newline to stdout"
            }
            Purpose::Init if process.waits_for_input() => {
                "read --init but waits for more input instead of finishing its reply: --init must be a complete request"
            }
            _ => return None,
        };
        let output = current.output();
        Some(match output.last_line() {
            Some(line) if output.lacks_newline() => {
                format!("{name} {what}; instead, its last output was {line}, without a newline")
            }
            Some(line) => format!("{name} {what}; instead, its last output was {line}"),
            None => format!("{name} {what}; if {name} buffers its output, start it with stdbuf -oL"),
        })
    }
}
