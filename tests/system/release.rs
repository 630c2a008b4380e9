//! Builds the previous release for the upgrade tests, with the `Cargo.lock`, features and libzmq that it was released
//! with.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use support::host::Start;

const TOP: &str = env!("CARGO_MANIFEST_DIR");

/// The name of the previous program. Both programs may be in one directory, so the names must differ.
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

/// Returns the commit in `tests/commit-of-previous-release`.
fn commit() -> String {
    let text = fs::read_to_string(Path::new(TOP).join("tests/commit-of-previous-release"))
        .expect("cannot read tests/commit-of-previous-release");
    let commit = text.split_whitespace().next_back();
    commit.expect("tests/commit-of-previous-release is empty").to_owned()
}

fn git(words: &[&str]) -> Result<Vec<u8>, String> {
    let output = Command::new("git").args(["-C", TOP]).args(words).output();
    let output = output.map_err(|error| format!("cannot run git: {error}"))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(format!("cannot get an earlier release from git: {}", why.trim()));
    }
    Ok(output.stdout)
}

/// Unpacks a release into Cargo's directory for test files, unless it is already there.
fn sources(commit: &str) -> Result<PathBuf, String> {
    let manifest = git(&["show", &format!("{commit}:Cargo.toml")])?;
    let manifest = rename_program(&String::from_utf8_lossy(&manifest), commit);
    let shares_libzmq = has_our_libzmq(commit)?;
    let unpack = |tree: &Path| {
        let archive = git(&["archive", commit]).expect("git has the commit");
        Start::new("tar", &["-x", "-C"]).arg(tree).stdin(archive).run().code(0);
        fs::write(tree.join("Cargo.toml"), &manifest).expect("cannot write the release's manifest");
        if shares_libzmq {
            // Cargo compares modification times, so it might rebuild even an identical copy. Link to ours instead.
            fs::remove_dir_all(tree.join("libzmq")).expect("cannot remove the release's libzmq");
            symlink(Path::new(TOP).join("libzmq"), tree.join("libzmq")).expect("cannot link libzmq");
        }
    };
    let inputs = (TOP, commit, &manifest, shares_libzmq);
    Ok(harness::build_once(
        env!("CARGO_TARGET_TMPDIR"),
        "release",
        inputs,
        unpack,
    ))
}

/// Whether `libzmq/` in the working tree has the same code as in that commit.
fn has_our_libzmq(commit: &str) -> Result<bool, String> {
    let changed = git(&["diff", "--name-only", commit, "--", "libzmq", ":!*.md"])?;
    let untracked = git(&["ls-files", "--others", "--exclude-standard", "libzmq"])?;
    Ok(changed.is_empty() && untracked.is_empty())
}

/// Gives a release's program a distinct name and version, so that its build cannot overwrite ours.
fn rename_program(manifest: &str, commit: &str) -> String {
    let version = manifest.lines().find(|line| line.starts_with("version = "));
    let version = version.expect("the release's manifest has no version");
    let unquoted = version.trim_end_matches('"');
    manifest
        .replacen(&format!("\n{version}"), &format!("\n{unquoted}-g{commit}\""), 1)
        .replacen("[[bin]]\nname = \"zhit\"", &format!("[[bin]]\nname = \"{NAME}\""), 1)
}

/// Returns our own target directory if the release can safely share it.
///
/// Cargo reuses a crate from the registry only if its version, features and dependencies are the same. But it
/// identifies the crates in `libzmq/` by their relative path, so it would mistake a different libzmq for ours.
fn target_directory(sources: &Path) -> PathBuf {
    if !sources.join("libzmq").is_symlink() {
        return sources.join("target");
    }
    let ours = Path::new(env!("CARGO_TARGET_TMPDIR")).parent();
    ours.expect("the directory of test files has no parent").to_owned()
}

fn build(sources: &Path) -> Result<String, String> {
    let target = target_directory(sources);
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut cargo = Command::new(cargo);
    cargo.args(["build", "--bin", NAME, "--target-dir"]).arg(&target);
    // Only the simulators need an optimised core, and these sources never change.
    cargo.args(["--config", "profile.dev.package.zhit-core.opt-level=0"]);
    cargo.args(["--config", "profile.dev.package.zhit.incremental=false"]);
    // Cargo sets these variables for our tests. Some build scripts would see them as a change and run again.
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
