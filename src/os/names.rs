//! Names of users and programs, for people.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use zhit_core::protocol::limits::NAME_BYTES_MAX;

/// The program that a process runs; empty: unknown.
pub fn program_name(pid: u32) -> String {
    let name = fs::read(format!("/proc/{pid}/comm")).unwrap_or_default();
    String::from_utf8_lossy(name.trim_ascii_end()).into_owned()
}

/// The user of a process; `None`: unknown.
pub fn user_of(pid: u32) -> Option<u32> {
    fs::metadata(format!("/proc/{pid}")).ok().map(|found| found.uid())
}

/// The name of a user of this machine; empty: unknown. This reads only /etc/passwd, because a directory server could take
/// seconds to answer.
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
