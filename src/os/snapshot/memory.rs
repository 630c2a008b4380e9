//! Chooses the memory of a snapshot: the list of libraries, each thread's stack, and the first bytes behind each
//! pointer on a stack, so that strings and references among the arguments have values.
//!
//! The process may have corrupted any of it, so every address is checked against its mappings, and every list is
//! limited.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::mem::offset_of;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use nix::libc::{AT_PHDR, AT_PHNUM, ucontext_t};
use object::NativeEndian as Native;
use object::elf::{DT_DEBUG, NT_PRSTATUS, PT_DYNAMIC, PT_PHDR, ProgramHeader64};

use super::tracer::Thread;
use super::{arch, words};

/// The smallest size of a page.
pub(super) const PAGE: u64 = 4096;

/// The limit for all stacks together, which makes up nearly all of a snapshot. Once it is used up, each further thread
/// still gets the minimum.
const STACKS_BYTES_MAX: u64 = 64 << 20;
const STACK_BYTES_MIN: u64 = 8 << 10;

/// How much to take of a stack whose end is unknown, such as a coroutine's.
const UNKNOWN_STACK_BYTES: u64 = 256 << 10;

/// How far an overflow may have moved the stack pointer beyond its stack.
const OVERSHOOT_BYTES_MAX: u64 = 1 << 20;

/// A function may keep data this far below the stack pointer.
const RED_ZONE_BYTES: u64 = 128;

/// How much of a signal stack its handlers and the kernel's frame may use.
const HANDLER_BYTES_MAX: u64 = 64 << 10;

/// No signal stack is larger. A greater "size" is some pointer.
const SIGNAL_STACK_BYTES_MAX: u64 = 1 << 30;

/// The C library's record of a thread lies this close to the thread pointer: above it on x86-64, below it on Arm.
const THREAD_RECORD_BYTES: u64 = 2560;

/// How much to take behind how many pointers. gdb prints at most 200 characters of a string.
const VALUE_BYTES: u64 = 208;
const VALUES_MAX: usize = 8192;

/// gdb's list of threads begins in the data of these libraries, which is smaller than this.
const C_LIBRARIES: [&str; 4] = ["/ld-", "/libc.so", "/libc-", "/libpthread"];
const C_LIBRARY_DATA_BYTES_MAX: u64 = 128 << 10;

/// The start of a mapped file identifies its build. gdb reads at most this much of a library's path.
const FILE_HEAD_BYTES: u64 = 1024;
const PATH_BYTES_MAX: u64 = 512;
const LIBRARIES_MAX: usize = 4096;

/// The flags in `smaps` of memory that the program has excluded with `MADV_DONTDUMP`, of devices, and of pages that a
/// stopped thread would have to provide.
const EXCLUDED: [&str; 5] = ["dd", "io", "pf", "um", "ui"];

/// Memory that a snapshot may copy.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Mapping {
    pub(super) range: Range<u64>,
    pub(super) offset: u64,
    pub(super) name: String,
    /// Whether a debugger finds the same bytes in the file.
    pub(super) is_in_file: bool,
}

/// The memory of a stopped process, and the parts that are chosen so far.
pub(super) struct Memory {
    file: File,
    /// In the order of their addresses.
    pub(super) mappings: Vec<Mapping>,
    chosen: Vec<Range<u64>>,
}

impl Memory {
    pub(super) fn open(thread: u32) -> io::Result<Self> {
        let smaps = fs::read(format!("/proc/{thread}/smaps"))?;
        Ok(Self {
            file: File::open(format!("/proc/{thread}/mem"))?,
            mappings: parse(&String::from_utf8_lossy(&smaps)),
            chosen: Vec::new(),
        })
    }

    fn mapping_at(&self, address: u64) -> Option<&Mapping> {
        let index = self.mappings.partition_point(|one| one.range.end <= address);
        self.mappings.get(index).filter(|one| one.range.start <= address)
    }

    /// Returns fewer bytes if the rest cannot be read.
    fn read(&self, range: Range<u64>) -> Vec<u8> {
        let mut bytes = vec![0; range.end.saturating_sub(range.start) as usize];
        let count = self.file.read_at(&mut bytes, range.start).unwrap_or(0);
        bytes.truncate(count);
        bytes
    }

    /// Chooses as much of this memory as lies in one mapping.
    fn choose(&mut self, start: u64, length: u64) -> Range<u64> {
        let end = |one: &Mapping| one.range.end.min(start.saturating_add(length));
        let range = start..self.mapping_at(start).map_or(start, end);
        self.chosen.push(range.clone());
        range
    }

    /// Chooses and reads this memory. What is missing reads as zeros.
    fn follow(&mut self, start: u64, length: u64) -> Vec<u8> {
        let range = self.choose(start, length);
        let mut bytes = self.read(range);
        bytes.resize(length as usize, 0);
        bytes
    }

    /// Follows the chain by which a debugger finds the libraries: the program's headers, `DT_DEBUG`, and from there
    /// `r_debug` and each `link_map` of <link.h>.
    pub(super) fn add_libraries(&mut self, auxv: &[u8]) {
        for one in &self.mappings {
            let length = match (one.is_in_file, one.offset) {
                _ if one.name == "[vdso]" => u64::MAX,
                (false, _) if C_LIBRARIES.iter().any(|name| one.name.contains(name)) => C_LIBRARY_DATA_BYTES_MAX,
                (true, 0) => FILE_HEAD_BYTES,
                _ => continue,
            };
            let Range { start, end } = one.range;
            self.chosen.push(start..end.min(start.saturating_add(length)));
        }
        let value = |pairs: &[u8], key: u64| {
            let pairs = words(pairs);
            let pair = pairs.as_chunks().0.iter().find(|[found, _]| *found == key);
            pair.map_or(0, |[_, value]| *value)
        };
        let (headers_at, count) = (value(auxv, AT_PHDR as _), value(auxv, AT_PHNUM as _) as u16);
        let headers = self.follow(
            headers_at,
            u64::from(count) * size_of::<ProgramHeader64<Native>>() as u64,
        );
        let headers: &[ProgramHeader64<Native>] = object::pod::slice_from_all_bytes(&headers).unwrap_or_default();
        let header = |kind| headers.iter().find(|one| one.p_type.get(Native) == kind);
        let bias = header(PT_PHDR).map_or(0, |one| headers_at.wrapping_sub(one.p_vaddr.get(Native)));
        let Some(dynamic) = header(PT_DYNAMIC) else { return };
        let (address, length) = (dynamic.p_vaddr.get(Native), dynamic.p_memsz.get(Native));
        let dynamic = self.follow(bias.wrapping_add(address), length.min(PAGE));
        // `r_map` is the second of six words. `l_name` and `l_next` are the second and fourth of five.
        let mut next = words(&self.follow(value(&dynamic, DT_DEBUG.0.cast_unsigned()), 6 * 8))[1];
        for _ in 0..LIBRARIES_MAX {
            if next == 0 {
                break;
            }
            let library = words(&self.follow(next, 5 * 8));
            self.choose(library[1], PATH_BYTES_MAX);
            next = library[3];
        }
    }

    /// Chooses the stacks of these threads, and if `has_values`, what they point to.
    pub(super) fn add_threads(&mut self, threads: &[Thread], has_values: bool) {
        let (mut room, mut values) = (STACKS_BYTES_MAX, BTreeSet::new());
        for thread in threads {
            let own = thread.register(arch::THREAD_POINTER);
            let start = self.mapping_at(own).map_or(own, |one| one.range.start);
            let start = start.max(own.saturating_sub(THREAD_RECORD_BYTES));
            self.choose(start, own - start + THREAD_RECORD_BYTES);
            for mut stack in self.stacks_of(thread) {
                stack.end = stack.end.min(stack.start + room.max(STACK_BYTES_MIN));
                room = room.saturating_sub(stack.end - stack.start);
                self.chosen.push(stack.clone());
                if has_values {
                    let all = words(&[thread.sets[0].1.clone(), self.read(stack.clone())].concat());
                    let is_needed = |at: &u64| self.mapping_at(*at).is_some_and(|one| !one.is_in_file);
                    for pointer in all.into_iter().filter(|at| !stack.contains(at)).filter(is_needed) {
                        values.extend((values.len() < VALUES_MAX).then_some(pointer));
                    }
                }
            }
        }
        for pointer in values {
            self.choose(pointer, VALUE_BYTES);
        }
    }

    /// The used part of a thread's stack. If a handler runs on a signal stack, that one comes first.
    fn stacks_of(&self, thread: &Thread) -> Vec<Range<u64>> {
        let own = thread.register(arch::THREAD_POINTER);
        let Some(stack) = self.stack_at(thread.register((NT_PRSTATUS, arch::STACK_POINTER)), own) else {
            return Vec::new();
        };
        let top = words(&self.read(stack.start..stack.end.min(stack.start + HANDLER_BYTES_MAX)));
        match find_signal_frame(&top, stack.start) {
            Some((end, interrupted)) => {
                let handler = Some(stack.start..end.min(stack.end));
                handler.into_iter().chain(self.stack_at(interrupted, own)).collect()
            }
            None => vec![stack],
        }
    }

    /// The memory from a stack pointer to the end of its stack. `own` is the thread pointer, which the C library places
    /// at the end of each stack that it allocates.
    fn stack_at(&self, pointer: u64, own: u64) -> Option<Range<u64>> {
        // After an overflow, the pointer lies in a gap or in guard pages, which may be part of the stack's mapping.
        let lowest = pointer.saturating_sub(RED_ZONE_BYTES) & !7;
        let pages = (lowest / PAGE + 1..).map_while(|page| page.checked_mul(PAGE));
        let candidates = [lowest].into_iter().chain(pages);
        let (start, mapping) = candidates.take((OVERSHOOT_BYTES_MAX / PAGE) as usize).find_map(|at| {
            let mapping = self.mapping_at(at)?;
            (!self.read(at..at + 1).is_empty()).then_some((at, mapping))
        })?;
        Some(match mapping.range.end {
            end if mapping.name == "[stack]" => start..end,
            end if (start..end).contains(&own) => start..own,
            end => start..end.min(start + UNKNOWN_STACK_BYTES),
        })
    }

    /// Reads the chosen memory, in pieces that do not touch, each with its address.
    pub(super) fn copy(&self) -> Vec<(u64, Vec<u8>)> {
        // eu-stack needs aligned pieces.
        let chosen = self.chosen.iter().filter(|range| !range.is_empty());
        let mut ranges: Vec<_> = chosen.map(|one| one.start & !7..one.end.next_multiple_of(8)).collect();
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, last| {
            let touches = next.start <= last.end;
            last.end = if touches { last.end.max(next.end) } else { last.end };
            touches
        });
        let pieces = ranges.into_iter().map(|range| (range.start, self.read(range)));
        pieces.filter(|(_, bytes)| !bytes.is_empty()).collect()
    }
}

/// Finds the kernel's `ucontext_t` among the words at the address `start`. On a signal stack, its `uc_stack` describes
/// the very stack on which it lies. Returns the end of that stack, and the stack pointer that the signal interrupted.
fn find_signal_frame(words: &[u64], start: u64) -> Option<(u64, u64)> {
    (0..words.len()).rev().find_map(|index| {
        let field = |offset: usize| words.get(index + offset / 8).copied();
        let base = field(offset_of!(ucontext_t, uc_stack.ss_sp))?;
        let size = field(offset_of!(ucontext_t, uc_stack.ss_size)).filter(|size| *size <= SIGNAL_STACK_BYTES_MAX)?;
        let stack = base..base.checked_add(size)?;
        let (here, interrupted) = (start + 8 * index as u64, field(arch::SAVED_STACK_POINTER)?);
        let is_here = (1..=start + RED_ZONE_BYTES).contains(&base) && stack.contains(&here);
        let is_frame = is_here && stack.end - here <= HANDLER_BYTES_MAX && field(offset_of!(ucontext_t, uc_link))? == 0;
        (is_frame && !stack.contains(&interrupted)).then_some((stack.end, interrupted))
    })
}

/// The mappings in `smaps` that may be copied. Each begins with a line such as `7f00-7f80 rw-p 0000 08:01 47 /model`,
/// and ends with its flags.
fn parse(smaps: &str) -> Vec<Mapping> {
    let parse = |heading: &str, flags: &str| {
        let fields: Vec<_> = heading.splitn(6, ' ').collect();
        let hex = |text| u64::from_str_radix(text, 16).ok();
        let ((start, end), mode, name) = (fields[0].split_once('-')?, fields.get(1)?, fields.get(5)?.trim_start());
        let mapping = Mapping {
            range: hex(start)?..hex(end)?,
            offset: hex(fields[2])?,
            is_in_file: name.starts_with('/') && !name.ends_with(" (deleted)") && !mode.contains('w'),
            name: name.to_owned(),
        };
        let is_excluded = name != "[vdso]" && flags.split(' ').any(|flag| EXCLUDED.contains(&flag));
        (mode.starts_with('r') && !is_excluded).then_some(mapping)
    };
    let (mut rest, mut mappings) = (smaps, Vec::new());
    while let Some(start) = memchr::memmem::find(rest.as_bytes(), b"\nVmFlags:") {
        let (flags, tail) = rest[start + 1..].split_once('\n').unwrap_or((&rest[start..], ""));
        mappings.extend(rest.lines().next().and_then(|heading| parse(heading, flags)));
        rest = tail;
    }
    mappings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_readable_memory_that_nobody_has_excluded_may_be_copied() {
        let smaps = [
            ("1000-2000 r-xp 00003000 08:01 7    /my lib.so", "rd ex"),
            ("2000-3000 rw-p 00004000 08:01 7    /my lib.so", "rd wr"),
            ("3000-4000 ---p 00000000 00:00 0 ", "mr"),
            ("4000-5000 rw-p 00000000 00:00 0 ", "rd wr dd"),
            ("5000-6000 rw-s 00000000 00:05 9    /dev/gpu", "rd io pf"),
            ("6000-7000 r--p 00000000 08:01 8    /old.so (deleted)", "rd"),
        ];
        let smaps = smaps.map(|(heading, flags)| format!("{heading}\nSize:  4 kB\nVmFlags: {flags} \n"));
        let found = parse(&smaps.concat());
        let found: Vec<_> = (found.iter())
            .map(|one| (one.range.start, &*one.name, one.is_in_file))
            .collect();
        let (library, old) = ("/my lib.so", "/old.so (deleted)");
        assert_eq!(
            found,
            [(0x1000, library, true), (0x2000, library, false), (0x6000, old, false)]
        );
    }

    #[test]
    fn a_stack_is_found_although_its_pointer_is_at_or_beyond_its_limit() {
        let buffer = vec![1_u8; 4 * PAGE as usize];
        let start = (buffer.as_ptr() as u64).next_multiple_of(PAGE);
        let (range, own) = (start..start + 2 * PAGE, start + PAGE + 64);
        let mut memory = Memory::open(std::process::id()).unwrap();
        memory.mappings = vec![Mapping {
            range,
            offset: 0,
            name: String::new(),
            is_in_file: false,
        }];
        for pointer in [start + RED_ZONE_BYTES, start + 16, start - 8, start - 9 * PAGE] {
            assert_eq!(memory.stack_at(pointer, own), Some(start..own), "{pointer:x}");
        }
        assert_eq!([0, u64::MAX].map(|pointer| memory.stack_at(pointer, own)), [None, None]);
    }

    /// Two words further on, the size passes for a base, and the address in a register for a size.
    #[test]
    fn a_signal_frame_is_not_confused_with_its_own_registers() {
        let (heap, size, interrupted) = (0x7f00_0000_0000, 0x4_0000, 0x7f11_0000_0000);
        let (base, mut words) = (heap + 0xd00, vec![0; 256]);
        let at = offset_of!(ucontext_t, uc_stack) / 8;
        words[at..at + 5].copy_from_slice(&[base, 0, size, 0, heap]);
        words[arch::SAVED_STACK_POINTER / 8] = interrupted;
        assert_eq!(
            find_signal_frame(&words, heap + size - 0xc0),
            Some((base + size, interrupted))
        );
        assert_eq!(
            find_signal_frame(&words, heap + 2 * size),
            None,
            "a copy on another stack"
        );
    }

    /// This process stands in for the server. Its "stacks" are a buffer, in which every word points to other memory.
    #[test]
    fn a_snapshot_stays_within_its_limits_and_holds_values_only_if_asked() {
        let (heap, own) = (vec![7_u8; 4 * VALUES_MAX * VALUE_BYTES as usize], std::process::id());
        let pointers = heap.chunks(2 * VALUE_BYTES as usize).map(|chunk| chunk.as_ptr() as u64);
        let stack: Vec<u64> = pointers.cycle().take(2 * UNKNOWN_STACK_BYTES as usize / 8).collect();
        let mut general = vec![0; arch::GENERAL_BYTES];
        general[arch::STACK_POINTER..][..8].copy_from_slice(&(&raw const stack[16] as u64).to_ne_bytes());
        let thread = || Thread {
            id: own,
            sets: vec![(NT_PRSTATUS, general.clone())],
        };
        let chosen = |count: u64, has_values| {
            let mut memory = Memory::open(own).unwrap();
            memory.add_threads(&(0..count).map(|_| thread()).collect::<Vec<_>>(), has_values);
            memory.chosen.iter().map(|range| range.end - range.start).sum::<u64>()
        };
        assert_eq!(chosen(1, false), UNKNOWN_STACK_BYTES);
        assert_eq!(chosen(1, true), UNKNOWN_STACK_BYTES + VALUES_MAX as u64 * VALUE_BYTES);
        let whole = STACKS_BYTES_MAX / UNKNOWN_STACK_BYTES;
        assert_eq!(chosen(whole + 3, false), STACKS_BYTES_MAX + 3 * STACK_BYTES_MIN);
    }
}
