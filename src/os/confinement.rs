//! The kernel's part of a sandbox: a Landlock ruleset (landlock(7)) and a system call filter. The parent builds both,
//! and the child applies them as its last step before exec.

#![allow(
    unsafe_code,
    reason = "the crate `landlock` hides the kernel's version, and allocates when it restricts a process"
)]

#[cfg_attr(
    not(any(target_arch = "x86_64", target_arch = "aarch64")),
    path = "confinement/no_filter.rs"
)]
mod filter;
mod filter_options;

use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::ptr;
use std::sync::Arc;

use landlock::{
    ABI, Access as _, AccessFs, CompatLevel, Compatible as _, PathBeneath, Ruleset, RulesetAttr as _,
    RulesetCreatedAttr as _, RulesetError, Scope,
};
use nix::libc;
use rustix::fs::{FileType, Mode, OFlags};
use rustix::process::{Resource, Rlimit, setrlimit};
use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities, set_no_new_privs};

use self::filter::Filter;
use self::filter_options::FilterOptions;
use super::status::Status;

/// The flag of `landlock_create_ruleset(2)` that asks for the version.
const ASK_VERSION: libc::c_uint = 1;

/// The rights of a sandbox for a file, or for everything below a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// Permission to list file names.
    List,
    /// Permission to list, read and execute files.
    Read,
    /// Permission to list, read, execute, create, change and remove files.
    Write,
}

impl Grant {
    /// Grants these rights for `path`.
    pub fn for_path(self, path: impl Into<PathBuf>) -> PathGrant {
        PathGrant {
            path: path.into(),
            grant: self,
        }
    }
}

/// A path, and the rights that a sandbox has there.
#[derive(Debug)]
pub struct PathGrant {
    path: PathBuf,
    grant: Grant,
}

/// The guards that all sandboxes of a worker share.
#[derive(Debug)]
pub struct Guards {
    abi: ABI,
    filter: Arc<Filter>,
}

impl Guards {
    /// # Errors
    /// Why this system cannot enforce a sandbox, and what to do.
    pub fn new(allows_network: bool, ignores_chmod: bool) -> Result<Self, String> {
        // SAFETY: with this flag, the call only returns a number.
        let version = unsafe { libc::syscall(libc::SYS_landlock_create_ruleset, ptr::null::<u8>(), 0, ASK_VERSION) };
        if version < 1 {
            return Err(match io::Error::last_os_error().raw_os_error() {
                Some(libc::EOPNOTSUPP) => "Landlock is disabled; add landlock to the lsm= kernel parameter",
                _ => "this system has no Landlock; it needs Linux 5.13 or later, and a container must allow its system calls",
            }
            .to_owned());
        }
        let abi = ABI::from(version as i32);
        let options = FilterOptions {
            allows_network,
            ignores_chmod,
            guards_truncation: abi >= ABI::V3,
        };
        let filter = Arc::new(Filter::new(options)?);
        Ok(Self { abi, filter })
    }

    /// Whether the guards stop signals from leaving the sandbox.
    pub fn stops_signals(&self) -> bool {
        self.abi >= ABI::V6
    }

    /// Builds the rules for one process. Paths that do not exist or that this user cannot reach are skipped.
    ///
    /// # Errors
    /// If the kernel refuses a rule.
    pub fn confine(&self, grants: &[PathGrant]) -> io::Result<Confinement> {
        let refused = |error: RulesetError| io::Error::other(error.to_string());
        let all = AccessFs::from_all(self.abi);
        // By default, the crate would silently skip restrictions that the kernel does not support.
        let ruleset = Ruleset::default().set_compatibility(CompatLevel::HardRequirement);
        let mut ruleset = ruleset.handle_access(all).map_err(refused)?;
        if self.stops_signals() {
            ruleset = ruleset.scope(Scope::from_all(self.abi)).map_err(refused)?;
        }
        let mut ruleset = ruleset.create().map_err(refused)?;
        for PathGrant { path, grant } in grants {
            let file = match rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()) {
                Err(rustix::io::Errno::NOENT | rustix::io::Errno::NOTDIR | rustix::io::Errno::ACCESS) => continue,
                opened => opened?,
            };
            let mut rights = match grant {
                Grant::List => AccessFs::ReadDir.into(),
                Grant::Read => AccessFs::from_read(self.abi),
                Grant::Write => all & !(AccessFs::MakeChar | AccessFs::MakeBlock | AccessFs::ResolveUnix),
            };
            if FileType::from_raw_mode(rustix::fs::fstat(&file)?.st_mode) != FileType::Directory {
                rights &= AccessFs::from_file(self.abi);
            }
            if !rights.is_empty() {
                ruleset = ruleset.add_rule(PathBeneath::new(file, rights)).map_err(refused)?;
            }
        }
        let ruleset = Option::from(ruleset).ok_or(io::ErrorKind::Unsupported)?;
        let filter = Arc::clone(&self.filter);
        Ok(Confinement { ruleset, filter })
    }
}

/// The rules for one process and all its descendants.
#[derive(Debug)]
pub struct Confinement {
    ruleset: OwnedFd,
    filter: Arc<Filter>,
}

impl Confinement {
    /// The Landlock ruleset. A fork of a sandboxed process needs nothing else to enter this narrower sandbox.
    pub fn ruleset(&self) -> BorrowedFd<'_> {
        self.ruleset.as_fd()
    }

    /// Runs in the child: permanently gives up everything that the rules do not allow. Makes only raw system calls.
    pub(super) fn enter(&self) -> io::Result<()> {
        let zero = Some(0);
        setrlimit(
            Resource::Locks,
            Rlimit {
                current: zero,
                maximum: zero,
            },
        )?;
        // This also prevents root from regaining its capabilities on exec.
        set_no_new_privs(true)?;
        let none = CapabilitySet::empty();
        let wanted = CapabilitySets {
            effective: none,
            permitted: none,
            inheritable: none,
        };
        // systemd's `~@privileged` forbids this call, and a process without capabilities does not need it.
        if capabilities(None) != Ok(wanted) {
            set_capabilities(None, wanted)?;
        }
        // SAFETY: the call takes two numbers, and touches no memory.
        if unsafe { libc::syscall(libc::SYS_landlock_restrict_self, self.ruleset.as_raw_fd(), 0) } != 0 {
            return Err(io::Error::last_os_error());
        }
        self.filter.apply()
    }
}

/// Whether a process runs in a sandbox. Such a process has the [mark](has_mark) and a system call filter, and can
/// remove neither.
pub(super) fn is_confined(pid: u32) -> bool {
    if !has_mark(pid) {
        return false;
    }
    // A user may have set the same limit outside any sandbox. If this process has it, every handler inherits both the
    // limit and our filters, so only additional filters indicate a sandbox.
    let own = std::process::id();
    let inherited = if has_mark(own) {
        count_filters(own).unwrap_or(0)
    } else {
        0
    };
    count_filters(pid).is_none_or(|filters| filters > inherited)
}

/// The number of system call filters on a process; `None` if its status cannot be read.
fn count_filters(pid: u32) -> Option<u32> {
    let status = Status::of(pid)?;
    // Every kernel that supports Landlock reports this line.
    let count = status.field("Seccomp_filters");
    count.map_or(Some(0), |count| count.parse().ok())
}

/// The mark of a sandbox is a hard limit of 0 file locks: Linux ignores this limit, children inherit it, and no process
/// can raise it again.
fn has_mark(pid: u32) -> bool {
    let mut limit = libc::rlimit {
        rlim_cur: 1,
        rlim_max: 1,
    };
    // SAFETY: the call writes only into `limit`.
    unsafe { libc::prlimit(pid.cast_signed(), libc::RLIMIT_LOCKS, ptr::null(), &raw mut limit) };
    limit.rlim_max == 0
}
