//! Runs the conformance suite (libraries/conformance) with each driver. Each row of the table is a test.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use harness::Test;

use crate::named;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/libraries/conformance");

/// The columns are the test's name, the role, the driver and its arguments, the abilities that the driver must have,
/// and the tools that it needs.
///
/// `german` runs the driver in a locale that writes 1.5 as 1,5, provided that the locale's sources are installed.
const TABLE: &str = "
    c::client           | client         | c                  | announce verdict                                        | cc
    c::server           | server         | c-server           |                                                         | cc
    c::methods          | methods-server | c-methods          |                                                         | cc german
    dotnet::client      | client         | dotnet             | tls progress cancel keep announce verdict               | dotnet openssl
    dotnet::async       | client         | dotnet async       | tls progress cancel keep announce verdict               | dotnet openssl
    dotnet::calls       | calls-client   | dotnet-calls       | ndarray stream pieces columns no-block sessions no-open | dotnet
    dotnet::async_calls | calls-client   | dotnet-calls async | ndarray stream pieces columns no-block sessions no-open | dotnet
    java::client        | client         | java               | tls progress cancel keep announce verdict               | javac openssl
    java::calls         | calls-client   | java-calls         | ndarray stream pieces columns no-block sessions no-open | javac german
    node::client        | client         | node               | tls progress cancel keep announce verdict               | node openssl
    node::calls         | calls-client   | node-calls         | ndarray list stream pieces no-block sessions            | node german
    php::client         | client         | php                | tls announce verdict                                    | php php-openssl openssl
    php::calls          | calls-client   | php-calls          | list no-block sessions                                  | php german
    python::client      | client         | python             | tls progress cancel keep announce verdict               | openssl
    python::asyncio     | client         | python-asyncio     | tls progress cancel keep announce verdict               | openssl
    python::server      | server         | python-server      |                                                         |
    python::calls       | calls-client   | python-calls       | ndarray stream pieces columns                           | german
    python::class       | calls-server   | python-class       |                                                         | german
";

/// Slow conversations that repeat other ones over TLS. They run as a separate test.
const OVER_TLS: [&str; 2] = ["tls: A reply that is cut", "tls: The client reads"];

/// Options that speed up short-lived programs, including the compilers, on the JVM and .NET.
const QUICK_JVM: &str = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC";
const QUICK_DOTNET: [(&str, &str); 2] = [("DOTNET_gcServer", "0"), ("DOTNET_TieredPGO", "0")];

pub(crate) fn trials() -> Vec<Test> {
    TABLE.trim().lines().flat_map(trials_of).collect()
}

fn trials_of(row: &'static str) -> impl Iterator<Item = Test> {
    let again = row.contains("| tls").then(|| trial(row, true));
    [trial(row, false)].into_iter().chain(again)
}

fn trial(row: &'static str, is_over_tls: bool) -> Test {
    let cells: Vec<&str> = row.split('|').map(str::trim).collect();
    let [name, role, driver, abilities, needs] = cells[..] else {
        panic!("this row must have five cells: {row}");
    };
    let (driver, arguments) = driver.split_once(' ').unwrap_or((driver, ""));
    let mut needs: Vec<&str> = ["python3"].into_iter().chain(needs.split_whitespace()).collect();
    let is_german = needs.contains(&"german");
    needs.retain(|need| *need != "german");
    let (suffix, choice) = if is_over_tls { ("::tls", "only") } else { ("", "skip") };
    named(format!("conformance::{name}{suffix}"), &needs, move || {
        let mut suite = crate::python::command();
        suite
            .args([&format!("{FOLDER}/run"), role])
            .args(
                abilities
                    .split_whitespace()
                    .map(|ability| format!("--require={ability}")),
            )
            .args(OVER_TLS.map(|title| format!("--{choice}={title}")))
            .env("JAVA_TOOL_OPTIONS", QUICK_JVM)
            .envs(QUICK_DOTNET)
            .args(["--", &format!("{FOLDER}/drivers/{driver}/start")])
            .args(arguments.split_whitespace());
        if is_german && crate::needs::check("german").is_ok() {
            suite.envs(german());
        }
        let mut suite = suite.stdout(Stdio::piped()).spawn().expect("python3 starts");
        for line in BufReader::new(suite.stdout.take().expect("a pipe")).split(b'\n') {
            println!("{}", String::from_utf8_lossy(&line.expect("cannot read the output")));
            harness::note_progress();
        }
        assert!(suite.wait().expect("cannot wait for the suite").success());
    })
}

/// Compiles a German locale, and returns the variables that select it.
fn german() -> [(&'static str, String); 4] {
    let compile = |locales: &Path| {
        let mut localedef = Command::new("localedef");
        localedef.args(["--inputfile=de_DE", "--charmap=ISO-8859-1"]);
        assert!(
            localedef
                .arg(locales.join("de_DE"))
                .status()
                .expect("localedef starts")
                .success()
        );
    };
    let version = Command::new("localedef")
        .arg("--version")
        .output()
        .expect("localedef starts");
    let locales = harness::build_once(env!("CARGO_TARGET_TMPDIR"), "german", version.stdout, compile);
    let variables = [
        ("LOCPATH", locales.to_str().expect("the path is not UTF-8")),
        ("LC_ALL", "de_DE"),
        ("PYTHONUTF8", "1"),
        (
            "JAVA_TOOL_OPTIONS",
            &format!("{QUICK_JVM} -Duser.language=de -Duser.country=DE -Dfile.encoding=UTF-8"),
        ),
    ];
    let printed = Command::new("locale").arg("decimal_point").envs(variables).output();
    assert_eq!(printed.expect("locale starts").stdout, b",\n");
    variables.map(|(name, value)| (name, value.to_owned()))
}
