//! Finds the pipes between other processes, and keeps them from ending.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags};

/// How many descriptors of a process are examined. The lowest ones come first.
const DESCRIPTORS_MAX: usize = 1024;

/// A pipe, as `/proc` names it.
pub(super) type Pipe = PathBuf;

/// The pipe at this descriptor of a process; `None` for any other kind of file.
pub(super) fn pipe_at(pid: u32, fd: u8) -> Option<Pipe> {
    let link = format!("/proc/{pid}/fd/{fd}");
    let is_pipe = fs::metadata(&link).ok()?.file_type().is_fifo();
    if is_pipe { fs::read_link(link).ok() } else { None }
}

/// Whether this pipe is a file, as mkfifo(1) creates. `/proc` calls the others `pipe:[INODE]`.
pub(super) fn is_named(pipe: &Path) -> bool {
    pipe.is_absolute()
}

/// The names of everything that a process has opened for writing, including its pipes.
pub(super) fn outputs_of(pid: u32) -> BTreeSet<Pipe> {
    // The permissions of each link show how its file was opened.
    let is_output = |link: &fs::DirEntry| link.metadata().is_ok_and(|link| link.mode() & Mode::WUSR.bits() != 0);
    let links = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let outputs = links.take(DESCRIPTORS_MAX).filter(is_output);
    outputs.filter_map(|link| fs::read_link(link.path()).ok()).collect()
}

/// Our own write ends of other processes' inputs. While one is open, its readers see no end of input, whatever happens
/// to the real writer. Nothing is ever written to them.
#[derive(Default)]
pub(super) struct OpenInputs(BTreeMap<Pipe, OwnedFd>);

impl OpenInputs {
    /// Keeps the stdin of this process open, unless its writers have finished, as those of a here-document have. Such
    /// an input is complete, and its reader may as well finish, too.
    pub(super) fn add(&mut self, pid: u32, input: &Pipe) {
        let open = |access: OFlags| {
            let flags = access | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
            rustix::fs::open(format!("/proc/{pid}/fd/0"), flags, Mode::empty()).ok()
        };
        if !self.0.contains_key(input)
            && !open(OFlags::RDONLY).is_some_and(|read_end| has_no_writer(&read_end))
            && let Some(write_end) = open(OFlags::WRONLY)
        {
            self.0.insert(input.clone(), write_end);
        }
    }

    /// Closes all inputs except these.
    pub(super) fn keep_only(&mut self, needed: &BTreeSet<&Pipe>) {
        self.0.retain(|input, _| needed.contains(input));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this input is open and contains bytes that nobody has read yet.
    pub(super) fn has_unread(&self, input: &Pipe) -> bool {
        let unread = self.0.get(input).and_then(|end| rustix::io::ioctl_fionread(end).ok());
        unread.is_some_and(|bytes| bytes > 0)
    }
}

fn has_no_writer(read_end: &OwnedFd) -> bool {
    let mut polled = [PollFd::new(read_end, PollFlags::IN)];
    poll(&mut polled, Some(&Timespec::default())).is_ok() && polled[0].revents().contains(PollFlags::HUP)
}
