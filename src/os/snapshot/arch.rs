//! Where each processor keeps the registers that locate a thread's memory. All offsets are in bytes.

pub(super) use self::this::*;

#[cfg(target_arch = "x86_64")]
mod this {
    use std::mem::offset_of;

    use nix::libc::{REG_RSP, ucontext_t, user_regs_struct};
    use object::elf::{self, Machine, NoteType};

    pub(crate) const MACHINE: Machine = elf::EM_X86_64;
    /// The sets of registers to read. The general ones come first.
    pub(crate) const SETS: &[NoteType] = &[elf::NT_PRSTATUS, elf::NT_PRFPREG];
    pub(crate) const GENERAL_BYTES: usize = size_of::<user_regs_struct>();
    pub(crate) const STACK_POINTER: usize = offset_of!(user_regs_struct, rsp);
    pub(crate) const THREAD_POINTER: (NoteType, usize) = (elf::NT_PRSTATUS, offset_of!(user_regs_struct, fs_base));
    /// The stack pointer that a signal has interrupted, in a `ucontext_t`.
    pub(crate) const SAVED_STACK_POINTER: usize = offset_of!(ucontext_t, uc_mcontext.gregs) + 8 * REG_RSP as usize;
}

#[cfg(target_arch = "aarch64")]
mod this {
    use std::mem::offset_of;

    use nix::libc::{ucontext_t, user_regs_struct};
    use object::elf::{self, Machine, NoteType};

    /// Tells a debugger which bits of a return address are a signature.
    const NT_ARM_PAC_MASK: NoteType = NoteType(0x406);

    pub(crate) const MACHINE: Machine = elf::EM_AARCH64;
    pub(crate) const SETS: &[NoteType] = &[elf::NT_PRSTATUS, elf::NT_PRFPREG, elf::NT_ARM_TLS, NT_ARM_PAC_MASK];
    pub(crate) const GENERAL_BYTES: usize = size_of::<user_regs_struct>();
    pub(crate) const STACK_POINTER: usize = offset_of!(user_regs_struct, sp);
    pub(crate) const THREAD_POINTER: (NoteType, usize) = (elf::NT_ARM_TLS, 0);
    pub(crate) const SAVED_STACK_POINTER: usize = offset_of!(ucontext_t, uc_mcontext.sp);
}

/// With no set of registers, no thread can be read, so the stacks come from core files.
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
mod this {
    use object::elf::{self, Machine, NoteType};

    pub(crate) const MACHINE: Machine = elf::EM_NONE;
    pub(crate) const SETS: &[NoteType] = &[];
    pub(crate) const GENERAL_BYTES: usize = 0;
    pub(crate) const STACK_POINTER: usize = 0;
    pub(crate) const THREAD_POINTER: (NoteType, usize) = (elf::NT_PRSTATUS, 0);
    pub(crate) const SAVED_STACK_POINTER: usize = 0;
}
