//! Reads the `status` file of a process or a thread (proc(5)).

use std::fs;
use std::path::Path;

use rustix::process::Signal;

/// The contents of a `status` file at one moment. The default has no fields.
#[derive(Debug, Default)]
pub(super) struct Status(String);

impl Status {
    /// `None` if the process is gone, or hidden from this one.
    pub(super) fn of(pid: u32) -> Option<Self> {
        Self::in_dir(format!("/proc/{pid}"))
    }

    /// Reads the file in the directory of a process or a thread.
    pub(super) fn in_dir(dir: impl AsRef<Path>) -> Option<Self> {
        Some(Self::parse(&fs::read(dir.as_ref().join("status")).ok()?))
    }

    /// The program's name comes first, and need not be UTF-8.
    pub(super) fn parse(bytes: &[u8]) -> Self {
        Self(String::from_utf8_lossy(bytes).into_owned())
    }

    /// The value of a field such as `NSpid`.
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        field(&self.0, name)
    }

    /// The value of a field such as `SigIgn`, in which signal n is bit n - 1.
    pub(super) fn mask(&self, name: &str) -> Option<u128> {
        u128::from_str_radix(self.field(name)?, 16).ok()
    }

    /// Whether the signal is set in the mask with this name.
    pub(super) fn has_signal(&self, name: &str, signal: Signal) -> bool {
        self.mask(name)
            .is_some_and(|mask| mask & 1 << (signal.as_raw() - 1) != 0)
    }
}

/// The value of a line such as `RssAnon: 12 kB`. Other files, such as `meminfo` and `smaps`, have the same format.
pub(super) fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_found_by_its_whole_name_whatever_the_program_is_called() {
        let status = Status::parse(b"Name:\t\xffPid:\t9\nPidfd:\t8\nPid:\t7\nSigIgn:\t0000000000004001\n");
        assert_eq!((status.field("Pid"), status.field("PPid")), (Some("7"), None));
        let ignored = [Signal::HUP, Signal::INT, Signal::TERM].map(|signal| status.has_signal("SigIgn", signal));
        assert_eq!(ignored, [true, false, true]);
    }
}
