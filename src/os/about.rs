//! Descriptive facts about processes: their users, programs and memory use.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use zhit_core::protocol::limits::NAME_BYTES_MAX;

use super::status::Status;

/// The name of the program that a process runs, or an empty string if it is unknown.
pub fn program_name(pid: u32) -> String {
    let name = fs::read(format!("/proc/{pid}/comm")).unwrap_or_default();
    String::from_utf8_lossy(name.trim_ascii_end()).into_owned()
}

/// A process's id as the process itself sees it. This differs from `pid` if it runs in a container nested in this one.
pub fn number_in_its_container(pid: u32) -> u32 {
    let status = Status::of(pid).unwrap_or_default();
    let numbers = status.field("NSpid");
    let innermost = numbers.and_then(|numbers| numbers.split_whitespace().last());
    innermost.and_then(|number| number.parse().ok()).unwrap_or(pid)
}

/// The user of a process; `None`: unknown.
pub fn user_of(pid: u32) -> Option<u32> {
    fs::metadata(format!("/proc/{pid}")).ok().map(|found| found.uid())
}

/// The name of a local user, or an empty string if it is unknown. This reads only /etc/passwd, because a directory
/// server could take seconds to answer.
pub fn user_name(uid: u32) -> String {
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    name_in(&users, uid).unwrap_or_default().to_owned()
}

fn name_in(users: &str, uid: u32) -> Option<&str> {
    let mut names = users.lines().filter_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(uid)).then_some(name)
    });
    names.next().filter(|name| name.len() <= NAME_BYTES_MAX)
}

/// To keep measurements fast, each one covers at most this many processes. A similar limit applies to the number of
/// threads per process whose children are followed.
const PROCESSES_MAX: usize = 256;
const THREADS_MAX: usize = 64;

/// The resident bytes of these processes and their descendants. Shared pages count once per process.
pub fn resident_bytes(roots: Vec<u32>) -> u64 {
    let pages = |(pid, _)| {
        let sizes = fs::read_to_string(format!("/proc/{pid}/statm")).ok()?;
        sizes.split(' ').nth(1)?.parse::<u64>().ok()
    };
    let all = with_descendants(roots, PROCESSES_MAX, THREADS_MAX).into_iter();
    all.filter_map(pages).sum::<u64>() * rustix::param::page_size() as u64
}

/// Lists `roots` and their descendants as `(pid, parent pid)`, parents first. The parent of a root is 0, and the last
/// root comes first.
pub(super) fn with_descendants(roots: Vec<u32>, processes_max: usize, threads_max: usize) -> Vec<(u32, u32)> {
    let mut pending: Vec<_> = roots.into_iter().map(|pid| (pid, 0)).collect();
    let mut found = Vec::new();
    while let Some((pid, parent)) = pending.pop()
        && found.len() < processes_max
    {
        found.push((pid, parent));
        let threads = fs::read_dir(format!("/proc/{pid}/task"))
            .into_iter()
            .flatten()
            .flatten();
        for thread in threads.take(threads_max) {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            pending.extend(children.split(' ').filter_map(|child| Some((child.parse().ok()?, pid))));
        }
    }
    found
}

/// Whether the kernel is writing this process's core file, which SIGKILL would truncate.
pub fn is_dumping_core(pid: u32) -> bool {
    Status::of(pid).is_some_and(|status| status.field("CoreDumping") == Some("1"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_has_the_user_who_started_it() {
        let us = rustix::process::geteuid().as_raw();
        assert_eq!(user_of(std::process::id()), Some(us));
        assert_eq!(user_of(u32::MAX), None);
    }

    #[test]
    fn users_have_names_and_damaged_lines_are_skipped() {
        let users = "root:x:0:0:root:/root:/bin/bash\n+nis\nwww-data:x:33:33::/var/www:\nweb:x:33:33::/:\n";
        assert_eq!(name_in(users, 0), Some("root"));
        assert_eq!(name_in(users, 33), Some("www-data"), "the first one counts");
        assert_eq!(name_in(users, 34), None);
    }
}
