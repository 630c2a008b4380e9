//! `zhit ping --vote`: reads the workers' votes on this host's broker from their state files, and prints them.

use serde_json::json;
use zhit_core::Exit;
use zhit_core::leadership::detector::Voter;

use crate::inspect::PingOptions;
use crate::leadership::this_host::voters;
use crate::os::clock;
use crate::runtime::{HostLock, RuntimeDir, RuntimePath};
use crate::term::exit::Failure;
use crate::term::{Cell, Format, Output, Paint, Screen, Table, json, print};

/// Prints the votes of all living workers that can vote, and returns the exit code.
pub(in crate::inspect) fn run(options: &PingOptions, home: &RuntimePath) -> Result<Exit, Failure> {
    let dir = RuntimeDir::open_existing(home)?;
    let voters = match &dir {
        Some(dir) => HostLock::find(dir)?.map(|lock| voters(dir, lock)).transpose()?,
        None => None,
    };
    let voters = voters.unwrap_or_default();
    let now = clock::now();
    // A vote is unknown if the worker's state file cannot be read, or its own loop has stopped.
    let is_silent = |voter: &Voter| {
        voter
            .turned_at
            .is_none_or(|at| now.since(at) >= options.timing.silence_max())
    };
    let hung = voters.iter().filter(|voter| voter.vote != 0).count();
    let of = voters.len();
    let needed = of / 2 + 1;
    let silent = voters.iter().filter(|voter| is_silent(voter));
    let silent: Vec<String> = silent.map(|voter| voter.id.to_string()).collect();
    let sentence = if of == 0 {
        "this host has no worker that can vote, so a hung broker would not be replaced; start a worker".to_owned()
    } else {
        format!("{hung} of {of} workers say that the broker hangs; to kill it, {needed} must agree")
    };
    let (exit, unknown) = if silent.is_empty() {
        (Exit::Success, String::new())
    } else {
        let names = silent.join(", ");
        (
            Exit::Incomplete,
            format!("; votes unknown: {names} (stopped, or without a state file)"),
        )
    };
    let text = match options.format {
        Format::Json => json::line(&json!({
            "kind": "votes", "host": options.place.host, "hung": hung, "of": of, "needed": needed, "silent": silent,
        })),
        Format::Text => format!(
            "{}{sentence}{unknown}\n",
            table(&voters, is_silent).render_with_reasons(Screen::stdout())
        ),
    };
    print(&mut Output::Stdout, text)?;
    Ok(exit)
}

fn table(voters: &[Voter], is_silent: impl Fn(&Voter) -> bool) -> Table {
    let mut table = Table::new(&["WORKER", "VOTE"]);
    for voter in voters {
        let vote = match voter.vote {
            _ if is_silent(voter) => Cell::painted("unknown", Paint::Warn),
            0 => "the broker works".into(),
            _ => Cell::painted("the broker hangs", Paint::Bad),
        };
        table.row(vec![voter.id.to_string().into(), vote]);
    }
    table
}
