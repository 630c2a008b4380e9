//! Decides whether the servers of a worker did what was asked. Pure.
//!
//! A server with methods reports an exception in a successful reply, so its worker answers *ok*. That cannot change in
//! the server or the worker: users have compiled their servers, and `ask_all` reads exceptions only from such replies.
//! The issuer therefore corrects each answer before the coordinator counts it.

use std::collections::BTreeMap;

use zhit_core::broadcast::coordinator::Config;
use zhit_core::protocol::Status;
use zhit_core::protocol::ids::WorkerInstance;
use zhit_core::protocol::limits::BROADCAST_BYTES_MAX;
use zhit_core::protocol::message::{Answer, FailedServer, Part, WorkState};

use super::Question;
use crate::client::call::everywhere::{AnswerStyle, ServerAnswer, is_encoded_call, read_answers};
use crate::term::Format;

const USE_CALL: &str = "to call a method, use zhit broadcast --call METHOD";

const NO_SERVERS: &str = "it does not pass broadcasts to its servers; start it with --broadcast-to-server";

const NO_ANSWER: &str = "the request ran, but the reply is not from a server with methods; start the worker with \
                         --broadcast-to-server, and with a server that has methods";

const ALL_ASLEEP: &str =
    "its servers are asleep, so they cannot list their methods; wake one with zhit client --methods";

/// What an exception in a reply means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// Nothing. A program reads the exceptions itself, or the request only asks who is alive.
    Ignore,
    /// A warning. `--all` also reaches pools that the request was not meant for, such as those of Python programs.
    Warn,
    /// The plain request has failed.
    Fail,
    /// The call has failed, and so has any reply that does not answer it.
    RequireValues,
}

impl Rule {
    fn of(question: &Question, config: &Config) -> Self {
        match config.body.trim_ascii() {
            _ if !config.mode.sends_request() => Self::Ignore,
            _ if *question != Question::Plain => Self::RequireValues,
            b"" | b"stats" => Self::Ignore,
            request if is_encoded_call(request) => Self::Ignore,
            _ if config.targets.pool.is_none() && !config.is_strict => Self::Warn,
            _ => Self::Fail,
        }
    }
}

/// A reply that arrives in parts, because of `--stream`.
#[derive(Debug, Default)]
struct StreamedReply {
    parts: u32,
    bytes: Vec<u8>,
    /// Set once it cannot be from servers. A command's endless output must not pile up here.
    is_dropped: bool,
}

impl StreamedReply {
    /// Takes the first part with each number, as the coordinator does (rule B8).
    fn on_part(&mut self, part: Part, body: &[u8]) {
        if part.number != self.parts || self.is_dropped {
            return;
        }
        self.parts += 1;
        self.bytes.extend(body.iter().take(part.stdout_bytes as usize));
        let after_pid = self.bytes.iter().position(|byte| !byte.is_ascii_digit());
        let is_from_servers = after_pid.is_none_or(|at| {
            let rest = &self.bytes[at..];
            let begins = |start: &[u8]| start.iter().zip(rest).all(|(one, other)| one == other);
            at > 0 && (begins(b" {\"") || begins(b" eyJ"))
        });
        if !is_from_servers || self.bytes.len() > BROADCAST_BYTES_MAX {
            self.bytes = Vec::new();
            self.is_dropped = true;
        }
    }
}

#[derive(Debug)]
pub(super) struct Judge {
    rule: Rule,
    is_listing: bool,
    /// By host and worker.
    streamed: BTreeMap<(usize, WorkerInstance), StreamedReply>,
}

impl Judge {
    pub(super) fn new(question: &Question, config: &Config) -> Self {
        Self {
            rule: Rule::of(question, config),
            is_listing: *question == Question::Methods,
            streamed: BTreeMap::new(),
        }
    }

    /// Corrects an answer from a worker of this host.
    pub(super) fn on_answer(&mut self, host: usize, answer: &mut Answer) {
        if answer.is_about_cancel || answer.is_from_command {
            return;
        }
        if self.rule == Rule::Ignore {
            return;
        }
        if let Some(part) = answer.part {
            let reply = self.streamed.entry((host, answer.member)).or_default();
            reply.on_part(part, &answer.body);
        }
        if answer.status.is_none() {
            return;
        }
        let streamed = self.streamed.remove(&(host, answer.member)).unwrap_or_default();
        let style = AnswerStyle {
            format: Format::Text,
            is_listing: self.is_listing,
        };
        let servers = read_answers(&[&streamed.bytes[..], &answer.body].concat(), style);
        if self.is_listing && answer.body.is_empty() && answer.asleep > Some(0) && !answer.is_without_command {
            add_note(answer, ALL_ASLEEP.to_owned());
            fail(answer, Status::Refused);
        } else if self.rule == Rule::RequireValues {
            judge_call(answer, servers.as_deref());
        } else if let Some(exceptions) = exceptions(&servers.unwrap_or_default(), answer) {
            add_note(answer, format!("{exceptions}; {USE_CALL}"));
            if self.rule == Rule::Fail {
                fail(answer, Status::Exit(1));
            }
        }
    }
}

/// `servers` is `None` if the reply does not answer a call.
fn judge_call(answer: &mut Answer, servers: Option<&[ServerAnswer]>) {
    let is_ok = answer.status == Some(Status::Ok);
    let has_nobody = servers.is_some_and(<[_]>::is_empty) && answer.asleep.unwrap_or(0) == 0;
    if answer.is_without_command {
        *answer = Answer {
            id: answer.id,
            member: answer.member,
            status: Some(Status::Refused),
            note: NO_SERVERS.to_owned(),
            is_without_command: true,
            ..Answer::default()
        };
    } else if is_ok && (servers.is_none() || has_nobody) {
        add_note(answer, NO_ANSWER.to_owned());
        fail(answer, Status::Refused);
    } else if let Some(servers) = servers
        && let Some(exceptions) = exceptions(servers, answer)
    {
        add_note(answer, exceptions);
        fail(answer, Status::Exit(1));
        let raised = servers.iter().filter_map(|server| {
            Some(FailedServer {
                pid: server.pid,
                state: WorkState::Idle,
                note: server.exception.clone()?,
            })
        });
        answer.failed_servers.get_or_insert_default().extend(raised);
    }
}

/// Describes the exceptions, if there are any. If all servers raised the same one, the text names no process, so that
/// the workers can share a line.
fn exceptions(servers: &[ServerAnswer], answer: &Answer) -> Option<String> {
    let first = servers.iter().find_map(|server| server.exception.as_ref())?;
    let is_unanimous = servers.iter().all(|server| server.exception.as_ref() == Some(first));
    if is_unanimous && answer.status == Some(Status::Ok) {
        return Some(first.clone());
    }
    let each = servers.iter().filter_map(|server| {
        let exception = server.exception.as_ref()?;
        Some(format!("the server (pid {}) raised {exception}", server.pid))
    });
    Some(each.collect::<Vec<_>>().join("; "))
}

fn add_note(answer: &mut Answer, note: String) {
    answer.note = if answer.note.is_empty() {
        note
    } else {
        format!("{}; {note}", answer.note)
    };
}

/// A worse status, such as that of a crash, stays.
fn fail(answer: &mut Answer, status: Status) {
    if answer.status == Some(Status::Ok) {
        answer.status = Some(status);
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::broadcast::testing::config;

    use super::*;

    const RAISED: &str = "7 {\"error\":{\"classes\":[\"native:Locked\"],\"message\":\"no\",\"traceback\":\"\"}}\n";

    fn judge(question: &Question, request: &'static str, pool: Option<&str>, is_strict: bool) -> Judge {
        let mut config = Config {
            body: request.into(),
            is_strict,
            ..config(&["alpha"])
        };
        config.targets.pool = pool.map(str::to_owned);
        Judge::new(question, &config)
    }

    fn ok(reply: &str) -> Answer {
        Answer {
            status: Some(Status::Ok),
            body: reply.to_owned().into(),
            ..Answer::default()
        }
    }

    fn judged(judge: &mut Judge, mut answer: Answer) -> (Status, String) {
        judge.on_answer(0, &mut answer);
        (answer.status.unwrap(), answer.note)
    }

    #[test]
    fn an_exception_fails_a_plain_request_unless_it_is_exempt() {
        let note = format!("Locked: no; {USE_CALL}");
        for (request, pool, is_strict, expected) in [
            ("reload", Some("p"), false, (Status::Exit(1), &*note)),
            ("reload", None, true, (Status::Exit(1), &*note)),
            ("reload", None, false, (Status::Ok, &*note)),
            ("stats\n", Some("p"), true, (Status::Ok, "")),
            ("", Some("p"), true, (Status::Ok, "")),
            ("eyJtZXRob2QiOiJ4In0K", Some("p"), true, (Status::Ok, "")),
        ] {
            let (status, note) = judged(&mut judge(&Question::Plain, request, pool, is_strict), ok(RAISED));
            assert_eq!((status, &*note), expected, "{request}");
        }
    }

    #[test]
    fn a_commands_reply_is_never_judged() {
        let answer = Answer {
            is_from_command: true,
            ..ok(RAISED)
        };
        let mut judge = judge(&Question::Plain, "x", Some("p"), true);
        assert_eq!(judged(&mut judge, answer), (Status::Ok, String::new()));
    }

    #[test]
    fn a_streamed_reply_is_judged_although_its_parts_repeat() {
        let mut judge = judge(&Question::Plain, "x", Some("p"), false);
        let (start, rest) = RAISED.split_at(2);
        for (number, text) in [(0, start), (0, start), (1, rest), (1, rest)] {
            let stdout_bytes = text.len() as u32;
            let mut part = Answer {
                part: Some(Part { number, stdout_bytes }),
                body: text.into(),
                ..Answer::default()
            };
            judge.on_answer(0, &mut part);
        }
        assert_eq!(judged(&mut judge, ok("")).0, Status::Exit(1));
    }

    #[test]
    fn a_call_needs_a_value_from_every_server_that_is_awake() {
        let mut judge = judge(&Question::Call { as_json: Vec::new() }, "", Some("p"), true);
        let value = "8 {\"value\":1}\n";
        assert_eq!(judged(&mut judge, ok(value)), (Status::Ok, String::new()));
        let mixed = judged(&mut judge, ok(&[value, RAISED].concat()));
        assert_eq!(mixed, (Status::Exit(1), "the server (pid 7) raised Locked: no".into()));
        for reply in ["", "cleared\n"] {
            assert_eq!(judged(&mut judge, ok(reply)), (Status::Refused, NO_ANSWER.into()));
        }
        let asleep = Answer {
            asleep: Some(2),
            ..ok("")
        };
        assert_eq!(judged(&mut judge, asleep.clone()).0, Status::Ok);
        let mut listing = self::judge(&Question::Methods, "", Some("p"), true);
        assert_eq!(judged(&mut listing, asleep), (Status::Refused, ALL_ASLEEP.into()));
    }
}
