//! Asks the scheduler for short time slices.

#![allow(unsafe_code, reason = "neither rustix nor nix has sched_setattr(2)")]

use nix::libc;

/// The shortest slice that Linux allows.
const SLICE_NANOS: u64 = 100_000;

/// The first version of `struct sched_attr`.
#[repr(C)]
#[derive(Default)]
struct Attributes {
    size: u32,
    policy: u32,
    flags: u64,
    nice: i32,
    priority: u32,
    runtime: u64,
    deadline_and_period: [u64; 2],
}

/// Lets this thread run sooner after it wakes up, if servers keep all processors busy. It gets no more time than before, and its children
/// get the usual slices. Kernels before 6.12 ignore this.
pub fn prefer_short_slices() {
    const SIZE: u32 = size_of::<Attributes>() as u32;
    let mut attributes = Attributes::default();
    // SAFETY: the kernel reads and writes at most `SIZE` bytes of `attributes`, and all bytes are valid there.
    unsafe {
        // A filter may kill the process for these calls.
        if libc::prctl(libc::PR_GET_SECCOMP) != 0
            || libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, SIZE, 0) != 0
        {
            return;
        }
        // With the flag, children would lose another policy or a higher priority.
        if attributes.policy == libc::SCHED_OTHER as u32 && attributes.nice >= 0 {
            (attributes.flags, attributes.runtime) = (libc::SCHED_FLAG_RESET_ON_FORK as u64, SLICE_NANOS);
            libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0);
        }
    }
}
