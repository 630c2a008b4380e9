//! `zhit client --close ID`: ends a Hit by the id that `zhit ping` shows, even while its client is using it.

use std::time::Duration;

use zhit_core::Exit;
use zhit_core::protocol::HitId;
use zhit_core::protocol::message::EndResult;

use super::orders::operator;
use crate::inspect::PingOptions;
use crate::inspect::query::inquirer::Inquirer;
use crate::inspect::query::inquiry::{Answer, Inquiry, Question};
use crate::os::clock;
use crate::term::exit::{ExitError, Failure};
use crate::term::shell;

/// Pause between two checks of whether the Hit has ended.
const CHECK_PAUSE: Duration = Duration::from_millis(20);

/// Ends the Hit, waits until its slot is free, and returns the exit code.
pub(super) fn run(options: &PingOptions, id: HitId, inquirer: &mut Inquirer<'_>) -> Result<Exit, Failure> {
    let by = operator(options);
    let command = getrandom::u64().map_err(|error| format!("cannot get random bytes: {error}"))?;
    let hosts = inquirer.ask_cluster(options, &[Question::End(id, command.max(1))], by.clone(), options.wait)?;
    if let Some(number) = inquirer.signal() {
        return Ok(Exit::of_signal(number));
    }
    let host = match hosts.ending() {
        None => return not_found(options, id, &hosts, inquirer),
        Some((host, EndResult::Ambiguous)) => {
            let why = format!("several Hits on {host} have the id {id}, and none was closed; close each by its KEY");
            return Err(ExitError::with(Exit::Usage, why));
        }
        Some((host, _)) => host,
    };
    // Start a new timeout, because the first question may have used up all of `wait` on a host that did not answer.
    let until = clock::now() + options.wait;
    loop {
        inquirer.pause_until(clock::now() + CHECK_PAUSE)?;
        // With a command id of 0, the broker only reports whether it still has the Hit.
        let mut end = Inquiry::new([(host.to_owned(), Question::End(id, 0))]).by(by.clone());
        inquirer.ask(&mut end, options.wait, true)?;
        if let Some(number) = inquirer.signal() {
            return Ok(Exit::of_signal(number));
        }
        let silence = match end.into_answer() {
            Some(Answer::End(EndResult::Unknown)) => return Ok(Exit::Success),
            answer => answer.and_then(|answer| answer.silence_reason()),
        };
        if clock::now() >= until {
            let why = silence.map_or_else(
                || {
                    format!(
                        "the Hit has ended for its client, but its program on {host} is still running and occupies the slot; to see it: {} \
                         ping --hits",
                        shell::zhit()
                    )
                },
                |reason| format!("{host} was told to end the Hit, but it is unknown whether its program still runs: {reason}"),
            );
            return Err(ExitError::with(Exit::Incomplete, why));
        }
    }
}

/// Explains why the Hit was not found.
fn not_found(options: &PingOptions, id: HitId, hosts: &Inquiry, inquirer: &mut Inquirer<'_>) -> Result<Exit, Failure> {
    let answers = hosts
        .answers()
        .filter(|((_, question), _)| matches!(question, Question::End(..)));
    let silent = answers.filter_map(|((host, _), answer)| Some((host, answer, answer.silence_reason()?)));
    match silent.last() {
        None => {
            let why = "there is no such Hit here: it has ended, is still waiting for a slot, or your key has not opened it; to drop a \
                       waiting Hit, stop its client";
            Err(ExitError::with(Exit::Lost, why))
        }
        Some((host, _, reason)) if hosts.pongs().next().is_some() => {
            let why = format!("cannot close {id}, which may be on {host}: {reason}");
            Err(ExitError::with(Exit::Incomplete, why))
        }
        Some((_, Answer::Unreachable(reason), _)) => inquirer.fail(options, Some(reason), false),
        Some(_) => inquirer.fail(options, None, false),
    }
}
