//! Finds out which process a core file shows (elf(5)).

use std::fs::File;
use std::os::unix::fs::FileExt as _;

const ELF_CLASS: u64 = 4;
const ELF_64_BITS: u8 = 2;

/// The type of the note that describes the process. The kernel writes it second, after one thread's status.
const NT_PRPSINFO: u32 = 3;
const NOTES_MAX: usize = 8;

/// A note begins with the sizes of its name and its content, and its type.
const NOTE_HEAD_BYTES: u64 = 12;

/// The pid that the process had in its own PID namespace; `None` if the file is too short to tell.
pub(super) fn pid_in(file: &File) -> Option<u32> {
    let int = |start, offset| bytes_at(file, start, offset).map(u32::from_ne_bytes);
    let long = |start, offset| bytes_at(file, start, offset).map(u64::from_ne_bytes);
    // Follow `e_phoff`, and then `p_offset` of the first segment, which holds the notes.
    let (mut note, pid_offset) = if bytes_at(file, 0, ELF_CLASS)? == [ELF_64_BITS] {
        (long(long(0, 32)?, 8)?, 24)
    } else {
        (int(int(0, 28)?.into(), 4)?.into(), 12)
    };
    for _ in 0..NOTES_MAX {
        let padded = |offset| Some(u64::from(int(note, offset)?).next_multiple_of(4));
        let content = NOTE_HEAD_BYTES + padded(0)?;
        if int(note, 8)? == NT_PRPSINFO {
            return int(note, content + pid_offset);
        }
        note = note.checked_add(content + padded(4)?)?;
    }
    None
}

fn bytes_at<const N: usize>(file: &File, start: u64, offset: u64) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    file.read_exact_at(&mut bytes, start.checked_add(offset)?).ok()?;
    Some(bytes)
}
