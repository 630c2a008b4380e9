//! Sends requests to the scripted program with `zhit client`, and checks what the client prints.

use rustix::process::Signal;
use serde_json::Value;
use support::host::{Ended, Host, Process, eventually, signal};

use super::program::Programs;

/// What a request tells the program to do. `program.c` knows these names.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Verb {
    Answer,
    /// Replies once the test allows it.
    Late,
    /// Writes single bytes, and waits for the test in the middle of the reply.
    Pieces,
    Stderr,
    Fail,
    /// Leaves a background job running.
    Spawn,
    /// This verb and the next three reply normally, but change how the next reset behaves.
    DelayReset,
    FailReset,
    CrashInReset,
    HangInReset,
    /// Dies in the middle of the reply.
    Crash,
    /// Prints another line after the end of the reply.
    Chatter,
    /// Replies when SIGINT or SIGTERM arrives.
    TooLate,
    /// Never replies, and dies of SIGINT or SIGTERM.
    Never,
    /// Never replies. Both the program and its child ignore SIGINT and SIGTERM.
    Deaf,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) verb: Verb,
    pub(super) number: u64,
}

impl Request {
    pub(super) fn text(self) -> String {
        format!("{:?} {}", self.verb, self.number)
    }

    pub(super) fn reply_from(self, pid: u32) -> String {
        format!("reply {} from {pid}", self.number)
    }
}

/// A running client.
pub(super) struct Client<'a> {
    process: Process,
    requests: &'a [Request],
    programs: &'a Programs,
}

impl<'a> Client<'a> {
    pub(super) fn start(host: &Host, programs: &'a Programs, flags: &[&str], requests: &'a [Request]) -> Self {
        eprintln!("  {requests:?}");
        let mut command = host.patient_client(&[flags, &["--json", "--no-fail-fast"]].concat());
        for request in requests {
            command = command.arg(request.text());
        }
        Self {
            process: command.start(),
            requests,
            programs,
        }
    }

    /// Waits until the program is blocked in this request, and returns its pid.
    fn wait_until_blocked(&mut self, request: Request) -> u32 {
        let pid = eventually(&format!("a program that waits in {request:?}"), || {
            let has_ended = !self.process.is_running();
            let pid = self.programs.noted("waits", request.number).pop();
            (pid.is_some() || has_ended).then_some(pid)
        });
        pid.unwrap_or_else(|| panic!("the client ended before {request:?} had begun"))
    }

    /// Releases each blocked reply in turn, calling `meanwhile` just before.
    pub(super) fn release_late_replies(&mut self, mut meanwhile: impl FnMut()) {
        for request in self.requests {
            if matches!(request.verb, Verb::Late | Verb::Pieces) {
                let pid = self.wait_until_blocked(*request);
                meanwhile();
                signal(pid, Signal::USR1);
            }
        }
    }

    /// Signals the client while the program is blocked in the last request.
    pub(super) fn abandon(&mut self, how: Signal) {
        self.wait_until_blocked(*self.requests.last().unwrap());
        self.signal(how);
    }

    pub(super) fn signal(&mut self, how: Signal) {
        self.process.signal(how);
    }

    /// Waits for the client to exit, and checks that it received no output that was meant for anyone else.
    pub(super) fn finish(self) -> Outcome {
        let ended = self.process.wait();
        let text = ended.text();
        for secret in ["stray", "hidden"] {
            let has_leaked = text.contains(secret) || ended.stderr.contains(secret);
            assert!(!has_leaked, "the client received {secret} output: {ended:?}\n{text}");
        }
        for remark in ended.stderr.split("remark ").skip(1) {
            let is_own = |request: &Request| remark.starts_with(&format!("{}.", request.number));
            assert!(
                self.requests.iter().any(is_own),
                "the stderr of another client: {}",
                ended.stderr
            );
        }
        let mut succeeded = Vec::new();
        for (line, request) in text.lines().zip(self.requests) {
            let reply: Value = serde_json::from_str(line).unwrap();
            let body = reply["body"].as_str().unwrap().trim_end();
            let pid = self.programs.receiver_of(request.number).unwrap_or(0);
            let own = request.reply_from(pid);
            if reply["status"] == "ok" {
                assert_eq!(body, own, "the reply to {request:?}");
                succeeded.push(request.number);
            } else {
                assert!(own.starts_with(body), "{request:?} failed with foreign output: {line}");
            }
        }
        Outcome { ended, succeeded }
    }
}

/// What a client has reported.
pub(super) struct Outcome {
    ended: Ended,
    succeeded: Vec<u64>,
}

impl Outcome {
    #[track_caller]
    pub(super) fn expect(&self, request: Request, must_succeed: bool) {
        let (text, stderr) = (self.ended.text(), &self.ended.stderr);
        let has_succeeded = self.succeeded.contains(&request.number);
        assert_eq!(has_succeeded, must_succeed, "success of {request:?}:\n{text}{stderr}");
        if request.verb == Verb::Stderr {
            let remark = format!("remark {}.", request.number);
            assert!(stderr.contains(&remark), "{request:?} lost its stderr:\n{stderr}");
        }
    }
}
