//! The files of the Debian package.

use std::fs;
use std::path::Path;

use harness::Test;

use crate::support::host::Host;
use crate::test;

pub(crate) fn trials() -> Vec<Test> {
    vec![test(&["systemd-analyze"], systemd_accepts_the_units)]
}

/// Also checks that zhit accepts their commands, with `pages` as the name of the pool.
fn systemd_accepts_the_units() {
    let host = Host::new();
    let packaged = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/systemd");
    let mut units = Vec::new();
    for entry in fs::read_dir(packaged).expect("the units") {
        let path = entry.expect("a unit").path();
        let text = fs::read_to_string(&path).expect("a text");
        let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
        if let Some(command) = text.lines().find_map(|line| line.strip_prefix("ExecStart=zhit ")) {
            let command = command.replace("%i", "pages") + " --help";
            host.zhit(&command.split(' ').collect::<Vec<_>>()).run().code(0);
        }
        // The program `kill` is in procps, which a minimal Debian lacks.
        let mut reloads = text.lines().filter_map(|line| line.strip_prefix("ExecReload="));
        assert!(reloads.all(|command| command.starts_with("/bin/sh ")), "{name}");
        // systemd looks for zhit where packages install it.
        let unit = host.room().join(name);
        let text = text.replace(
            "ExecStart=zhit ",
            concat!("ExecStart=", env!("CARGO_BIN_EXE_zhit"), " "),
        );
        fs::write(&unit, text).expect("a copy");
        units.push(unit.to_str().expect("a path").to_owned());
    }
    assert!(units.len() >= 7, "{units:?}");
    let words = ["verify", "--man=no"]
        .into_iter()
        .chain(units.iter().map(String::as_str));
    let ended = host
        .run_program("systemd-analyze", &words.collect::<Vec<_>>())
        .run()
        .code(0);
    assert_eq!(ended.stderr, "");
}
