//! Writes a snapshot as a core file, with the notes that gdb and eu-stack need (elf(5)).

use std::fs::File;
use std::io::{self, BufWriter, Write as _};

use object::elf::{self, FileHeader64, Ident, NoteHeader64, NoteType, ProgramHeader64, ProgramType};
use object::pod::bytes_of;
use object::{NativeEndian as Native, U16, U32, U64};
use rustix::process::{Resource, getrlimit};

use super::arch;
use super::memory::{Memory, PAGE};
use super::tracer::Thread;

/// The kernel's `elf_prpsinfo` and `elf_prstatus`, which no crate defines. These sizes and offsets hold on all 64-bit
/// processors. The general registers follow the head of the status, and one more word follows them.
const PROCESS_BYTES: usize = 136;
const PROCESS_PID: usize = 24;
const STATUS_HEAD_BYTES: usize = 112;
const STATUS_PID: usize = 32;

const FILE_HEADER_BYTES: usize = size_of::<FileHeader64<Native>>();
const SEGMENT_HEADER_BYTES: usize = size_of::<ProgramHeader64<Native>>();

pub(super) fn write(file: &File, pid: u32, threads: &[Thread], auxv: &[u8], memory: &Memory) -> io::Result<()> {
    let mut segments = vec![(elf::PT_NOTE, 0, notes(pid, threads, auxv, memory))];
    segments.extend(memory.copy().into_iter().map(|(at, bytes)| (elf::PT_LOAD, at, bytes)));
    segments.truncate(usize::from(elf::PN_XNUM) - 1);
    let mut offset = FILE_HEADER_BYTES + segments.len() * SEGMENT_HEADER_BYTES;
    check_size(offset + segments.iter().map(|(_, _, bytes)| bytes.len()).sum::<usize>())?;
    let mut file = BufWriter::with_capacity(64 << 10, file);
    file.write_all(bytes_of(&file_header(segments.len())))?;
    for (kind, address, bytes) in &segments {
        file.write_all(bytes_of(&segment_header(*kind, *address, offset, bytes.len())))?;
        offset += bytes.len();
    }
    segments.iter().try_for_each(|(_, _, bytes)| file.write_all(bytes))?;
    file.flush()
}

/// The limit for files also applies to those in memory, and the kernel would kill the worker for exceeding it.
fn check_size(bytes: usize) -> io::Result<()> {
    match getrlimit(Resource::Fsize).current {
        Some(limit) if bytes as u64 > limit => Err(io::Error::other(
            "it would exceed the size limit for files; raise the limit: ulimit -f, or LimitFSIZE= in the unit",
        )),
        _ => Ok(()),
    }
}

fn file_header(segments: usize) -> FileHeader64<Native> {
    let is_little = cfg!(target_endian = "little");
    FileHeader64 {
        e_ident: Ident {
            magic: elf::ELFMAG,
            class: elf::ELFCLASS64,
            data: if is_little { elf::ELFDATA2LSB } else { elf::ELFDATA2MSB },
            version: elf::EV_CURRENT,
            os_abi: elf::ELFOSABI_NONE,
            abi_version: 0,
            padding: [0; 7],
        },
        e_type: U16::new(Native, elf::ET_CORE),
        e_machine: U16::new(Native, arch::MACHINE),
        e_version: U32::new(Native, elf::EV_CURRENT.0.into()),
        e_entry: U64::default(),
        e_phoff: U64::new(Native, FILE_HEADER_BYTES as u64),
        e_shoff: U64::default(),
        e_flags: U32::default(),
        e_ehsize: U16::new(Native, FILE_HEADER_BYTES as u16),
        e_phentsize: U16::new(Native, SEGMENT_HEADER_BYTES as u16),
        e_phnum: U16::new(Native, segments as u16),
        e_shentsize: U16::default(),
        e_shnum: U16::default(),
        e_shstrndx: U16::default(),
    }
}

fn segment_header(kind: ProgramType, address: u64, offset: usize, length: usize) -> ProgramHeader64<Native> {
    let (size, alignment) = if kind == elf::PT_NOTE { (0, 4) } else { (length, 8) };
    ProgramHeader64 {
        p_type: U32::new(Native, kind),
        p_flags: U32::new(Native, elf::PF_R | elf::PF_W),
        p_offset: U64::new(Native, offset as u64),
        p_vaddr: U64::new(Native, address),
        p_paddr: U64::default(),
        p_filesz: U64::new(Native, length as u64),
        p_memsz: U64::new(Native, size as u64),
        p_align: U64::new(Native, alignment),
    }
}

fn notes(pid: u32, threads: &[Thread], auxv: &[u8], memory: &Memory) -> Vec<u8> {
    let with_id = |length: usize, offset: usize, id: u32| {
        let mut bytes = vec![0; length];
        bytes[offset..][..4].copy_from_slice(&id.to_ne_bytes());
        bytes
    };
    let mut notes = note(elf::NT_PRPSINFO, &with_id(PROCESS_BYTES, PROCESS_PID, pid));
    for thread in threads {
        let head = with_id(STATUS_HEAD_BYTES, STATUS_PID, thread.id);
        notes.extend(note(
            elf::NT_PRSTATUS,
            &[&head, &thread.sets[0].1, &[0; 8][..]].concat(),
        ));
        notes.extend(thread.sets[1..].iter().flat_map(|(kind, set)| note(*kind, set)));
    }
    notes.extend(note(elf::NT_AUXV, auxv));
    let files: Vec<_> = memory.mappings.iter().filter(|one| one.is_in_file).collect();
    let places = files
        .iter()
        .flat_map(|one| [one.range.start, one.range.end, one.offset / PAGE]);
    let numbers = [files.len() as u64, PAGE].into_iter().chain(places);
    let names = files.iter().flat_map(|one| one.name.bytes().chain([0]));
    let list: Vec<_> = numbers.flat_map(u64::to_ne_bytes).chain(names).collect();
    [notes, note(elf::NT_FILE, &list)].concat()
}

fn note(kind: NoteType, content: &[u8]) -> Vec<u8> {
    let name = match kind {
        elf::NT_PRSTATUS | elf::NT_PRFPREG | elf::NT_PRPSINFO | elf::NT_AUXV | elf::NT_FILE => elf::ELF_NOTE_CORE,
        _ => elf::ELF_NOTE_LINUX,
    };
    let header = NoteHeader64 {
        n_namesz: U32::new(Native, name.len() as u32 + 1),
        n_descsz: U32::new(Native, content.len() as u32),
        n_type: U32::new(Native, kind),
    };
    let mut note = [bytes_of(&header), name, b"\0"].concat();
    note.resize(note.len().next_multiple_of(4), 0);
    note.extend(content);
    note.resize(note.len().next_multiple_of(4), 0);
    note
}
