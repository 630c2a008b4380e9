//! Checks the systemd units and the scripts of the Debian package.

use std::fs;
use std::path::Path;

use harness::Test;
use support::host::Host;

use crate::test;

pub(crate) fn trials() -> Vec<Test> {
    vec![
        test(&["systemd-analyze"], systemd_accepts_the_units),
        test(&["systemd-analyze"], systemd_accepts_the_units_for_python),
        test(&[], the_units_of_servers_keep_crash_reports).default_tier(),
        test(&[], the_scripts_of_the_package_name_each_service).default_tier(),
    ]
}

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect(path)
}

fn the_units_of_servers_keep_crash_reports() {
    for name in ["zhit-serve@.service", "zhit-worker@.service"] {
        let unit = read(&format!("packaging/systemd/{name}"));
        for line in [
            "StateDirectory=zhit",
            "WorkingDirectory=/var/lib/zhit",
            "LogsDirectory=zhit",
        ] {
            assert!(unit.lines().any(|found| found == line), "{name} lacks {line}");
        }
        // If the unit set this limit, zhit would neither remove core files nor limit their size.
        assert!(!unit.contains("LimitCORE="), "{name}");
    }
}

/// A service that the scripts omit would keep running the old version after an upgrade, and keep running after the
/// package is removed.
fn the_scripts_of_the_package_name_each_service() {
    let units = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/systemd");
    for entry in fs::read_dir(units).expect("the units") {
        let file = entry.expect("a unit").file_name();
        let name = file.to_str().and_then(|name| name.split(['@', '.']).next());
        let name = name.expect("a name");
        for script in ["postinst", "prerm", "postrm"] {
            let text = read(&format!("packaging/debian/{script}"));
            let mut commands = text.lines().filter(|line| !line.trim_start().starts_with('#'));
            assert!(commands.any(|line| line.contains(name)), "{script} lacks {name}");
        }
    }
}

fn systemd_accepts_the_units_for_python() {
    let host = Host::new();
    for name in ["own-servers.service", "with-address.service"] {
        let text = read(&format!("examples/systemd/{name}"));
        let unit = host.room().join(name);
        fs::write(&unit, text.replace("=/srv/env/bin/python", "=/bin/true")).expect("a copy");
        let words = ["verify", "--man=no", unit.to_str().expect("a path")];
        let ended = host.run_program("systemd-analyze", &words).run().code(0);
        assert_eq!(ended.stderr, "");
    }
}

/// Also checks that zhit accepts the units' commands, with `pages` as the pool's name.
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
        // Units must use the shell's `kill`: the program comes from procps, which a minimal Debian lacks.
        let mut reloads = text.lines().filter_map(|line| line.strip_prefix("ExecReload="));
        assert!(reloads.all(|command| command.starts_with("/bin/sh ")), "{name}");
        // zhit is not installed where systemd would look for it, so use the full path of this build.
        let unit = host.room().join(name);
        let text = text.replace(
            "ExecStart=zhit ",
            concat!("ExecStart=", env!("CARGO_BIN_EXE_zhit"), " "),
        );
        fs::write(&unit, text).expect("a copy");
        units.push(unit.to_str().expect("a path").to_owned());
    }
    assert!(units.len() >= 8, "{units:?}");
    let words = ["verify", "--man=no"]
        .into_iter()
        .chain(units.iter().map(String::as_str));
    let ended = host
        .run_program("systemd-analyze", &words.collect::<Vec<_>>())
        .run()
        .code(0);
    assert_eq!(ended.stderr, "");
}
