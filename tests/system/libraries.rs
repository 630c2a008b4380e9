//! Tests the libraries in libraries/. Each script `tests/libraries/FOLDER/NAME.py` becomes the test
//! `libraries::FOLDER::NAME`.
//!
//! Comments in the script configure its test:
//!
//! - `# needs: NEED...` lists what it needs besides Python: see [`crate::needs::check`].
//! - `# release: GROUP` moves it from the wide tier to the release tier.
//! - `# again with NEED...: WHAT` runs it again as a separate test with these extra needs, the first of which becomes
//!   the script's argument.
//! - `# release: GROUP, again with NEED...` adds such a test to the release tier.
//! - `# alone` keeps other tests from running at the same time.

use std::fs;
use std::path::Path;

use harness::Test;

use crate::{entries, name_of, needs, prepared};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/libraries");

pub(crate) fn trials() -> Vec<Test> {
    entries(Path::new(SCRIPTS))
        .into_iter()
        .filter(|path| path.is_dir() && !path.join("__init__.py").exists())
        .flat_map(|folder| entries(&folder))
        .filter(|path| path.extension().is_some_and(|extension| extension == "py"))
        .flat_map(|script| trials_of(&script))
        .collect()
}

fn trials_of(script: &Path) -> Vec<Test> {
    let path = script.strip_prefix(SCRIPTS).expect("a script").with_extension("");
    let name = format!("libraries::{}", path.to_string_lossy().replace('/', "::"));
    let source = fs::read_to_string(script).expect("cannot read the script");
    let lines = |start: &'static str| source.lines().filter_map(move |line| line.strip_prefix(start));
    let trial = |further: &str| {
        let needs = format!("python3 {} {further}", lines("# needs:").next().unwrap_or_default());
        let (script, argument) = (script.to_owned(), further.split_whitespace().next().map(str::to_owned));
        let test = prepared(
            argument
                .as_ref()
                .map_or_else(|| name.clone(), |word| format!("{name}::{}", name_of(word))),
            move || needs.split_whitespace().try_for_each(needs::check),
            move |()| run(&script, argument),
        );
        if lines("# alone").any(str::is_empty) {
            test.alone()
        } else {
            test
        }
    };
    let mut first = trial("");
    let mut repetitions = Vec::new();
    for line in lines("# again with ") {
        let (further, _) = line.split_once(": ").expect("write `# again with NEED...: WHAT`");
        repetitions.push(trial(further));
    }
    for line in lines("# release: ") {
        match line.split_once(", again with ") {
            Some((group, further)) => repetitions.push(trial(further).release(group)),
            None => first = first.release(line),
        }
    }
    [first].into_iter().chain(repetitions).collect()
}

fn run(script: &Path, argument: Option<String>) {
    let status = crate::python::command().arg(script).args(argument).status();
    let status = status.expect("python3 starts");
    assert!(status.success(), "{} has failed: {status}", script.display());
}
