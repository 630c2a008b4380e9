//! The system calls that a sandbox refuses, because Landlock does not cover them (seccomp(2)). A refused call fails
//! with `EPERM`, and pretends success only with `--ignore-chmod`. A call of another architecture kills the process.

use std::collections::BTreeMap;
use std::io;

use nix::libc::{self, c_int, c_long};
use seccompiler::SeccompCmpOp::{self, Eq, MaskedEq, Ne};
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCondition, SeccompFilter, SeccompRule,
    sock_filter,
};

use super::filter_options::FilterOptions;

/// System calls numbered 424 and up have the same number on all architectures.
const SYS_FCHMODAT2: c_long = 452;

/// The newest system call that was reviewed for this filter: mseal(2). Higher numbers include new ways to change file
/// attributes, and all x32 calls.
const NEWEST_KNOWN: c_long = 462;

/// These change the modes, owners and times of files.
#[rustfmt::skip]
const CHMODS: &[c_long] = &[
    libc::SYS_fchmod, libc::SYS_fchmodat, SYS_FCHMODAT2, libc::SYS_fchown, libc::SYS_fchownat, libc::SYS_utimensat,
];

/// Older variants of the same calls, which do not exist on Arm.
#[rustfmt::skip]
#[cfg(target_arch = "x86_64")]
const OLD_CHMODS: &[c_long] = &[libc::SYS_chmod, libc::SYS_chown, libc::SYS_lchown, libc::SYS_utime, libc::SYS_utimes, libc::SYS_futimesat];
#[cfg(target_arch = "aarch64")]
const OLD_CHMODS: &[c_long] = &[];

/// These calls change extended attributes, which include a file's access control list.
#[rustfmt::skip]
const OF_ATTRIBUTES: &[c_long] = &[
    libc::SYS_setxattr, libc::SYS_lsetxattr, libc::SYS_fsetxattr, libc::SYS_removexattr, libc::SYS_lremovexattr, libc::SYS_fremovexattr,
];

/// Other calls that are always refused, regardless of their arguments.
#[rustfmt::skip]
const REFUSED: &[c_long] = &[
    // Calls that give access to other processes' data.
    libc::SYS_add_key, libc::SYS_request_key, libc::SYS_keyctl, libc::SYS_mq_open, libc::SYS_mq_unlink,
    libc::SYS_shmget, libc::SYS_shmat, libc::SYS_shmctl, libc::SYS_msgget, libc::SYS_msgsnd, libc::SYS_msgrcv, libc::SYS_msgctl,
    libc::SYS_semget, libc::SYS_semop, libc::SYS_semtimedop, libc::SYS_semctl,
    libc::SYS_inotify_init1, libc::SYS_fanotify_init, libc::SYS_syslog,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_inotify_init,
    // Ways to bypass this filter or attack the kernel.
    libc::SYS_io_uring_setup, libc::SYS_bpf, libc::SYS_perf_event_open, libc::SYS_userfaultfd, libc::SYS_unshare, libc::SYS_setns,
    // All processes must stay in one group, so that one signal kills them however fast they fork.
    libc::SYS_setsid, libc::SYS_setpgid,
];

/// The calls that open a file, each with the index of its flags argument.
const OPENS: &[(c_long, u8)] = &[
    (libc::SYS_openat, 2),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_open, 1),
];

/// These calls can target any process. They affect only the caller if their first argument is 0.
const OF_ANY_PROCESS: [c_long; 5] = [
    libc::SYS_prlimit64,
    libc::SYS_sched_setaffinity,
    libc::SYS_sched_setattr,
    libc::SYS_sched_setparam,
    libc::SYS_sched_setscheduler,
];

/// Flags that create new namespaces, or children that the worker would have to reap.
const CLONE_FLAGS: [c_int; 8] = [
    libc::CLONE_NEWCGROUP,
    libc::CLONE_NEWIPC,
    libc::CLONE_NEWNET,
    libc::CLONE_NEWNS,
    libc::CLONE_NEWPID,
    libc::CLONE_NEWUSER,
    libc::CLONE_NEWUTS,
    libc::CLONE_PARENT,
];

/// The second byte of an ioctl(2) request identifies its family. These families can modify a file that is only
/// readable: generic file system calls, file versions, XFS, FAT, Btrfs, Bcachefs and F2FS.
const FILE_SYSTEM_IOCTLS: [u8; 7] = [b'f', b'v', b'X', b'r', 0x94, 0xbc, 0xf5];

const F_SETDELEG: c_int = 1040;
const PTRACE_TRACEME: c_int = 0;
const IOPRIO_WHO_PROCESS: c_int = 1;
const SOCKET_TYPE_MASK: u64 = 0xf;

/// A test of an argument: its index, the comparison and the value. The kernel reads only 32 bits of each argument
/// tested here.
type Test = (u8, SeccompCmpOp, c_int);

#[derive(Debug)]
pub(super) struct Filter(BpfProgram);

impl Filter {
    pub(super) fn new(options: FilterOptions) -> Result<Self, String> {
        let rest = compile(refusals(options));
        let rest = rest.map_err(|error| format!("cannot build the system call filter: {error}"))?;
        Ok(Self([other_answers(options.ignores_chmod), rest].concat()))
    }

    /// Makes only raw system calls.
    pub(super) fn apply(&self) -> io::Result<()> {
        seccompiler::apply_filter(&self.0).map_err(|_| io::Error::last_os_error())
    }
}

/// Lists the calls to refuse. An entry applies only if all of its argument tests match.
fn refusals(options: FilterOptions) -> Vec<(c_long, Vec<Test>)> {
    let always = [CHMODS, OLD_CHMODS, OF_ATTRIBUTES, REFUSED].concat();
    let mut all: Vec<_> = always.into_iter().map(|call| (call, vec![])).collect();
    let mut refuse = |call, tests: &[Test]| all.push((call, tests.to_vec()));
    if options.allows_network {
        refuse(libc::SYS_socket, &[(0, Ne, libc::AF_INET), (0, Ne, libc::AF_INET6)]);
    } else {
        for call in [libc::SYS_socket, libc::SYS_connect, libc::SYS_bind] {
            refuse(call, &[]);
        }
    }
    // A socket from a datagram pair can still send to any path.
    refuse(libc::SYS_socketpair, &[(0, Ne, libc::AF_UNIX)]);
    for kind in [libc::SOCK_DGRAM, libc::SOCK_RAW] {
        refuse(libc::SYS_socketpair, &[(1, MaskedEq(SOCKET_TYPE_MASK), kind)]);
    }
    for call in OF_ANY_PROCESS {
        refuse(call, &[(0, Ne, 0)]);
    }
    for (call, of_process) in [(libc::SYS_setpriority, 0), (libc::SYS_ioprio_set, IOPRIO_WHO_PROCESS)] {
        refuse(call, &[(0, Ne, of_process)]);
        refuse(call, &[(1, Ne, 0)]);
    }
    // timeout(1) assumes that it is in a new process group. Signalling the actual group would kill the server.
    refuse(libc::SYS_kill, &[(0, Eq, 0)]);
    // The worker would become the tracer and suspend the process's deadlines. Landlock covers all other requests.
    refuse(libc::SYS_ptrace, &[(0, Eq, PTRACE_TRACEME)]);
    for flag in CLONE_FLAGS {
        refuse(libc::SYS_clone, &[(0, MaskedEq(flag.unsigned_abs().into()), flag)]);
    }
    for request in [libc::TIOCSTI, libc::TIOCLINUX] {
        refuse(libc::SYS_ioctl, &[(1, Eq, request as c_int)]);
    }
    for family in FILE_SYSTEM_IOCTLS {
        refuse(libc::SYS_ioctl, &[(1, MaskedEq(0xff00), c_int::from(family) << 8)]);
    }
    // These commands let a process watch a directory, or delay other processes that open a file.
    for command in [libc::F_NOTIFY, libc::F_SETLEASE, F_SETDELEG] {
        refuse(libc::SYS_fcntl, &[(1, Eq, command)]);
    }
    let has_flags = |mask: c_int| MaskedEq(mask.unsigned_abs().into());
    for &(call, flags) in OPENS {
        // This access mode needs no Landlock right, yet allows ioctls.
        refuse(call, &[(flags, has_flags(libc::O_ACCMODE), libc::O_ACCMODE)]);
        if !options.guards_truncation {
            refuse(
                call,
                &[(
                    flags,
                    has_flags(libc::O_ACCMODE | libc::O_TRUNC),
                    libc::O_RDONLY | libc::O_TRUNC,
                )],
            );
        }
    }
    if !options.guards_truncation {
        refuse(libc::SYS_truncate, &[]);
    }
    all
}

fn compile(refusals: Vec<(c_long, Vec<Test>)>) -> Result<BpfProgram, BackendError> {
    let mut rules: BTreeMap<c_long, Vec<SeccompRule>> = BTreeMap::new();
    for (call, tests) in refusals {
        let condition = |(place, comparison, value): Test| {
            SeccompCondition::new(place, SeccompCmpArgLen::Dword, comparison, value.unsigned_abs().into())
        };
        let conditions: Vec<_> = tests.into_iter().map(condition).collect::<Result<_, _>>()?;
        // A call without rules always matches.
        let rules = rules.entry(call).or_default();
        if !conditions.is_empty() {
            rules.push(SeccompRule::new(conditions)?);
        }
    }
    let refusal = SeccompAction::Errno(libc::EPERM.unsigned_abs());
    SeccompFilter::new(rules, SeccompAction::Allow, refusal, std::env::consts::ARCH.try_into()?)?.try_into()
}

/// The start of the filter, which handles the calls that return something other than `EPERM`, because `seccompiler`
/// cannot express that. None of these calls is actually executed.
fn other_answers(ignores_chmod: bool) -> BpfProgram {
    let instruction = |code: u32, k, jf| sock_filter {
        code: code as u16,
        jt: 0,
        jf,
        k,
    };
    // These calls are too new, or a filter cannot read their flags. Libraries then use the older call, as they do on an
    // older kernel.
    let mut answers = vec![
        (libc::BPF_JGT, NEWEST_KNOWN, libc::ENOSYS),
        (libc::BPF_JEQ, libc::SYS_clone3, libc::ENOSYS),
        (libc::BPF_JEQ, libc::SYS_openat2, libc::ENOSYS),
    ];
    if ignores_chmod {
        // `cp -p` sets a mode through an access control list, and calls chmod only if the file system has no
        // attributes.
        for (calls, error) in [(CHMODS, 0), (OLD_CHMODS, 0), (OF_ATTRIBUTES, libc::EOPNOTSUPP)] {
            answers.extend(calls.iter().map(|call| (libc::BPF_JEQ, *call, error)));
        }
    }
    let mut program = vec![instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0)];
    for (comparison, call, error) in answers {
        let answer = libc::SECCOMP_RET_ERRNO | error.unsigned_abs();
        program.push(instruction(libc::BPF_JMP | comparison, call.unsigned_abs() as u32, 1));
        program.push(instruction(libc::BPF_RET, answer, 0));
    }
    program
}
