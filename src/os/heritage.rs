//! Inspects another process through `/proc`, to find the descriptors, memory mappings and threads that would affect its
//! forks.

use std::fs;
use std::io;
use std::os::fd::{OwnedFd, RawFd};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::PathBuf;

use rustix::fs::{Mode, OFlags, SeekFrom, major, minor};

/// The device numbers of /dev/null, /dev/zero, /dev/random and /dev/urandom.
const STATELESS_DEVICES: [(u32, u32); 4] = [(1, 3), (1, 5), (1, 8), (1, 9)];

/// An open descriptor of a process.
#[derive(Debug)]
pub struct Descriptor {
    /// Its number in that process.
    pub number: RawFd,
    /// The path of its file, or a name such as `pipe:[123]`.
    pub target: PathBuf,
    /// How the process can use it.
    pub usage: Usage,
    /// Its link in `/proc`.
    link: String,
    /// The device and the inode of its file.
    file: (u64, u64),
    position: u64,
}

/// How a process can use a descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// Using the descriptor cannot affect any other process.
    Stateless,
    /// The descriptor is only for reading a file or directory.
    Reads,
    /// The descriptor is only for appending to a file.
    Appends,
    /// Any other use.
    Other,
}

impl Descriptor {
    /// All descriptors of a process.
    ///
    /// # Errors
    /// If the process has ended, or hides them.
    pub fn all_of(pid: u32) -> io::Result<Vec<Self>> {
        let entries = fs::read_dir(format!("/proc/{pid}/fd"))?.flatten();
        let numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let all = numbers.map(|number| Self::of(pid, number));
        // Skip descriptors that another thread closes while we list them.
        all.filter(|one| !one.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound))
            .collect()
    }

    fn of(pid: u32, number: RawFd) -> io::Result<Self> {
        let link = format!("/proc/{pid}/fd/{number}");
        let file = fs::metadata(&link)?;
        let info = fs::read(format!("/proc/{pid}/fdinfo/{number}"))?;
        let info = String::from_utf8_lossy(&info);
        let value = |name, radix| {
            let text = info.lines().find_map(|line| line.strip_prefix(name));
            let value = text.and_then(|text| u64::from_str_radix(text.trim(), radix).ok());
            value.ok_or(io::ErrorKind::InvalidData)
        };
        let flags = OFlags::from_bits_retain(value("flags:", 8)? as u32);
        let target = fs::read_link(&link)?;
        let device = (major(file.rdev()), minor(file.rdev()));
        // Some descriptors that have no file, such as those for inotify, still report the type of a regular file.
        let is_file = target.is_absolute() && (file.is_file() || file.is_dir());
        let usage = match flags & OFlags::ACCMODE {
            _ if flags.contains(OFlags::PATH) => Usage::Stateless,
            _ if file.file_type().is_char_device() && STATELESS_DEVICES.contains(&device) => Usage::Stateless,
            OFlags::RDONLY if is_file => Usage::Reads,
            OFlags::WRONLY if is_file && flags.contains(OFlags::APPEND) => Usage::Appends,
            _ => Usage::Other,
        };
        Ok(Self {
            number,
            target,
            usage,
            link,
            file: (file.dev(), file.ino()),
            position: value("pos:", 10).unwrap_or(0),
        })
    }

    /// Whether the process may still have the same file open at this descriptor number.
    pub fn is_open(&self) -> bool {
        match fs::metadata(&self.link) {
            Ok(file) => (file.dev(), file.ino()) == self.file,
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }

    /// Reopens the file for reading at the same position. This works even if the file has been removed or replaced.
    ///
    /// # Errors
    /// If the process has ended, or the file has lost its permissions.
    pub fn open_again(&self) -> io::Result<OwnedFd> {
        let file = rustix::fs::open(&self.link, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
        if self.position > 0 {
            rustix::fs::seek(&file, SeekFrom::Start(self.position))?;
        }
        Ok(file)
    }
}

/// The name of a writable mapping that forks of this process would share. With `could_write`, a mapping also counts if
/// mprotect(2) could make it writable.
///
/// # Errors
/// If the process has ended, or hides its memory.
pub fn shared_memory(pid: u32, could_write: bool) -> io::Result<Option<String>> {
    // Read `smaps` only if necessary, because the kernel walks all pages to produce it.
    let maps = fs::read(format!("/proc/{pid}/{}", if could_write { "smaps" } else { "maps" }))?;
    let maps = String::from_utf8_lossy(&maps);
    let mut name = "";
    for line in maps.lines() {
        let is_shared = if let Some(flags) = line.strip_prefix("VmFlags:") {
            flags.contains(" sh")
        } else if let [_, rights, _, _, _, rest] = line.splitn(6, ' ').collect::<Vec<_>>()[..]
            && rights.len() == "rw-s".len()
            && !line.starts_with(|first: char| first.is_ascii_uppercase())
        {
            name = rest.trim();
            rights.contains('w') && rights.ends_with('s')
        } else {
            false
        };
        if is_shared {
            return Ok(Some(name.to_owned()));
        }
    }
    Ok(None)
}

/// The names of a process's threads other than the main thread. A fork does not inherit these threads.
pub fn other_threads(pid: u32) -> Vec<String> {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    let others = threads.filter(|thread| thread.file_name() != pid.to_string().as_str());
    let names = others.filter_map(|thread| fs::read(thread.path().join("comm")).ok());
    names
        .map(|name| String::from_utf8_lossy(name.trim_ascii_end()).into_owned())
        .collect()
}
