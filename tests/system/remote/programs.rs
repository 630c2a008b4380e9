//! Runs the client libraries as programs, from their old paths in examples/, which must keep working.

use std::fs;
use std::path::Path;
use std::process::Command;

use support::host::{Ended, Start};

/// Each client in examples/, with the program that runs it.
pub(super) const CLIENTS: [(&str, &str, &str); 6] = [
    ("python", "python3", "clients/zhit.py"),
    ("php", "php", "clients/zhit.php"),
    ("node", "node", "clients/zhit.mjs"),
    ("java", "javac", "clients/Zhit.java"),
    ("dotnet", "dotnet", "clients/Zhit.cs"),
    ("mono", "mono", "clients/Zhit.cs"),
];

pub(super) fn example(name: &str) -> String {
    format!("{}/examples/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// Returns the command line that starts a client, after compiling the client if necessary.
pub(super) fn command(program: &str, source: &str) -> Vec<String> {
    match program {
        "dotnet" => vec![program.to_owned(), dotnet(source)],
        "javac" => {
            // `java Zhit.java` would recompile the client on every run.
            let classes = std::env::temp_dir().display().to_string();
            Start::new(program, &["-d", &classes, &example(source)]).run().code(0);
            ["java", "-cp", &classes, "Zhit"].map(str::to_owned).into()
        }
        "mono" => {
            let compiled = format!("{}/client.exe", std::env::temp_dir().display());
            // C# 5 is the version that ships with .NET Framework.
            let words = ["-langversion:5", &format!("-out:{compiled}"), &example(source)];
            Start::new("mcs", &words).run().code(0).quiet();
            vec![program.to_owned(), compiled]
        }
        _ => vec![program.to_owned(), example(source)],
    }
}

/// Compiles a program for .NET. Returns its path.
fn dotnet(source: &str) -> String {
    let compile = |directory: &Path| {
        let options = [
            "PublishAot=false",
            "UseAppHost=false",
            "InvariantGlobalization=true",
            "TreatWarningsAsErrors=true",
        ];
        let mut command = Command::new("dotnet");
        command
            .args(["build", "--disable-build-servers", &example(source), "-o"])
            .arg(directory)
            .args(options.map(|option| format!("--property:{option}")))
            // By default, the compiler writes to the home directory and sends telemetry.
            .env("HOME", env!("CARGO_TARGET_TMPDIR"))
            .env("DOTNET_CLI_TELEMETRY_OPTOUT", "1")
            .env("DOTNET_GENERATE_ASPNET_CERTIFICATE", "false");
        let built = command.output().expect("dotnet starts");
        let output = String::from_utf8_lossy(&built.stdout);
        assert!(built.status.success(), "cannot compile {source}: {output}");
    };
    let text = fs::read(example(source)).expect("cannot read the client for .NET");
    let directory = harness::build_once(env!("CARGO_TARGET_TMPDIR"), "dotnet", text, compile);
    format!("{}/Zhit.dll", directory.display())
}

/// Asserts that the client's output mentions this outcome and this reason.
#[track_caller]
pub(super) fn assert_reports(ended: &Ended, outcome: &str, reason: &str) {
    let output = ended.text() + &ended.stderr;
    assert!(
        output.to_lowercase().contains(outcome) && output.contains(reason),
        "the output must contain {outcome:?} and {reason:?}: {output}"
    );
}
