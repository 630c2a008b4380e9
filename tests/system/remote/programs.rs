//! Runs each client library through a small program that sends its arguments as requests.

use std::fs;
use std::path::Path;
use std::process::Command;

use support::host::{Ended, Start};

/// Each client's language, the tool that it needs, and the source of its program.
pub(super) const CLIENTS: [(&str, &str, &str); 6] = [
    ("python", "python3", "libraries/python/zhit.py"),
    ("php", "php", "tests/libraries/php/command.php"),
    ("node", "node", "tests/libraries/node/command.mjs"),
    ("java", "javac", "tests/libraries/java/Command.java"),
    ("dotnet", "dotnet", "tests/libraries/dotnet/Command.cs"),
    ("mono", "mono", "tests/libraries/dotnet/Command.cs"),
];

const DOTNET_LIBRARY: &str = "libraries/dotnet/Zhit.cs";

pub(super) fn in_repository(path: &str) -> String {
    format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))
}

pub(super) fn example(name: &str) -> String {
    in_repository(&format!("examples/{name}"))
}

/// Returns the command line that starts a client, after compiling the client if necessary.
pub(super) fn command(program: &str, source: &str) -> Vec<String> {
    let source = in_repository(source);
    match program {
        "dotnet" => vec![program.to_owned(), dotnet(&source)],
        "javac" => {
            let classes = std::env::temp_dir().display().to_string();
            let library = in_repository("libraries/java/Zhit.java");
            Start::new(program, &["-d", &classes, &library, &source]).run().code(0);
            ["java", "-cp", &classes, "Command"].map(str::to_owned).into()
        }
        "mono" => {
            let compiled = format!("{}/client.exe", std::env::temp_dir().display());
            let (out, library) = (format!("-out:{compiled}"), in_repository(DOTNET_LIBRARY));
            // C# 5 is the version that ships with .NET Framework.
            let words = ["-langversion:5", "-define:ZHIT_NO_MAIN", &out, &library, &source];
            Start::new("mcs", &words).run().code(0).quiet();
            vec![program.to_owned(), compiled]
        }
        _ => vec![program.to_owned(), source],
    }
}

/// Compiles a program for .NET as one file with the library, which `dotnet` builds without a project. Returns its path.
fn dotnet(source: &str) -> String {
    let read = |path: &str| fs::read_to_string(path).expect("cannot read the client for .NET");
    let text = "#define ZHIT_NO_MAIN\n".to_owned() + &read(&in_repository(DOTNET_LIBRARY)) + &read(source);
    let compile = |directory: &Path| {
        let file = directory.join("Command.cs");
        fs::write(&file, &text).expect("cannot write the client for .NET");
        let options = [
            "PublishAot=false",
            "UseAppHost=false",
            "InvariantGlobalization=true",
            "TreatWarningsAsErrors=true",
        ];
        let mut command = Command::new("dotnet");
        command
            .args(["build", "--disable-build-servers"])
            .arg(file)
            .arg("-o")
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
    let directory = harness::build_once(env!("CARGO_TARGET_TMPDIR"), "dotnet", &text, compile);
    format!("{}/Command.dll", directory.display())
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
