//! Checks that a test's requirements (its *needs*) are met. The checks also detect partial installations, such as Java
//! without its compiler.
//!
//! No check uses any of zhit's files, so a bug in zhit or its examples makes a test fail instead of being ignored.

use std::process::Command;

use crate::environment;

/// The machine's own Python, without extra packages. By contrast, `python3` installs and enters the tests' environment.
pub(crate) const PLAIN_PYTHON: &str = "plain python3";
pub(crate) const OLDEST_PYTHON: &str = "oldest python3";

pub(crate) const TCL: &str = "/usr/include/tcl/tcl.h";

/// Each entry has a need's name, its description, and a script that fails if the need is not met. The script runs in an
/// empty directory.
const PROBES: [(&str, &str, &str); 20] = [
    (
        "landlock",
        "a kernel with Landlock",
        "echo 'long syscall(long, ...); int main(void) { return syscall(444, 0L, 0L, 1L) < 1; }' | cc -x c - && ./a.out",
    ),
    ("parallel", "GNU parallel", "HOME=$PWD parallel --version | grep GNU"),
    (
        "java",
        "Java with its compiler and Unix sockets",
        "java --list-modules | grep -E '^jdk.compiler@(1[6-9]|[2-9][0-9])'",
    ),
    (
        "javac",
        "javac and java with Unix sockets",
        "javac -version 2>&1 | grep -E '^javac (1[6-9]|[2-9][0-9])' && java --list-modules | grep -E '^jdk.compiler@(1[6-9]|[2-9][0-9])'",
    ),
    (
        "dotnet",
        "the SDK of .NET 10 or later",
        "HOME=$PWD DOTNET_CLI_TELEMETRY_OPTOUT=1 dotnet --list-sdks | grep -E '^[1-9][0-9]+[.]'",
    ),
    (
        "mono",
        "mono with mcs and System.Core",
        "echo 'class P { static void Main() { System.Linq.Enumerable.Range(0, 1); } }' > P.cs && mcs P.cs && mono P.exe",
    ),
    (
        "System.Web",
        "mono with System.Web",
        "echo 'class P { static void Main() { new System.Web.HttpCookie(\"a\"); } }' > P.cs && mcs -r:System.Web.dll P.cs && mono P.exe",
    ),
    (
        "php",
        "PHP 8 or later",
        "php -r 'exit(PHP_MAJOR_VERSION >= 8 ? 0 : 1);'",
    ),
    (
        "php-openssl",
        "PHP with the extension openssl",
        "php -r 'exit(extension_loaded(\"openssl\") ? 0 : 1);'",
    ),
    (
        "php-pcntl",
        "PHP with the extension pcntl",
        "php -r 'exit(function_exists(\"pcntl_fork\") ? 0 : 1);'",
    ),
    (
        "php-sockets",
        "PHP with the extension sockets",
        "php -r 'exit(extension_loaded(\"sockets\") ? 0 : 1);'",
    ),
    ("python3", "Python with ssl", "python3 -I -S -c 'import _ssl'"),
    (
        PLAIN_PYTHON,
        "Python 3.9 or later with its standard library",
        "python3 -I -S -c 'import ctypes, json, sys; sys.exit(sys.version_info < (3, 9))'",
    ),
    (
        "node",
        "Node 18 or later",
        "node --version | grep -E '^v(1[89]|[2-9][0-9])'",
    ),
    (
        "csc",
        "the SDK of .NET 8 or later with its reference assemblies",
        "dotnet=$(command -v dotnet) && cd \"$(dirname \"$(readlink -f \"$dotnet\")\")\" && ls sdk/*/Roslyn/bincore/csc.dll && \
         ls packs/Microsoft.NETCore.App.Ref | grep -E '^([89]|[1-9][0-9])[.]'",
    ),
    (
        "german",
        "the sources of a German locale",
        "command -v locale && command -v localedef && ls /usr/share/i18n/locales/de_DE",
    ),
    (
        "curl",
        "curl 7.84 or later",
        "{ echo 7.84; curl --version | awk 'NR == 1 {print $2}'; } | sort -CV && curl --version",
    ),
    (
        TCL,
        "the header and the library of Tcl",
        "printf '#include <tcl.h>\\nint main(void) { return !Tcl_CreateInterp(); }' | cc -I/usr/include/tcl -x c - -ltcl",
    ),
    // On Debian, psql is a script that looks for an installed client.
    ("psql", "a client of PostgreSQL", "psql --version"),
    (
        "postgres",
        "a server of PostgreSQL; for root also setpriv and the user postgres",
        "ls /usr/lib/postgresql/*/bin/initdb /usr/lib/postgresql/*/bin/postgres && { [ $(id -u) != 0 ] || { id postgres && command -v setpriv; }; }",
    ),
];

/// Returns the reason if a need is not met. A need is either a name in [`PROBES`] or anything that [`missing`] accepts.
///
/// Entering a Python environment restarts the test, so call this before the test does anything else.
pub(crate) fn check(need: &str) -> Result<(), String> {
    match need {
        "python3" => environment::enter()?,
        OLDEST_PYTHON => return environment::enter_oldest(),
        _ => {}
    }
    let Some((_, what, script)) = PROBES.iter().find(|(name, ..)| *name == need) else {
        return missing(need).map_or(Ok(()), Err);
    };
    let dir = tempfile::tempdir().expect("a directory");
    let tried = Command::new("sh").args(["-c", script]).current_dir(&dir).output();
    let tried = tried.expect("sh starts");
    if tried.status.success() {
        return Ok(());
    }
    let error = String::from_utf8_lossy(&tried.stderr);
    let cause = error.lines().next().map(|line| format!(" ({line})"));
    Err(format!("needs {what}{}", cause.unwrap_or_default()))
}

/// Returns the reason if a need is not met. Accepts `root`, `containers`, `bridges`, `cgroups`, `time namespaces`,
/// `core files` (written to the working directory), a C compiler flag, a program, or a file's absolute path.
fn missing(need: &str) -> Option<String> {
    // CI excuses a kernel that forbids these features, but not a missing program.
    let programs: &[&str] = match need {
        "containers" | "time namespaces" => &["unshare"],
        "cgroups" => &["findmnt"],
        "bridges" => &["unshare", "ip"],
        _ => &[],
    };
    if let Some(reason) = programs.iter().find_map(|program| missing(program)) {
        return Some(reason);
    }
    let check = match need {
        "root" => "[ $(id -u) = 0 ]".to_owned(),
        "containers" => "unshare --user --map-root-user --pid --fork --kill-child --mount-proc true".to_owned(),
        "cgroups" => "group=$(findmnt -n -o TARGET -t cgroup2 | head -n 1)/zhit-test.$$ && mkdir $group && ls $group/cgroup.kill && \
                      rmdir $group"
            .to_owned(),
        "core files" | "core-files" => "! grep -q '[|/%]' /proc/sys/kernel/core_pattern".to_owned(),
        "bridges" => "unshare --net ip link add br0 type bridge".to_owned(),
        "time namespaces" => "unshare --user --map-root-user --time --boottime=1 --fork true".to_owned(),
        flag if flag.starts_with('-') => format!(
            "program=$(mktemp) && trap 'rm $program' EXIT && echo 'int main(void) {{ return 0; }}' | cc {flag} -x c - -o $program && $program"
        ),
        _ => format!("command -v {need} || ls {need} 2>/dev/null"),
    };
    let tried = Command::new("sh").args(["-c", &check]).output().expect("sh starts");
    let error = String::from_utf8_lossy(&tried.stderr).replace('\n', " ");
    (!tried.status.success()).then(|| format!("needs {need} {}", error.trim()).trim_end().to_owned())
}
