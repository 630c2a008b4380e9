//! Runs the scripts in the documentation and checks their output. A script is an `sh` block, and the `text` block after
//! it is the expected output.
//!
//! The words after `sh` list the tools that the script needs, except for `tier=default`, `tier=release` and `alone`,
//! which control when it runs. The release tier reruns every script that needs `python3` with the oldest supported
//! Python.
//!
//! A script must print exactly what is shown. For examples whose output varies, see [`sessions`].

mod fleet;
mod output;
pub(crate) mod sessions;

use std::fs;
use std::path::Path;

use harness::Test;
use support::cluster::{example_layouts, remote_addresses};
use support::host::{Ended, Host};

use crate::needs::{OLDEST_PYTHON, PLAIN_PYTHON};
use crate::{name_of, named, test};

const PYTHON_LIBRARY: &str = include_str!("../../libraries/python/README.md");
const SHELL: &str = include_str!("../../docs/shell.md");
const README: &str = include_str!("../../README.md");
const RECIPES: &str = include_str!("recipes.md");

/// Words after `sh` that control when a script runs, instead of naming a tool.
const DEFAULT_TIER: &str = "tier=default";
const RELEASE_TIER: &str = "tier=release";
const ALONE: &str = "alone";

/// A fenced block of a document.
struct Block {
    /// The closest heading above the block.
    heading: &'static str,
    /// The info string after the opening fence, such as `sh python3`.
    kind: &'static str,
    text: String,
}

impl Block {
    fn has_mark(&self, mark: &str) -> bool {
        self.kind.split_whitespace().any(|word| word == mark)
    }

    fn is_output_of(&self, previous: &Self) -> bool {
        self.kind == "text" && self.heading == previous.heading
    }
}

/// A script of a document, and the output that the document shows.
struct Script {
    name: String,
    needs: Vec<&'static str>,
    /// The words that control when the script runs, such as `alone`.
    marks: Vec<&'static str>,
    text: String,
    wanted: String,
}

impl Script {
    fn trials(&self) -> Vec<Test> {
        let first = if self.marks.contains(&DEFAULT_TIER) {
            self.trial(&self.name, PLAIN_PYTHON).default_tier()
        } else if self.marks.contains(&RELEASE_TIER) {
            self.trial(&self.name, "python3").release("large programs")
        } else {
            self.trial(&self.name, "python3")
        };
        let mut trials = vec![first];
        if self.needs.contains(&"python3") {
            let name = self.name.replacen("manual::", "manual::python39::", 1);
            trials.push(self.trial(&name, OLDEST_PYTHON).release("other Python versions"));
        }
        trials
    }

    /// Creates a test in which the requirement `python3` is replaced with `python`.
    fn trial(&self, name: &str, python: &'static str) -> Test {
        let replace = |&need| if need == "python3" { python } else { need };
        let needs: Vec<&str> = self.needs.iter().map(replace).collect();
        let (text, wanted) = (self.text.clone(), self.wanted.clone());
        let trial = named(name, &needs, move || prints(&text, &wanted));
        if self.marks.contains(&ALONE) {
            trial.alone()
        } else {
            trial
        }
    }
}

pub(crate) fn trials() -> Vec<Test> {
    let mut documents = manual();
    documents.push(("readme".to_owned(), README));
    documents.push(("python_library".to_owned(), PYTHON_LIBRARY));
    documents.push(("recipes".to_owned(), RECIPES));
    let scripts = documents.iter().flat_map(|(name, text)| scripts(name, text));
    let sessions = documents.iter().flat_map(|(name, text)| sessions::trials(name, text));
    let others = [
        test(&[], every_recipe_is_tested).default_tier(),
        test(&[], the_readme_shows_the_output_of_its_first_command).default_tier(),
        test(
            &["python3", "kubectl", "kubernetes-validate"],
            the_kubernetes_example_passes_strict_validation,
        ),
    ];
    others
        .into_iter()
        .chain(scripts.flat_map(|script| script.trials()))
        .chain(sessions)
        .chain(fleet::trials())
        .chain(output::trials())
        .collect()
}

/// Returns the name and text of each page in `docs/`, so that new pages are tested automatically.
fn manual() -> Vec<(String, &'static str)> {
    let mut pages = Vec::new();
    for entry in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/docs")).expect("the manual") {
        let entry = entry.expect("a file");
        let file = entry.file_name().to_string_lossy().into_owned();
        if let Some(name) = file.strip_suffix(".md") {
            let text: &'static str = fs::read_to_string(entry.path()).expect("a page").leak();
            pages.push((name_of(name), text));
        }
    }
    pages.sort();
    pages
}

/// The scripts of a document, each named after the heading above it.
fn scripts(document: &str, text: &'static str) -> Vec<Script> {
    let blocks = blocks(text);
    let (mut scripts, mut heading, mut number) = (Vec::new(), "", 1);
    for pair in blocks.windows(2) {
        let [script, printed] = pair else { continue };
        let mut words = script.kind.split_whitespace();
        if words.next() != Some("sh") || !printed.is_output_of(script) || sessions::includes(script) {
            continue;
        }
        number = if script.heading == heading { number + 1 } else { 1 };
        heading = script.heading;
        let mut name = format!("manual::{document}::{}", name_of(heading));
        if number > 1 {
            name = format!("{name}_{number}");
        }
        let (marks, needs) = words.partition(|word| [DEFAULT_TIER, RELEASE_TIER, ALONE].contains(word));
        scripts.push(Script {
            name,
            needs,
            marks,
            text: script.text.clone(),
            wanted: printed.text.clone(),
        });
    }
    scripts
}

fn blocks(text: &'static str) -> Vec<Block> {
    let (mut blocks, mut heading) = (Vec::new(), "");
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if let Some(kind) = line.strip_prefix("```") {
            let body = lines.by_ref().take_while(|line| *line != "```");
            let text = body.flat_map(|line| [line, "\n"]).collect();
            blocks.push(Block { heading, kind, text });
        } else if line.starts_with('#') {
            heading = line;
        }
    }
    blocks
}

/// Runs a script in a directory that looks like a checkout, after the preamble of `docs/shell.md`.
fn prints(script: &str, wanted: &str) {
    let preamble = blocks(SHELL)
        .into_iter()
        .find(|block| block.kind == "sh preamble")
        .expect("a preamble");
    let host = Host::new();
    let ended = bash(&host, &(preamble.text + script)).code(0);
    assert_eq!(
        ended.text(),
        wanted,
        "output of the script:\n{script}\nits stderr:\n{}",
        ended.stderr
    );
    host.stop();
}

/// Runs a bash script in the host's room, where `examples` and `libraries` are links to the repository's folders.
/// The script may name only loopback addresses. If it uses `examples.yaml`, it gets a copy with addresses of its own.
pub(crate) fn bash(host: &Host, script: &str) -> Ended {
    let remote = remote_addresses(script);
    assert!(remote.is_empty(), "the script would dial {remote:?}:\n{script}");
    if script.contains("examples.yaml") {
        fs::write(host.room().join("examples.yaml"), example_layouts()).expect("a layout");
    }
    for name in ["examples", "libraries"] {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
        std::os::unix::fs::symlink(folder, host.room().join(name)).expect("a link");
    }
    let script = format!("cd \"$ROOM\"\n{script}");
    host.run_program("bash", &["-c", &script]).run()
}

fn the_readme_shows_the_output_of_its_first_command() {
    let blocks = blocks(README);
    let first = blocks[0].text.lines().next().expect("a command");
    let arguments = first.strip_prefix("cargo run -- ").expect("a call of zhit");
    let host = Host::new();
    let printed = bash(&host, &format!("ZHIT_HOST=laptop zhit {arguments}"))
        .code(0)
        .text();
    // A thread's number may have any length.
    let thread = |text: &str| format!(" {} ", text.split_whitespace().nth(2).expect("a thread"));
    let shown = &blocks[1].text;
    assert_eq!(printed, shown.replace(&thread(shown), &thread(&printed)));
    host.stop();
}

fn every_recipe_is_tested() {
    let headings = RECIPES.lines().filter(|line| line.starts_with("## ")).count();
    assert_eq!(scripts("recipes", RECIPES).len(), headings);
}

/// Generates the cluster's keys first, as the example's README tells users to.
fn the_kubernetes_example_passes_strict_validation() {
    let script =
        "cd \"$ROOM\" && cp -r \"$EXAMPLE\" new && cd new && for key in key web-key; do zhit keygen --out $key; done &&
        zhit check layout.yaml && kubectl kustomize . > all.yaml && kubernetes-validate --strict all.yaml";
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/kubernetes");
    let ended = Host::new()
        .run_program("sh", &["-c", script])
        .env("EXAMPLE", example)
        .run();
    assert!(ended.code(0).text().contains("statefulset/zhit"));
}
