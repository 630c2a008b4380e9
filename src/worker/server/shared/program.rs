//! The program of a native server, kept open so that it can start again after another release has been installed.
//! `core/src/fleet/programs.rs` decides when it does.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::os::fd::{AsRawFd as _, OwnedFd, RawFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use rustix::fs::{Mode, OFlags};

use crate::layout::{Server, ServerSource};
use crate::os::{path_in, start_dir};
use crate::sandbox::{PinnedPaths, Sandbox};
use crate::worker::handler;
use crate::worker::process::info::ProcessInfo;
use crate::worker::process::memory::LoanMemory;

/// The paths of executable mappings that hold generated code instead of a library.
const NO_LIBRARIES: [&str; 3] = ["/memfd:", "/dev/", "/SYSV"];

/// Identifies a file and its contents. `cp` keeps the inode, so the time is needed too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileId {
    device: u64,
    inode: u64,
    modified: Option<SystemTime>,
}

impl FileId {
    fn of(path: &Path) -> Option<Self> {
        let metadata: Metadata = fs::metadata(path).ok()?;
        Some(Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            modified: metadata.modified().ok(),
        })
    }

    /// The file that this server's command would start now; `None` if it is missing, or the server has an address.
    pub(crate) fn installed(server: &Server) -> Option<Self> {
        let ServerSource::Started { program, .. } = &server.source else {
            return None;
        };
        let command = handler::command_of(program).ok()?;
        Self::of(&path_in(start_dir(), command.get_program())?)
    }
}

/// The files with which a process started. The paths may lead elsewhere by the time that it works.
pub(crate) struct InstalledProgram {
    server: Arc<Server>,
    file: FileId,
    dir: OwnedFd,
    paths: Option<PinnedPaths>,
}

impl InstalledProgram {
    /// Call this just before the start.
    pub(crate) fn new(server: &Arc<Server>, file: FileId, sandbox: Option<&Sandbox>) -> Option<Self> {
        Some(Self {
            server: Arc::clone(server),
            file,
            dir: open(start_dir())?,
            paths: sandbox.map(Sandbox::pin_paths).transpose().ok()?,
        })
    }

    /// Opens the program of a process that has finished its setup. Returns `None` unless that is a native server which
    /// runs the installed file itself, because a script or a wrapper would load the new release.
    pub(crate) fn keep(self, process: &ProcessInfo) -> Option<KeptProgram> {
        if !process.memory.as_ref().is_some_and(LoanMemory::is_native) {
            return None;
        }
        let kept = KeptProgram {
            executable: open(Path::new(&format!("/proc/{}/exe", process.pid)))?,
            libraries: libraries_of(process.pid)?,
            broken_by: OnceLock::new(),
            installed: self,
        };
        kept.is_intact().then_some(kept)
    }
}

/// A program that has worked.
pub(crate) struct KeptProgram {
    installed: InstalledProgram,
    executable: OwnedFd,
    libraries: BTreeMap<String, Library>,
    /// The path of a library that had changed when a start failed.
    broken_by: OnceLock<String>,
}

impl KeptProgram {
    /// Its arguments and settings.
    pub(crate) const fn server(&self) -> &Arc<Server> {
        &self.installed.server
    }

    pub(crate) const fn file(&self) -> FileId {
        self.installed.file
    }

    pub(crate) fn executable(&self) -> RawFd {
        self.executable.as_raw_fd()
    }

    /// A path of the executable that is valid in this process.
    pub(crate) fn path(&self) -> PathBuf {
        path_of(&self.executable)
    }

    /// A path of its working directory that is valid in this process, and in a child until it executes its program.
    pub(crate) fn dir(&self) -> PathBuf {
        path_of(&self.installed.dir)
    }

    /// The paths of its sandbox.
    pub(crate) const fn paths(&self) -> Option<&PinnedPaths> {
        self.installed.paths.as_ref()
    }

    /// Whether the executable is unchanged. The kernel lets `cp` overwrite it while no process runs it.
    fn is_intact(&self) -> bool {
        FileId::of(&self.path()) == Some(self.installed.file)
    }

    /// A process of this program has ended before it worked, perhaps because the loader has refused a new library.
    pub(crate) fn on_failed_start(&self) {
        let mut libraries = self.libraries.iter();
        if let Some((path, _)) = libraries.find(|(path, library)| modified(path) != library.modified) {
            self.broken_by.get_or_init(|| path.clone());
        }
    }

    /// Why this program must not start again, if that is so.
    pub(crate) fn defect(&self) -> Option<String> {
        if self.is_intact() {
            self.broken_by.get().map(|path| describe_change(path))
        } else {
            Some("its file was overwritten".to_owned())
        }
    }

    /// Checks that a new process of this program has loaded only the libraries that the program has worked with. With
    /// others, it could misread their structures and return wrong results.
    pub(crate) fn check_libraries(&self, pid: u32) -> Result<(), String> {
        let loaded = libraries_of(pid).ok_or("its libraries cannot be listed")?;
        let is_known = |library: &Library| self.libraries.values().any(|known| known == library);
        match loaded.iter().find(|(_, library)| !is_known(library)) {
            Some((path, _)) => Err(describe_change(path)),
            None => Ok(()),
        }
    }
}

fn describe_change(library: &str) -> String {
    format!("its library {} has changed", zhit_core::text::one_line(library))
}

fn modified(path: &str) -> Option<SystemTime> {
    FileId::of(Path::new(path))?.modified
}

/// A file that a process has mapped as code.
#[derive(PartialEq, Eq)]
struct Library {
    /// As the memory map shows them. In an overlay file system, stat(2) may report other numbers.
    device: String,
    inode: String,
    /// `None` if the file has been deleted.
    modified: Option<SystemTime>,
}

/// The libraries of a process by path, or `None` if it has ended or hides them.
fn libraries_of(pid: u32) -> Option<BTreeMap<String, Library>> {
    let maps = fs::read(format!("/proc/{pid}/maps")).ok()?;
    // Read second, because this fails for a process whose map was empty or cut short by its exit.
    let executable = fs::read_link(format!("/proc/{pid}/exe")).ok()?;
    let maps = String::from_utf8_lossy(&maps);
    let libraries = maps.lines().filter_map(library_in);
    Some(
        libraries
            .filter(|(path, _)| *path != executable.to_string_lossy())
            .collect(),
    )
}

/// Reads one line of a memory map.
fn library_in(line: &str) -> Option<(String, Library)> {
    let [_, rights, _, device, inode, path] = line.splitn(6, ' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let path = path.trim_start();
    if !rights.contains('x') || !path.starts_with('/') || NO_LIBRARIES.iter().any(|start| path.starts_with(start)) {
        return None;
    }
    let library = Library {
        device: device.to_owned(),
        inode: inode.to_owned(),
        modified: modified(path),
    };
    Some((path.to_owned(), library))
}

fn open(path: &Path) -> Option<OwnedFd> {
    rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()
}

fn path_of(file: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}
