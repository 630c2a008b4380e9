//! Judges how a co-process ended (rule H6). Many programs save their work only at the end of their input, when every
//! request has long been answered.
//!
//! Not every client waits for the verdict, so failures also go to the log.

use humantime::format_duration;
use tracing::warn;
use zhit_core::protocol::message::{ExitVerdict, ProgramExit};
use zhit_core::protocol::{Moment, Status};

use super::{Coprocess, Phase};
use crate::layout::{Ends, Framing};
use crate::os::flood::may_log_line;
use crate::worker::handler::leader::Exit;

impl Coprocess {
    /// The verdict on the process, once it has ended.
    pub fn program_exit(&self) -> Option<ProgramExit> {
        self.verdict.clone()
    }

    /// Judges the exit. Call this while the phase still shows what the process was doing.
    pub(super) fn judge_exit(&mut self, now: Moment, exit: Exit) {
        // An ended process can get further turns, but its exit is judged once.
        if self.verdict.is_some() {
            return;
        }
        let (verdict, note) = match &self.phase {
            Phase::Dying(why, Some((status, _))) if !status.is_ok() => (ExitVerdict::FailedInRequest, why.clone()),
            Phase::Dying(why, _) => (ExitVerdict::Failed, why.clone()),
            Phase::Receiving(_) | Phase::Replying(..) => {
                let note = format!("{} during a request", self.describe_exit(exit));
                (ExitVerdict::FailedInRequest, note)
            }
            _ => match self.late_failure(now, exit) {
                Some(note) => (ExitVerdict::Failed, note),
                None => (ExitVerdict::Clean, String::new()),
            },
        };
        self.verdict = Some(ProgramExit { verdict, note });
    }

    /// Logs what went wrong after the last reply. Returns that note if the program may have lost work.
    fn late_failure(&self, now: Moment, exit: Exit) -> Option<String> {
        let name = &self.process.name;
        let log = |note: &String| {
            if may_log_line(now) {
                warn!("{note}");
            }
        };
        let is_retiring = matches!(self.phase, Phase::Retiring { .. }) && self.evidence.has_input_ended;
        if self.process.was_cut_short() {
            // With an exit wait of 0, the user has said that the program never exits by itself.
            if !is_retiring || self.exit_wait().is_zero() {
                return Some(format!("zhit stopped {name}"));
            }
            let note = format!(
                "zhit stopped {name}, because it kept running after the end of its input; raise --exit-wait if it needs more \
                 than {} to finish, or set it to 0 if it never exits by itself",
                format_duration(self.exit_wait())
            );
            return Some(note).inspect(log);
        }
        if !exit.status.is_ok() {
            let note = self.evidence.describe(&self.describe_exit(exit));
            if !self.has_exited_at_start {
                log(&note);
            }
            let has_died = matches!(exit.status, Status::Signal(_)) || self.memory_note().is_some();
            return (has_died || !self.is_failure_expected()).then_some(note);
        }
        if let Some(note) = self.process.writers_note() {
            return Some(note).inspect(log);
        }
        // Nothing but its position ties a line to its request, so a surplus one may be the real last reply.
        if self.framing == Ends::Framed(Framing::Lines) && !self.evidence.stdout.is_empty() {
            let output = self
                .evidence
                .stdout
                .quoted()
                .unwrap_or_else(|| "a blank line".to_owned());
            let note = format!(
                "{name} wrote {output} after its last reply, so its replies cannot be trusted; send a farewell to stderr instead"
            );
            return Some(note).inspect(log);
        }
        None
    }

    /// Whether a nonzero exit code is no news. sqlite3 repeats errors that its caller has already handled.
    fn is_failure_expected(&self) -> bool {
        let is_last_reply_failed = matches!(&self.phase, Phase::ReadingRest((status, _), _) if !status.is_ok());
        self.evidence.has_failed_request || is_last_reply_failed
    }
}
