//! Runs the examples that readers paste into a terminal. A session consists of an `sh session` block and the
//! `sh continued` blocks after it, which all run in one shell. Each block must succeed and print the `text` block that
//! follows it, if any, by the rules in [`output`]. Other words after `sh session` name the tools that it needs,
//! except for `tier=default` and `alone`.

use harness::Test;
use rustix::process::Signal;
use support::cluster::addresses;
use support::host::{Host, try_signal};

use super::{ALONE, Block, DEFAULT_TIER, bash, blocks, output};
use crate::{name_of, named};

/// Words after `sh` that make a block part of a session.
const FIRST: &str = "session";
const CONTINUED: &str = "continued";

/// The sessions show the output of a machine named `laptop`.
const PREAMBLE: &str = "set -eu
export ZHIT_HOST=laptop
trap 'kill -KILL $(jobs -p) 2>/dev/null || :' EXIT
";

/// Installs ASP.NET Core, and sets the variables that keep dotnet offline.
const DOTNET_PREAMBLE: &str = concat!(
    "python3 -B '",
    env!("CARGO_MANIFEST_DIR"),
    "/tests/support/python/aspnet.py' >aspnet.sh; . ./aspnet.sh; export HOME=$ROOM no_proxy='*'"
);

/// Where the sessions expect the reader's clone. The room stands in for it, because it links to `libraries`.
const CLONE: &str = "~/zhit";

/// Printed on stdout and stderr after each block.
const SEPARATOR: &str = "--- end of block ---";

/// A layout setting that keeps `zhit ping` from reporting a worker that a busy machine has stalled.
const PATIENT_TIMING: &str = "timing: {liveness: 30, patience: 30s}";

struct Step {
    commands: String,
    shown: String,
}

pub(super) fn includes(block: &Block) -> bool {
    block.has_mark(FIRST) || block.has_mark(CONTINUED)
}

/// Creates a test for each session of a document, named after the heading above its first block.
pub(super) fn trials(document: &str, text: &'static str) -> Vec<Test> {
    let mut trials = Vec::new();
    for (first, steps) in sessions(&blocks(text)) {
        let name = format!("manual::{document}::{}", name_of(first.heading));
        let words = first.kind.split_whitespace();
        let needs: Vec<_> = words
            .filter(|word| !["sh", FIRST, DEFAULT_TIER, ALONE].contains(word))
            .collect();
        let mut trial = named(name, &needs, move || run(&steps));
        if first.has_mark(DEFAULT_TIER) {
            trial = trial.default_tier();
        }
        if first.has_mark(ALONE) {
            trial = trial.alone();
        }
        trials.push(trial);
    }
    trials
}

/// Runs the session that begins below this heading of a document.
pub(crate) fn run_below(heading: &str, text: &'static str) {
    let blocks = blocks(text);
    let found = sessions(&blocks)
        .into_iter()
        .find(|(first, _)| first.heading == heading);
    run(&found.expect("a session below the heading").1);
}

/// The first block and the steps of each session.
fn sessions(blocks: &[Block]) -> Vec<(&Block, Vec<Step>)> {
    let mut sessions: Vec<(&Block, Vec<Step>)> = Vec::new();
    for (index, block) in blocks.iter().enumerate().filter(|(_, block)| includes(block)) {
        if block.has_mark(FIRST) {
            sessions.push((block, Vec::new()));
        }
        let shown = blocks.get(index + 1).filter(|next| next.is_output_of(block));
        let (_, steps) = sessions.last_mut().expect("`sh continued` must follow `sh session`");
        steps.push(Step {
            commands: block.text.clone(),
            shown: shown.map_or_default(|shown| shown.text.clone()),
        });
    }
    sessions
}

fn run(steps: &[Step]) {
    let host = Host::new();
    let ended = bash(&host, &script(steps)).code(0);
    let text = ended.text();
    let printed: Vec<_> = text.split(SEPARATOR).zip(ended.stderr.split(SEPARATOR)).collect();
    assert_eq!(printed.len(), steps.len() + 1, "the session ended early:\n{text}");
    for (Step { commands, shown }, (stdout, stderr)) in steps.iter().zip(printed) {
        assert!(
            output::matches(shown, stdout, stderr),
            "the commands:\n{commands}\nmust print:\n{shown}\ntheir stdout:\n{stdout}\ntheir stderr:\n{stderr}"
        );
    }
    // These brokers would exit by themselves, but only after several seconds.
    for pid in host.elected_brokers() {
        try_signal(pid, Signal::TERM);
    }
    host.wait_for_elected_broker_to_exit();
    host.stop();
}

/// Joins the steps into one script, and moves its hosts to an address that no other test uses.
fn script(steps: &[Step]) -> String {
    let runs = |command| steps.iter().any(|step| step.commands.contains(command));
    let awaits_hang = runs("kill -STOP");
    let print_separator = format!("echo '{SEPARATOR}'; echo '{SEPARATOR}' >&2");
    let mut lines = vec![PREAMBLE];
    lines.extend(runs("dotnet ").then_some(DOTNET_PREAMBLE));
    for step in steps {
        for line in step.commands.lines() {
            lines.push(line);
            if line.starts_with("cluster: ") && !awaits_hang {
                lines.push(PATIENT_TIMING);
            }
        }
        lines.push(&print_separator);
    }
    let reserved = addresses(&["laptop"]);
    let (address, _) = reserved[0].split_once(':').expect("a port");
    let script = lines.join("\n").replace("127.0.0.1", address);
    script.replace(CLONE, "$ROOM")
}
