//! Enables core files for servers, and finds the one that the kernel wrote for a crash (core(5)).

use std::fs;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rustix::fs::{Mode, OFlags};
use rustix::process::{Resource, Rlimit, getrlimit};
use zhit_core::protocol::WorkerId;

use crate::os::clock;

/// The maximum size of a core file. Other callers wait for a new server while the kernel writes it, which takes a
/// second or two at this size.
const CORE_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// The kernel writes the core file just before the process ends, so an older file belongs to another process.
const AGE_MAX: Duration = Duration::from_secs(5);

/// The two-byte type field of an ELF file ends at this offset (elf(5)).
const ELF_TYPE_END: u64 = 18;
const ELF_TYPE_CORE: u16 = 4;

const PATTERN: &str = "/proc/sys/kernel/core_pattern";
const USES_PID: &str = "/proc/sys/kernel/core_uses_pid";

/// Whether the kernel gives each core file a different name. If so, zhit does not enable them, because a child of the
/// server that crashed repeatedly would fill the disk.
fn has_many_names(pattern: &str) -> bool {
    let uses_pid = || fs::read_to_string(USES_PID).is_ok_and(|text| text.trim_end() != "0");
    !pattern.starts_with('|') && (pattern.contains('%') || uses_pid())
}

/// Whether this process's limit, which its servers inherit, is Linux's default: a soft limit of 0.
fn is_default(limit: &Rlimit) -> bool {
    limit.current == Some(0)
}

/// Whether a user's file or directory occupies this path. The kernel would delete such a file to write a core file.
fn is_taken(path: &Path) -> bool {
    let has_other_content = || -> io::Result<bool> {
        let mut head = Vec::new();
        // The server may have put a pipe or a link there meanwhile.
        let flags = OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        fs::File::from(rustix::fs::open(path, flags, Mode::empty())?)
            .take(ELF_TYPE_END)
            .read_to_end(&mut head)?;
        let is_core_file = head.starts_with(b"\x7fELF") && head.ends_with(&ELF_TYPE_CORE.to_ne_bytes());
        // A core file is empty when it is first created, and remains empty if the disk is full.
        Ok(!is_core_file && !head.is_empty())
    };
    path.symlink_metadata()
        .is_ok_and(|file| !file.is_file() || has_other_content().unwrap_or_else(|_| path.exists()))
}

/// The core file limit for a new server that runs in `dir`, or `None` to keep this process's limit, which the user may
/// have set (`ulimit -c`, `LimitCORE=`). The server may lower it later, for example to protect keys in its memory.
pub(super) fn limit(dir: &Path) -> Option<Rlimit> {
    let limit = getrlimit(Resource::Core);
    let pattern = fs::read_to_string(PATTERN).ok()?;
    let pattern = pattern.trim_end_matches('\n');
    let may_raise = is_default(&limit) && !has_many_names(pattern) && !is_taken(&dir.join(pattern));
    let current = Some(limit.maximum.unwrap_or(CORE_BYTES_MAX).min(CORE_BYTES_MAX));
    may_raise.then_some(Rlimit { current, ..limit })
}

/// Returns this process's limit if that limit forbids core files and a new server in `dir` would inherit it unchanged.
pub(super) fn own_if_forbidden(dir: &Path) -> Option<Rlimit> {
    Some(getrlimit(Resource::Core)).filter(|own| is_default(own) && limit(dir).is_none())
}

/// Finds the core file of a server that just crashed in `dir`, or explains why there is none. If zhit enabled the core
/// file, it is renamed, so that each worker keeps only the latest.
pub(super) fn find(pid: u32, dir: &Path, worker: WorkerId, is_written: bool) -> Result<PathBuf, String> {
    let limit = getrlimit(Resource::Core);
    if limit.maximum == Some(0) {
        let text = "core files are forbidden; raise the limit: ulimit -Hc unlimited, or LimitCORE=infinity in the unit";
        return Err(text.to_owned());
    }
    let pattern = fs::read_to_string(PATTERN).map_err(|error| format!("cannot read {PATTERN}: {error}"))?;
    let pattern = pattern.trim_end_matches('\n');
    if let Some(program) = pattern.strip_prefix('|') {
        return Err(keeper(program, pid));
    }
    if is_default(&limit) && has_many_names(pattern) {
        return Err(format!(
            "core files have unpredictable names ({PATTERN}), so zhit disables them; if you will delete them yourself, \
             set a limit: ulimit -c unlimited, or LimitCORE=infinity in the unit"
        ));
    }
    let (dir, name) = match pattern.rsplit_once('/') {
        Some((below, name)) => (dir.join(if below.is_empty() { "/" } else { below }), name),
        None => (dir.to_owned(), pattern),
    };
    let found = if is_written { newest(&dir, name, pid) } else { None };
    let found = found.ok_or_else(|| {
        let path = dir.join(name);
        if is_taken(&path) {
            return format!(
                "cannot write a core file: {} has its name; rename that, or run the server in another directory",
                path.display()
            );
        }
        format!(
            "the server left no core file in {}; it must be able to write there, and must not forbid core files itself",
            dir.display()
        )
    })?;
    if !is_default(&limit) {
        return Ok(found);
    }
    if found.metadata().is_ok_and(|file| file.blocks() * 512 >= CORE_BYTES_MAX) {
        // The kernel truncated the file at the size limit, before it reached the stacks.
        let _ = fs::remove_file(found);
        return Err(format!(
            "the server used more than {} MiB of memory; to get larger core files, set a limit: ulimit -c unlimited, or \
             LimitCORE=infinity in the unit",
            CORE_BYTES_MAX >> 20
        ));
    }
    let own = dir.join(format!("core.{worker}"));
    Ok(fs::rename(&found, &own).map_or(found, |()| own))
}

/// Explains where the core file is if the kernel passes it to a program.
fn keeper(program: &str, pid: u32) -> String {
    let program = program.split_ascii_whitespace().next().unwrap_or_default();
    if program.ends_with("systemd-coredump") {
        format!("systemd keeps the core file; run: coredumpctl debug {pid}")
    } else {
        format!("{program} received the core file, as configured in {PATTERN}")
    }
}

/// The newest file in `dir` that can be the core file of this process.
fn newest(dir: &Path, pattern: &str, pid: u32) -> Option<PathBuf> {
    let since = clock::system_time() - AGE_MAX;
    let changed = |path: &Path| -> io::Result<SystemTime> { path.symlink_metadata()?.modified() };
    let names = fs::read_dir(dir).ok()?.flatten();
    let ours = names.filter(|entry| {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        // With `core_uses_pid`, the kernel appends the pid if the pattern has no %p.
        fits(pattern, &name, pid) || fits(&format!("{pattern}.%p"), &name, pid)
    });
    let dated = ours.filter_map(|entry| Some((changed(&entry.path()).ok()?, entry.path())));
    dated
        .filter(|(changed, _)| *changed >= since)
        .max()
        .map(|(_, path)| path)
}

/// Whether `name` could be this process's core file. Only the pid is known; other specifiers, such as the time, match
/// any text.
fn fits(pattern: &str, name: &str, pid: u32) -> bool {
    let Some((literal, rest)) = pattern.split_once('%') else {
        return name == pattern;
    };
    let Some(name) = name.strip_prefix(literal) else {
        return false;
    };
    let mut rest = rest.chars();
    let specifier = rest.next();
    let rest = rest.as_str();
    let after = |part: &str| name.strip_prefix(part).is_some_and(|name| fits(rest, name, pid));
    match specifier {
        None => name.is_empty(),
        Some('%') => after("%"),
        Some('p') => after(&pid.to_string()),
        Some(_) => name.char_indices().any(|(at, _)| fits(rest, &name[at..], pid)) || fits(rest, "", pid),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn core_files_are_recognized_by_the_pattern_of_the_kernel() {
        for (pattern, name, is_ours) in [
            ("core", "core", true),
            ("core", "core.12", false),
            ("core.%p", "core.12", true),
            ("core.%p", "core.123", false),
            ("core.%p", "core.w1", false),
            ("%e-%p-%t.core", "tcl-12-1700000000.core", true),
            ("%e-%p-%t.core", "tcl-13-1700000000.core", false),
            ("100%%.%h", "100%.alpha", true),
            ("core%", "core", true),
        ] {
            assert_eq!(fits(pattern, name, 12), is_ours, "{pattern} {name}");
        }
    }

    #[test]
    fn only_a_new_core_file_belongs_to_the_crash() {
        let dir = tempfile::tempdir().unwrap();
        let now = clock::system_time();
        for (name, age) in [("core.12", 0), ("core", 60), ("core.13", 0)] {
            let file = fs::File::create(dir.path().join(name)).unwrap();
            file.set_modified(now - Duration::from_secs(age)).unwrap();
        }
        assert_eq!(newest(dir.path(), "core", 12), Some(dir.path().join("core.12")));
        assert_eq!(newest(dir.path(), "core", 14), None);
    }

    #[test]
    fn only_a_core_file_may_be_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("core");
        assert!(!is_taken(&path) && is_taken(dir.path()));
        let elf = |kind: u16| [&b"\x7fELF"[..], &[0; 12], &kind.to_ne_bytes(), b"rest"].concat();
        for (content, is_users) in [
            (elf(4), false),
            (vec![], false),
            (elf(3), true),
            (b"mine".to_vec(), true),
        ] {
            fs::write(&path, &content).unwrap();
            assert_eq!(is_taken(&path), is_users, "{content:?}");
        }
    }

    #[test]
    fn a_program_that_keeps_core_files_is_named() {
        let systemd = keeper("/usr/lib/systemd/systemd-coredump %P %u", 12);
        assert!(systemd.ends_with("run: coredumpctl debug 12"), "{systemd}");
        let other = keeper("/usr/share/apport/apport -p%p", 12);
        assert!(other.starts_with("/usr/share/apport/apport received"), "{other}");
    }
}
