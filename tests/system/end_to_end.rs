//! One short test per library for the default tier: a caller adds 20 and 22 to a running total on its server.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use harness::Test;
use support::host::Host;

use crate::needs::PLAIN_PYTHON;
use crate::{entries, named};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/system/end_to_end");
const LIBRARIES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/libraries");

/// A caller or a server. It is built and run in a folder with copies of the library's files and of [`SOURCES`].
struct Program {
    library: &'static str,
    /// A command that prints the compiler's version, so that a new compiler triggers a rebuild.
    version: &'static str,
    build: &'static str,
    /// The command that starts the program. A caller receives the address as an extra argument.
    run: &'static str,
}

const C_SERVER: Program = Program {
    library: "c",
    version: "cc --version",
    build: "cc server.c -pthread -o server",
    run: "./server",
};
const C_CALLER: Program = Program {
    build: "cc page.c -pthread -o page",
    run: "./page",
    ..C_SERVER
};
const CPP_SERVER: Program = Program {
    version: "c++ --version",
    build: "c++ -std=c++17 server.cpp -pthread -o server",
    ..C_SERVER
};
const JAVA_CALLER: Program = Program {
    library: "java",
    version: "javac -version",
    build: "javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC --release 16 -encoding UTF-8 Zhit.java Page.java",
    run: "java -XX:-UsePerfData -cp . Page",
};
const DOTNET_CALLER: Program = Program {
    library: "dotnet",
    version: "dotnet --list-sdks",
    build: "DOTNET=dotnet DOTNET_gcServer=0 DOTNET_TieredPGO=0 XDG_CACHE_HOME=$PWD ./compile --cached Zhit.cs Page.cs > path",
    run: "dotnet \"$(cat path)\"",
};

impl Program {
    fn interpreted(library: &'static str, run: &'static str) -> Self {
        Self {
            library,
            version: "",
            build: "",
            run,
        }
    }

    /// Returns the program's folder, after rebuilding the program if a source file or the compiler has changed.
    fn built(&self) -> PathBuf {
        let mut files = [
            entries(&Path::new(LIBRARIES).join(self.library)),
            entries(Path::new(SOURCES)),
        ]
        .concat();
        files.retain(|path| path.is_file());
        let contents: Vec<_> = files.iter().map(|path| fs::read(path).expect("a source")).collect();
        let inputs = (self.build, contents, shell(self.version, Path::new("/")));
        harness::build_once(env!("CARGO_TARGET_TMPDIR"), self.library, inputs, |folder| {
            for path in &files {
                fs::copy(path, folder.join(path.file_name().expect("a name"))).expect("a copy");
            }
            shell(self.build, folder);
        })
    }
}

pub(crate) fn trials() -> Vec<Test> {
    let python = |run| Program::interpreted("python", run);
    let rows = [
        ("dotnet::end_to_end", "csc", DOTNET_CALLER, C_SERVER),
        ("c::end_to_end_in_cpp", "c++", C_CALLER, CPP_SERVER),
        ("java::end_to_end", "javac", JAVA_CALLER, C_SERVER),
        ("c::end_to_end", "cc", C_CALLER, C_SERVER),
        (
            "node::end_to_end",
            "node",
            Program::interpreted("node", "node page.mjs"),
            C_SERVER,
        ),
        (
            "php::end_to_end",
            "php",
            Program::interpreted("php", "php page.php"),
            C_SERVER,
        ),
        (
            "python::end_to_end",
            PLAIN_PYTHON,
            python("python3 page.py"),
            python("python3 server.py"),
        ),
    ];
    rows.map(|(name, need, caller, server)| {
        named(format!("libraries::{name}"), &[need], move || adds(&caller, &server)).default_tier()
    })
    .into()
}

fn adds(caller: &Program, server: &Program) {
    let (caller_folder, server_folder) = (caller.built(), server.built());
    let serve = format!("cd \"$0\" && exec {}", server.run);
    let host = Host::serving(
        1,
        &[
            "--server",
            "--",
            "sh",
            "-c",
            &serve,
            server_folder.to_str().expect("a path"),
        ],
    );
    let call = format!(
        "cd \"$0\" && exec zhit listen \"$ROOM/page.sock\" -- {} \"$ROOM/page.sock\"",
        caller.run
    );
    host.run_program("sh", &["-c", &call])
        .arg(caller_folder)
        .run()
        .code(0)
        .wrote("20\n42\n");
    host.stop();
}

/// Runs a script and returns its output. There is no timeout, because a compiler can be silent for a long time on a
/// busy machine.
fn shell(script: &str, folder: &Path) -> Vec<u8> {
    let mut sh = Command::new("sh");
    sh.args(["-c", script])
        .current_dir(folder)
        .env("DOTNET_CLI_TELEMETRY_OPTOUT", "1");
    let ended = sh.output().expect("sh starts");
    assert!(
        ended.status.success(),
        "{script}: {}",
        String::from_utf8_lossy(&ended.stderr)
    );
    ended.stdout
}
