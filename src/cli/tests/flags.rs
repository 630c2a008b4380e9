//! Checks that no flag is silently ignored, by trying every flag that clap knows with every way to run its command
//! (`flags.txt`). `FLAGS_LIST=1` prints the pairs that have a warning.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;

use zhit_core::frame::{OPTIONS, head_of_body};

use crate::cli::command;
use crate::cli::convert::{self, ParseContext, ParsedCommandLine};
use crate::net::KeyPair;
use crate::net::keys::file as keys;

const TABLE: &str = include_str!("flags.txt");

/// The heading of the flags that all commands have.
const GLOBAL: &str = "all commands";

/// The name and the flags of each place. The addresses of `outside.yaml` are reserved for documentation; parsing
/// connects to nothing.
const PLACES: [(&str, &[&str]); 4] = [
    ("plain", &[]),
    ("open", &["--layout open.yaml"]),
    ("keyed", &["--layout keyed.yaml", "--key alpha.key"]),
    ("outside", &["--layout outside.yaml", "--key alpha.key"]),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Effect,
    Warning,
    Harmless,
}

/// The lines below a heading of the table.
#[derive(Default)]
struct Section {
    ways: Vec<(&'static str, Vec<&'static str>)>,
    flags: Vec<Flag>,
    includes: Vec<&'static str>,
}

struct Flag {
    /// The flag with a sample value.
    sample: &'static str,
    exceptions: Vec<(Outcome, Vec<&'static str>)>,
}

impl Flag {
    fn declared(&self, names: [&str; 3]) -> Outcome {
        let fits = |selector: &&str| selector.split('+').all(|name| names.contains(&name));
        let found = self.exceptions.iter().find(|(_, selectors)| selectors.iter().any(fits));
        found.map_or(Outcome::Effect, |(outcome, _)| *outcome)
    }
}

fn name_of(sample: &str) -> &str {
    sample.split(' ').next().unwrap_or_default()
}

fn sections() -> BTreeMap<&'static str, Section> {
    let (mut all, mut heading) = (BTreeMap::<_, Section>::new(), "");
    for line in TABLE.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(name) = line.strip_prefix("== ") {
            heading = name;
            continue;
        }
        let section = all.entry(heading).or_default();
        if let Some(way) = line.strip_prefix("way ") {
            let (name, words) = way.split_once(':').expect(line);
            let words = words.split(',').map(str::trim).filter(|words| !words.is_empty());
            section.ways.push((name, words.collect()));
        } else if line.starts_with('@') {
            section.includes.push(line);
        } else if line.starts_with('-') {
            let exceptions = Vec::new();
            section.flags.push(Flag {
                sample: line,
                exceptions,
            });
        } else {
            let (names, reason) = line.split_once(':').unwrap_or((line, ""));
            let mut names = names.split_whitespace();
            let outcome = match names.next() {
                Some("effect") => Outcome::Effect,
                Some("warning") => Outcome::Warning,
                Some("harmless") if !reason.is_empty() => Outcome::Harmless,
                _ => panic!("invalid line: {line}"),
            };
            section
                .flags
                .last_mut()
                .expect(line)
                .exceptions
                .push((outcome, names.collect()));
        }
    }
    all
}

/// The flags of a command in the table.
fn flags_of<'a>(all: &'a BTreeMap<&str, Section>, command: &str) -> impl Iterator<Item = &'a Flag> {
    let own = all
        .get(command)
        .unwrap_or_else(|| panic!("flags.txt lacks the command {command}"));
    let shared = own.includes.iter().chain(&[GLOBAL]).map(|name| &all[name]);
    shared.chain([own]).flat_map(|section| &section.flags)
}

/// Writes the files that the table names into a new working directory. Each test has its own process.
fn enter_directory() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    std::env::set_current_dir(dir.path()).unwrap();
    let [alpha, beta] = [(); 2].map(|()| KeyPair::generate().unwrap());
    keys::create("alpha.key".as_ref(), &alpha).unwrap();
    let layout = |network: &str, [one, two]: [String; 2], rest: &str| {
        format!(
            "cluster: default\nhosts:\n  alpha: {{address: '{network}.1:7001'{one}}}\n  beta: {{address: '{network}.1:7002'{two}}}\n\
             pools: {{default: {{handler: [cat]}}, web: {{handler: {{server: [cat]}}}}}}\n{rest}"
        )
    };
    let keys = [alpha, beta].map(|pair| format!(", key: {}", pair.public()));
    fs::write("open.yaml", layout("127.0.0", Default::default(), "insecure: true\n")).unwrap();
    fs::write("keyed.yaml", layout("127.0.0", keys.clone(), "")).unwrap();
    fs::write("outside.yaml", layout("192.0.2", keys, "")).unwrap();
    fs::write("other.yaml", "cluster: other\n").unwrap();
    let record = [&[OPTIONS, 0, 0, 0, 0][..], &head_of_body(0, true)].concat();
    fs::write("hit.zhit", record).unwrap();
    fs::write("old.json", r#"{"language": "c", "methods": []}"#).unwrap();
    dir
}

/// Returns `None` if zhit rejects the command line.
fn parse(command: &str, parts: &[&str]) -> Option<ParsedCommandLine> {
    let words = parts.iter().flat_map(|part| part.split(' '));
    let words = ["zhit", command].into_iter().chain(words).map(OsString::from);
    convert::parse_quietly(words, ParseContext::default()).ok()
}

/// What a flag does in a command line: `None` if zhit rejects it, and `Harmless` if it does nothing.
fn observe(command: &str, line: &[&str], parsed: Option<&ParsedCommandLine>, sample: &str) -> Option<Outcome> {
    let name = name_of(sample);
    let without: Vec<&str> = line.iter().copied().filter(|part| name_of(part) != name).collect();
    let other;
    let (with, without) = if without.len() < line.len() {
        other = parse(command, &without);
        (parsed, other.as_ref())
    } else {
        other = parse(command, &[&[sample], line].concat());
        (other.as_ref(), parsed)
    };
    let ParsedCommandLine { invocation, warnings } = with?;
    let start = format!("{command}: {name} ");
    Some(if warnings.iter().any(|warning| warning.starts_with(&start)) {
        Outcome::Warning
    } else if without.is_some_and(|without| without.invocation == *invocation) {
        Outcome::Harmless
    } else {
        Outcome::Effect
    })
}

#[test(wide("exhaustive searches"))]
fn each_flag_has_an_effect_or_a_warning_or_is_declared_harmless() {
    let (_dir, all) = (enter_directory(), sections());
    let mut zhit = command().disable_help_subcommand(true);
    zhit.build();
    let mut faults = Vec::new();
    for definition in zhit.get_subcommands() {
        let command = definition.get_name();
        let known = definition.get_arguments().filter_map(|flag| {
            let long = flag.get_long().map(|long| format!("--{long}"));
            long.or_else(|| Some(format!("-{}", flag.get_short()?)))
        });
        let mut untried: BTreeSet<String> = known.filter(|name| name != "--help" && name != "--version").collect();
        let listed = flags_of(&all, command).map(|flag| name_of(flag.sample).to_owned());
        assert_eq!(
            listed.collect::<BTreeSet<_>>(),
            untried,
            "the flags of {command} in flags.txt"
        );
        for (way, words) in &all[command].ways {
            harness::note_progress();
            let mut works = false;
            for (place, flags) in PLACES {
                let line = [flags, words].concat();
                let parsed = parse(command, &line);
                works |= parsed.is_some();
                for flag in flags_of(&all, command) {
                    let Some(observed) = observe(command, &line, parsed.as_ref(), flag.sample) else {
                        continue;
                    };
                    untried.remove(name_of(flag.sample));
                    let pair = format!("{command} {} ({way}, {place})", name_of(flag.sample));
                    let declared = flag.declared([command, way, place]);
                    // The options may keep a harmless value that the command does not use.
                    if observed != declared && (observed, declared) != (Outcome::Effect, Outcome::Harmless) {
                        faults.push(format!("{pair}: declared {declared:?}, but found {observed:?}"));
                    }
                    if observed == Outcome::Warning && std::env::var_os("FLAGS_LIST").is_some() {
                        println!("{pair}");
                    }
                }
            }
            assert!(works, "zhit refuses the way {way} of {command}");
        }
        faults.extend(
            untried
                .iter()
                .map(|name| format!("{command} {name}: each way refuses it")),
        );
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn a_flag_that_repeats_what_holds_has_no_warning() {
    let _dir = enter_directory();
    fs::write("own.yaml", "cluster: a\nclient: {pool: web}\ntiming: {patience: 7s}\n").unwrap();
    for (command, line) in [
        ("listen", "--layout own.yaml --patience 7s app.sock"),
        ("client", "--layout own.yaml --local --pool web --cluster a x"),
        ("client", "--local --pool default --cluster default x"),
        ("broadcast", "--layout open.yaml --host alpha x"),
        ("broadcast", "--layout open.yaml --host beta --to alpha x"),
        ("keygen", "--key new.key --out new.key"),
    ] {
        assert_eq!(
            parse(command, &[line]).expect(line).warnings,
            [""; 0],
            "{command} {line}"
        );
    }
}
