//! Builds the program of the previous release from its sources, for the tests of upgrades.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use super::host::Start;

const TOP: &str = env!("CARGO_MANIFEST_DIR");

/// The name of the previous program. Both programs are in one directory, so the names must differ.
const NAME: &str = "zhit-previous";

/// Returns the path of the previous program, or the reason why this machine cannot build it.
///
/// # Panics
///
/// If the sources are available but do not compile.
pub(crate) fn previous_program() -> Result<&'static str, &'static str> {
    static PROGRAM: OnceLock<Result<String, String>> = OnceLock::new();
    let built = PROGRAM.get_or_init(|| build(previous_sources()?));
    built.as_deref().map_err(String::as_str)
}

/// Returns the directory with the sources of the previous release, or the reason why this machine lacks them.
pub(crate) fn previous_sources() -> Result<&'static Path, &'static str> {
    static PLACE: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let place = PLACE.get_or_init(|| sources(&commit()));
    place.as_deref().map_err(String::as_str)
}

/// Returns the directory with the sources of release 0.2.0, whose servers must go on working.
pub(crate) fn sources_of_0_2_0() -> Result<PathBuf, String> {
    sources("0ccccbfa1d776d9bdedeefe96e2fe5cf8d3176af")
}

/// Returns the commit in `tests/commit-of-previous-release`.
fn commit() -> String {
    let text = fs::read_to_string(Path::new(TOP).join("tests/commit-of-previous-release"))
        .expect("cannot read tests/commit-of-previous-release");
    let line = text.lines().find(|line| !line.starts_with('#'));
    line.expect("tests/commit-of-previous-release has no commit")
        .trim()
        .to_owned()
}

/// Unpacks the sources of the previous release into Cargo's directory for test files, if they are not there yet.
fn sources(commit: &str) -> Result<PathBuf, String> {
    let git = |words: &[&str]| {
        let output = Command::new("git").args(["-C", TOP]).args(words).output();
        let output = output.map_err(|error| format!("cannot run git: {error}"))?;
        let why = String::from_utf8_lossy(&output.stderr);
        let why = format!(
            "cannot get the sources of the previous release from git: {}",
            why.trim()
        );
        output.status.success().then_some(output.stdout).ok_or(why)
    };
    let previous_manifest = git(&["show", &format!("{commit}:Cargo.toml")])?;
    let manifest = manifest(&String::from_utf8_lossy(&previous_manifest), commit);
    let lock = include_str!("../../Cargo.lock");
    let unpack = |tree: &Path| {
        let archive = git(&["archive", commit]).expect("git has the commit");
        Start::new("tar", &["-x", "-C"]).arg(tree).stdin(archive).run().code(0);
        for (file, text) in [("Cargo.toml", &*manifest), ("Cargo.lock", lock)] {
            fs::write(tree.join(file), text).expect("cannot write into the previous release");
        }
        // For Cargo, a library is the same one if its path is the same below the top.
        let _ = fs::remove_dir_all(tree.join("libzmq"));
        symlink(Path::new(TOP).join("libzmq"), tree.join("libzmq")).expect("cannot link a library");
    };
    Ok(harness::build_once(
        env!("CARGO_TARGET_TMPDIR"),
        "release",
        (TOP, &manifest, lock),
        unpack,
    ))
}

/// Returns a Cargo.toml for the previous release: ours, and the libraries that we no longer use.
///
/// Both releases are built in one target directory, with the same profile, features, libzmq and versions of libraries. So
/// Cargo compiles only zhit itself. The version number distinguishes the two packages.
fn manifest(previous_manifest: &str, commit: &str) -> String {
    let our_manifest = include_str!("../../Cargo.toml");
    let version = format!("version = \"{}\"", env!("CARGO_PKG_VERSION"));
    let line_with = |start| {
        our_manifest
            .lines()
            .find(|line| line.starts_with(start))
            .unwrap_or(start)
    };
    let changes = [
        (
            &*version,
            format!("version = \"{}-g{commit}\"", env!("CARGO_PKG_VERSION")),
        ),
        ("[[bin]]\nname = \"zhit\"", format!("[[bin]]\nname = \"{NAME}\"")),
        (line_with("members = "), "members = []".to_owned()),
        (line_with("default-members = "), String::new()),
        (
            "[dependencies]\n",
            format!("[dependencies]\n{}", removed_libraries(previous_manifest, our_manifest)),
        ),
    ];
    changes
        .into_iter()
        .fold(our_manifest.to_owned(), |manifest, (old, new)| {
            assert!(manifest.contains(old), "cannot adapt our Cargo.toml: it lacks {old:?}");
            manifest.replacen(old, &new, 1)
        })
}

/// Returns the lines of the libraries that only the previous release uses.
fn removed_libraries(previous_manifest: &str, our_manifest: &str) -> String {
    let libraries = |manifest: &str| -> Vec<String> {
        let lines = manifest.lines().skip_while(|line| *line != "[dependencies]").skip(1);
        let lines = lines.take_while(|line| !line.starts_with('['));
        let named =
            lines.filter(|line| line.contains(" = ") && !line.starts_with('#') && !line.contains("optional = true"));
        named.map(str::to_owned).collect()
    };
    let name = |line: &str| line.split([' ', '.']).next().map(str::to_owned);
    let our_names: Vec<_> = libraries(our_manifest).iter().map(|line| name(line)).collect();
    let lines = libraries(previous_manifest)
        .into_iter()
        .filter(|line| !our_names.contains(&name(line)));
    // A library of the workspace has its version further down.
    let definition = |line: String| {
        let start = format!("{} = ", name(&line)?);
        previous_manifest.lines().find(|line| line.starts_with(&start))
    };
    lines.filter_map(definition).flat_map(|line| [line, "\n"]).collect()
}

fn build(sources: &Path) -> Result<String, String> {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR"))
        .parent()
        .expect("the directory of test files has no parent");
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut cargo = Command::new(cargo);
    cargo.args(["build", "--bin", NAME, "--target-dir"]).arg(target);
    // Only the simulators need an optimised core, and these sources never change.
    cargo.args(["--config", "profile.dev.package.zhit-core.opt-level=0"]);
    cargo.args(["--config", "profile.dev.package.zhit.incremental=false"]);
    // Cargo sets these for our tests. The build scripts of some libraries would notice that, and run again.
    let set_by_cargo =
        |name: &str| name == "OUT_DIR" || name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars().filter(|(name, _)| set_by_cargo(name)) {
        cargo.env_remove(name);
    }
    // Cargo lets only one test build at a time, and the others then find nothing to do.
    let output = harness::without_time_limit(|| cargo.current_dir(sources).stdin(Stdio::null()).output());
    let output = output.map_err(|error| format!("cannot run cargo: {error}"))?;
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "cannot compile the previous release:\n{text}");
    let program = target.join("debug").join(NAME);
    Ok(program.to_str().expect("the path is not UTF-8").to_owned())
}
