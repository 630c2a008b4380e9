//! Command groups and examples for the help and the man pages.

use std::fmt::Write as _;

use zhit_core::Exit;

/// A term and its explanation, or an explanation and its example.
pub type Entry = (&'static str, &'static str);

/// The headings in `zhit --help`, each with its commands.
const GROUPS: [(&str, &[&str]); 5] = [
    (
        "Serve and send requests",
        &["broker", "worker", "client", "broadcast", "ping"],
    ),
    ("Serve a library to web applications", &["serve", "listen"]),
    ("Monitor", &["top", "metrics"]),
    ("Maintain hosts", &["reload", "drain", "resume"]),
    ("Set up", &["check", "keygen", "completions"]),
];

/// Number of examples in `-h`, which must fit on one screen.
const SHORT_EXAMPLES: usize = 2;

/// Each command's name, followed by its examples: a line of explanation, then the command line. Both must fit in 80
/// columns.
const EXAMPLES: &str = "\
zhit
Send three requests to one thread, without starting a worker
zhit client --local --builtin whoami a b c
Start a worker that runs four copies of a program at a time
zhit worker --slots 4 -- sort &
Send it a request
zhit client < names.txt
Show the worker and its broker
zhit ping
Serve your library to a web application from four processes
zhit serve --listen pdf.sock --processes 4 -- ./pdf-server

serve
Serve four callers at a time, each in its own process
zhit serve --listen pdf.sock --processes 4 -- ./pdf-server
Restart the server whenever you save app.py
zhit serve --listen app.sock --reload -- python3 app.py
Serve eight callers at a time, on the threads of one process
zhit serve --listen app.sock --slots 8 -- python3 app.py
Run a program for each request, up to four at a time
zhit serve --listen app.sock --per-request --slots 4 -- base64
Keep an unmodified program running for all callers
zhit serve --listen app.sock --reset '' --request-end 'echo {mark}' -- ./tool
Take the server, the socket and all flags from the layout
zhit serve --pool pdf

listen
Create a socket for the workers of this host and its cluster
zhit listen app.sock --wait 10s --timeout 30s
Keep the socket while a program runs
zhit listen app.sock -- python3 web.py
Take the socket and all flags from the layout
zhit listen --pool pdf

top
Watch the whole cluster
zhit top

metrics
Expose metrics to Prometheus and this host's health to load balancers
zhit metrics 9420

reload
Apply the layout of this host
zhit reload
Roll out a new server on all hosts, one after the other
zhit reload --all --pool pdf --wait 5m
Revoke a deleted guest's key on all hosts, while gamma is down
zhit reload --all --layout-only --except gamma

drain
Take this host out of service and wait for its running Hits
zhit drain
Drain another host, and wait ten minutes at most
zhit drain beta --wait 10m

resume
Return a host to service
zhit resume beta

check
Check a layout before you copy it to all hosts
zhit check new.yaml

broker
Start a broker that runs until you stop it
zhit broker
Replace a broker that does not respond
zhit broker --takeover --force
Start the broker of a second cluster on this host
zhit broker --cluster test

worker
Serve four Hits at a time; each request starts sort
zhit worker --slots 4 -- sort
Serve requests with a shell pipeline
zhit worker --pool count -- sh -c 'tr a-z A-Z | wc -c'
Keep a sqlite3 session for each Hit
zhit worker --request-end $';\\n.print {mark}' -- sqlite3 -bail shop.db
Start a program for each Hit; each line is a request
zhit worker --framing lines --warm 1 -- python3 -u shell.py
Try zhit without a program: each reply is World
zhit worker

client
Send three requests in one Hit
zhit client one two three
Send a file of any size as one request
zhit client < big.iso > reply
Send each line as a request
seq 1000 | zhit client --lines
Wait up to a minute for a slot, and ten seconds for each reply
zhit client --wait 1m --timeout 10s < report.txt
Try a shell command without starting a worker
zhit client --local --handler 'tr a-z A-Z' hello
List the methods of the library that zhit serve offers on a socket
zhit client --pool ./app.sock --methods
Start a server just to generate a typed client for it
zhit client --local --methods --format typescript -- ./server > app.mts
Call a method with a text and a number
zhit client --pool ./app.sock --call repeat text=ho times:=3
Stream a file through a method
zhit client --pool ./app.sock --call upper source@- --into out.txt < in.txt
Send a request that begins with a dash
zhit client -- --version
Use one Hit for two commands
zhit client --hold -- sh -ec 'zhit client begin; zhit client commit'
Keep a Hit open until no command has used it for an hour
zhit client --open --ttl 1h

broadcast
Run each worker's --on-broadcast, with this request on its stdin
zhit broadcast clear-cache
Call a method in every server process of a pool
zhit broadcast --pool maps --call drop_cache prefix=tiles/
List the workers that a broadcast would ask, and run nothing
zhit broadcast --dry-run
Run --on-broadcast on four workers at a time; stop after two failures
zhit broadcast --pool web --batch 4 --stop-after 2 reload

ping
Show the broker and the workers of this host
zhit ping
Wait until a worker is ready, then send a request
zhit ping --wait-ready 30s && zhit client Hello
Measure five round trips, for a script
zhit ping --count 5 --interval 200ms --format json
Show who is using the slots on all hosts
zhit ping --hits
Show what a slot is doing, and for which client
zhit ping alpha/w1/1
Find out where a request spends its time
zhit ping --hops --pool web --count 1000

completions
Enable completion in bash; add this line to ~/.bashrc
source <(zhit completions bash)

keygen
Create a key for this host; it prints the public key for the layout
zhit keygen
Print the public key again
zhit keygen -y
Create a key for the services of this host
zhit keygen --out /etc/zhit/key";

/// A command's examples as (explanation, command line). Those of `zhit` itself give an overview.
pub fn examples(command: &str) -> impl Iterator<Item = Entry> {
    let mut all = EXAMPLES.split("\n\n").filter_map(|one| one.split_once('\n'));
    let found = all.find(|(name, _)| *name == command);
    pairs(found.map_or("", |(_, text)| text))
}

/// Splits a text into pairs of lines.
pub fn pairs(text: &'static str) -> impl Iterator<Item = Entry> {
    text.lines().zip(text.lines().skip(1)).step_by(2)
}

/// The text of `zhit help layout`. The first line of the file names its generator.
pub(super) fn layout_reference() -> &'static str {
    let file = include_str!("../../man/zhit-layout.txt");
    file.split_once('\n').map_or(file, |(_, reference)| reference)
}

/// The first examples, below the flags in `-h`. `zhit -h` has few flags, and shows its whole overview.
pub(super) fn after_help(command: &str) -> String {
    let count = if command == "zhit" { usize::MAX } else { SHORT_EXAMPLES };
    listed(examples(command).take(count))
}

/// All examples, shown below the flags in `--help`. `zhit --help` also lists the exit codes, and the other commands
/// point to it.
pub(super) fn after_long_help(command: &str) -> String {
    let mut text = listed(examples(command));
    if command == "zhit" {
        text.push_str("\n\nExit codes:");
        for (code, meaning) in Exit::TABLE {
            let _ = write!(text, "\n  {code:<6} {meaning}");
        }
    } else {
        let _ = write!(
            text,
            "\n\nSee zhit --help for the exit codes, and man zhit-{command} for more."
        );
    }
    text
}

fn listed(examples: impl Iterator<Item = Entry>) -> String {
    let mut text = String::from("Examples:");
    for (what, line) in examples {
        let _ = write!(text, "\n  # {what}\n  {line}");
    }
    text
}

/// Groups the commands in the help, because clap supports only one heading for them.
pub(super) fn with_groups(zhit: clap::Command) -> clap::Command {
    let (header, literal) = (zhit.get_styles().get_header(), zhit.get_styles().get_literal());
    let mut text = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        let _ = writeln!(text, "\n{header}{heading}:{header:#}");
        for command in names.iter().filter_map(|name| zhit.find_subcommand(name)) {
            let (name, about) = (command.get_name(), command.get_about().cloned().unwrap_or_default());
            let _ = write!(text, "  {literal}{name:<12}{literal:#} {about}");
            for alias in command.get_visible_aliases() {
                let _ = write!(text, " (also: zhit {alias})");
            }
            text.push('\n');
        }
    }
    let _ = write!(text, "\n{header}Options:{header:#}\n{{options}}\n\n");
    text.push_str("zhit help COMMAND describes all flags, and zhit help layout all keys.{after-help}");
    zhit.help_template(text)
}
