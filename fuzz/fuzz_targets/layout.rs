//! Layouts: any text is either a valid layout or gives an error message.
#![no_main]

use std::fs;
use std::path::Path;

use libfuzzer_sys::fuzz_target;
use zhit::layout::{changes, parse};
use zhit_fuzz::seed;

fn seeds() -> Vec<Vec<u8>> {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut seeds = vec![fs::read(top.join("examples.yaml")).expect("cannot read examples.yaml")];
    for entry in fs::read_dir(top.join("tests/layouts")).expect("cannot read tests/layouts") {
        let file = fs::read_to_string(entry.expect("a file").path()).expect("cannot read the wrong layouts");
        // Each layout stands between the line with its name and its message.
        let cases = file.split("\n== ").skip(1);
        seeds.extend(cases.filter_map(|case| Some(case.split_once('\n')?.1.split_once("=> ")?.0.into())));
    }
    seeds
}

fuzz_target!(
    init: seed("layout", seeds()),
    |input: &[u8]| {
        let Ok(text) = std::str::from_utf8(input) else { return };
        for cluster in [None, Some("farm")] {
            match parse("layout.yaml", text, cluster) {
                Ok(layout) => assert_eq!(changes(&layout, &layout), [""; 0]),
                Err(error) => assert_ne!(error, ""),
            }
        }
    }
);
