//! Checks that the harness selects tests by tier, and that CI notices a test that cannot run.

use std::env;
use std::fs;

use harness::Test;
use support::host::{Ended, Host};

use crate::test;

/// A quick test that needs PHP.
const EXAMINED: &str = "libraries::php::end_to_end";

pub(crate) fn trials() -> Vec<Test> {
    vec![
        test(&[], a_missing_tool_is_only_reported_outside_ci),
        test(&[], a_missing_tool_fails_ci_unless_it_is_excused),
        test(&[], a_release_check_refuses_a_machine_that_would_skip_tests),
        test(&[], the_tiers_divide_all_tests_between_them),
    ]
}

/// Runs [`EXAMINED`] with a PATH that lacks PHP. `excuses` is the content of CI's list, if there is one.
fn run_without_php(excuses: Option<&str>) -> Ended {
    let host = Host::new();
    let list = excuses.map(|text| {
        fs::write(host.room().join("excuses"), text).expect("cannot write the list");
        "ZHIT_TEST_MAY_IGNORE=$ROOM/excuses"
    });
    let script = format!(
        r#"mkdir "$ROOM/tools" && ln -s "$(command -v env)" "$(command -v sh)" "$ROOM/tools" &&
        PATH=$ROOM/tools {} "$0" --exact {EXAMINED}"#,
        list.unwrap_or_default()
    );
    let program = env::current_exe().expect("cannot find this program");
    host.run_program("sh", &["-c", &script]).arg(program).run()
}

fn a_missing_tool_is_only_reported_outside_ci() {
    let output = run_without_php(None).code(0).text();
    assert!(output.contains("1 ignored") && output.contains("needs PHP"), "{output}");
}

fn a_missing_tool_fails_ci_unless_it_is_excused() {
    for list in ["", "# * needs PHP", "* needs a kernel", "libraries::node:: needs PHP"] {
        let output = run_without_php(Some(list)).code(101).text();
        let error = format!("cannot run {EXAMINED}: needs PHP");
        assert!(output.contains(&error), "{list}: {output}");
    }
    for list in ["*  needs PHP", "libraries::php::  needs PHP"] {
        let output = run_without_php(Some(list)).code(0).text();
        assert!(output.contains("1 ignored"), "{list}: {output}");
    }
}

/// Runs a copy of the script, with stand-ins for the probe and for the installation, which is its next step.
fn a_release_check_refuses_a_machine_that_would_skip_tests() {
    let host = Host::new();
    let script = r#"cd "$ROOM" && mkdir -p .ci tests/support && cp "$0/.ci/run" "$0/.ci/steps" .ci &&
        printf '#!/bin/sh\necho "needs $1"; [ $1 != $LACKS ]\n' >tests/support/has &&
        printf '#!/bin/sh\nexit 77\n' >.ci/install && printf '#!/bin/sh\n' >rustc &&
        chmod +x tests/support/has .ci/install rustc && PATH=$ROOM:$PATH exec .ci/run "$1""#;
    let run = |lacks: &str, stage| {
        let start = host.run_program("sh", &["-c", script, env!("CARGO_MANIFEST_DIR"), stage]);
        start.env("LACKS", lacks).run()
    };
    for need in ["landlock", "containers", "core-files"] {
        let error = format!("cannot check a release here: it needs {need}");
        run(need, "release").code(1).says(&error);
        run(need, "wide").code(77);
    }
    run("nothing", "release").code(77);
}

fn the_tiers_divide_all_tests_between_them() {
    let host = Host::new();
    let program = env::current_exe().expect("cannot find this program");
    let list = |filters: &[&str]| {
        let start = host.run_program(&program.to_string_lossy(), &[&["--list"], filters].concat());
        let text = start.run().code(0).text();
        text.lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let default = list(&["--skip=wide::", "--skip=release::"]);
    let (wide, release) = (list(&["wide::"]), list(&["release::"]));
    assert_eq!(default.len() + wide.len() + release.len(), list(&[]).len());
    for (tier, name) in [
        (&default, "manual::readme::in_the_shell"),
        (&default, "manual::readme::in_a_cluster"),
        (&wide, "wide::python::storms"),
        (&release, "release::python::storms"),
        (&wide, "wide::libraries::dotnet::basics"),
        (&release, "release::libraries::dotnet::basics"),
        (&release, "release::libraries::c::windows"),
        (&release, "release::manual::uploads::convert_a_video_with_ffmpeg"),
    ] {
        assert!(tier.contains(&format!("{name}: test")), "{name} is missing");
    }
}
