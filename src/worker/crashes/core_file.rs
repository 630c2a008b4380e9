//! Enables core files for servers, finds the one that the kernel wrote for a crash, and keeps them from filling the
//! disk.
//!
//! zhit manages core files only if its own soft limit is 0, which is Linux's default. Any other limit was set from
//! outside (`ulimit -c`, `LimitCORE=`, Docker), perhaps by someone who wants every file, so zhit then touches none. It
//! never touches the core file of a process that it did not start, either, such as a server's child. If those pile up,
//! all it can do is to stop enabling core files.

mod naming;

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use rustix::process::{Resource, Rlimit, getrlimit};
use tracing::warn;
use zhit_core::protocol::WorkerId;

use self::naming::{ENTRIES_MAX, Naming, PATTERN, Place, is_taken};
use crate::os::clock;
use crate::os::flood::may_log_line;
use crate::sync;

/// The maximum size of a core file. Other callers wait for a new server while the kernel writes it, which takes a
/// second or two at this size.
const CORE_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// The kernel writes the core file just before the process ends, so an older file belongs to another process.
const AGE_MAX: Duration = Duration::from_secs(5);

/// A file system may round the time of a change down by this much.
const TIME_STEP_MAX: Duration = Duration::from_secs(2);

/// A new server gets no core files while its directory holds this many that zhit may not delete.
const PILE_MAX: usize = 5;

/// How to choose a limit, and with it the duty to delete core files.
const SET_LIMIT: &str = "set a limit: ulimit -c unlimited, or LimitCORE=infinity in the unit";

/// The settings of the kernel and of this process. Tests pass their own.
struct System {
    naming: Result<Naming, String>,
    /// Servers inherit this limit unless zhit changes it.
    limit: Rlimit,
}

impl System {
    fn read() -> Self {
        Self {
            naming: Naming::read(),
            limit: getrlimit(Resource::Core),
        }
    }

    fn is_managed_by_zhit(&self) -> bool {
        self.limit.current == Some(0)
    }
}

/// What zhit decided about the core file of a server when it started.
#[derive(Clone, Debug)]
pub(super) struct Allowance {
    /// The server may lower it later, for example to protect keys in its memory.
    pub(super) limit: Rlimit,
    /// Why zhit has enabled no core file, if the reason may be gone by the time of the crash.
    obstacle: Option<String>,
    started_at: SystemTime,
}

/// A server that has just crashed.
pub(super) struct Crashed<'a> {
    pub(super) pid: u32,
    /// Its working directory.
    pub(super) dir: &'a Path,
    pub(super) allowance: &'a Allowance,
    /// Whether the kernel says that it wrote a core file.
    pub(super) has_core_file: bool,
}

/// The core file of a crash. zhit does not replace it while this value exists.
#[derive(Debug)]
pub(super) struct CoreFile {
    pub(super) path: PathBuf,
    /// Whether it stays after the next crash.
    pub(super) is_permanent: bool,
    _reading: Arc<()>,
}

/// The core files of a worker's servers.
pub(crate) struct CoreFiles {
    worker: WorkerId,
    /// Cloned while a core file is being read, so that a server that crashes on every start cannot occupy every CPU
    /// with debuggers.
    reading: Arc<()>,
    /// Where the last server ran. A start script may leave the directory in which zhit starts it.
    last_dir: Mutex<Option<PathBuf>>,
    /// The obstacle at the last start, so that it is logged once.
    obstacle: Mutex<Option<String>>,
}

impl CoreFiles {
    pub(super) fn new(worker: WorkerId) -> Self {
        Self {
            worker,
            reading: Arc::default(),
            last_dir: Mutex::default(),
            obstacle: Mutex::default(),
        }
    }

    /// Decides on the limit of a new server that starts in `dir`.
    pub(super) fn allow(&self, dir: &Path) -> Allowance {
        self.allow_on(&System::read(), dir)
    }

    fn allow_on(&self, system: &System, dir: &Path) -> Allowance {
        let mut limit = system.limit;
        let mut obstacle = None;
        let may_enable = match &system.naming {
            _ if !system.is_managed_by_zhit() || limit.maximum == Some(0) => false,
            Ok(Naming::Piped(_)) => true,
            Ok(Naming::Fixed(path)) => !is_taken(&dir.join(path)),
            Ok(Naming::WithPid(path)) => {
                obstacle = self.find_pile(dir, path);
                obstacle.is_none()
            }
            // zhit could not be sure which file belongs to which process.
            Ok(Naming::Pattern(_)) | Err(_) => false,
        };
        if may_enable {
            limit.current = Some(limit.maximum.unwrap_or(CORE_BYTES_MAX).min(CORE_BYTES_MAX));
        }
        let known = std::mem::replace(&mut *sync::lock(&self.obstacle), obstacle.clone());
        if let Some(obstacle) = obstacle.as_ref().filter(|_| obstacle != known) {
            warn!("new servers get no core files, so their crash reports will have no stacks: {obstacle}");
        }
        Allowance {
            limit,
            obstacle,
            started_at: clock::system_time() - TIME_STEP_MAX,
        }
    }

    /// Describes the core files that a server in `dir` would add to, if there are too many.
    fn find_pile(&self, dir: &Path, pattern: &Path) -> Option<String> {
        let last_dir = sync::lock(&self.last_dir).clone().filter(|last_dir| last_dir != dir);
        [Some(dir), last_dir.as_deref()].into_iter().flatten().find_map(|dir| {
            let place = Place::of(dir, pattern);
            let dir = std::path::absolute(&place.dir).unwrap_or_else(|_| place.dir.clone());
            let dir = dir.display();
            match place.count(PILE_MAX) {
                Some(..PILE_MAX) => None,
                Some(_) => Some(format!(
                    "{dir} holds {PILE_MAX} or more core files, perhaps because a server's child processes keep \
                     crashing; delete them, and run zhit reload"
                )),
                None => Some(format!(
                    "cannot count the core files in {dir}: it has more than {ENTRIES_MAX} entries; run the server in \
                     another directory"
                )),
            }
        })
    }

    /// Records the directory in which a server was running when it ended.
    pub(super) fn on_end(&self, dir: &Path) {
        *sync::lock(&self.last_dir) = Some(dir.to_owned());
    }

    /// Finds the core file of a crash, or explains why no stacks can be read. If zhit enabled the file, it is renamed
    /// or deleted, so that each worker keeps only one. Call this before the next server starts.
    pub(super) fn collect(&self, crashed: &Crashed<'_>) -> Result<CoreFile, String> {
        self.collect_on(&System::read(), crashed)
    }

    fn collect_on(&self, system: &System, crashed: &Crashed<'_>) -> Result<CoreFile, String> {
        let (place, mut path) = find(system, crashed)?;
        let has_own_name = !matches!(system.naming, Ok(Naming::Fixed(_)));
        let is_managed = system.is_managed_by_zhit();
        if !is_managed && has_own_name {
            warn_of_pile(&place);
        }
        // Unless each crash has its own file, another server may be writing to this one by now.
        let discard = |why: String| {
            if is_managed && has_own_name {
                let _ = fs::remove_file(&path);
            }
            Err(why)
        };
        if !crashed.has_core_file {
            return discard(format!(
                "the kernel could not finish the core file in {}",
                place.dir.display()
            ));
        }
        if is_managed && path.metadata().is_ok_and(|file| file.blocks() * 512 >= CORE_BYTES_MAX) {
            // The kernel truncated the file at the size limit, before it reached the stacks.
            let _ = fs::remove_file(path);
            return Err(format!(
                "the server used more than {} MiB of memory; to get larger core files, {SET_LIMIT}",
                CORE_BYTES_MAX >> 20
            ));
        }
        if Arc::strong_count(&self.reading) > 1 {
            return discard("zhit was still reading the core file of an earlier crash".to_owned());
        }
        let own = place.dir.join(format!("core.{}", self.worker));
        let is_renamed = is_managed && !is_taken(&own) && fs::rename(&path, &own).is_ok();
        if is_renamed {
            path = own;
        }
        Ok(CoreFile {
            path,
            is_permanent: has_own_name && !is_renamed,
            _reading: Arc::clone(&self.reading),
        })
    }
}

/// Finds the file that the kernel wrote for a crash, or explains why there is none.
fn find(system: &System, crashed: &Crashed<'_>) -> Result<(Place, PathBuf), String> {
    let Crashed {
        pid, dir, allowance, ..
    } = *crashed;
    if system.limit.maximum == Some(0) {
        let text = "core files are forbidden; raise the limit: ulimit -Hc unlimited, or LimitCORE=infinity in the unit";
        return Err(text.to_owned());
    }
    if let Some(obstacle) = &allowance.obstacle
        && !crashed.has_core_file
    {
        return Err(format!("zhit did not enable core files for this server: {obstacle}"));
    }
    let naming = system.naming.as_ref()?;
    let pattern = match naming {
        Naming::Piped(program) => return Err(keeper(program, pid)),
        Naming::Pattern(_) if system.is_managed_by_zhit() => {
            return Err(format!(
                "core files have unpredictable names ({PATTERN}), so zhit disables them; if you will delete them \
                 yourself, {SET_LIMIT}"
            ));
        }
        Naming::Fixed(pattern) | Naming::WithPid(pattern) | Naming::Pattern(pattern) => pattern,
    };
    let place = Place::of(dir, pattern);
    let recently = clock::system_time() - AGE_MAX;
    let found = match (naming, crashed.has_core_file) {
        (Naming::WithPid(_), true) => place.with_pid(pid, allowance.started_at),
        // The kernel may have given up halfway, on a full disk for example. But gcore uses the same name.
        (Naming::WithPid(_), false) if allowance.limit.current != Some(0) => place.with_pid(pid, recently),
        (_, false) => None,
        // The server may have changed its directory, and then a recent file with this name is the user's.
        (_, true) => place.newest(pid, recently).filter(|path| !is_taken(path)),
    };
    match found {
        Some(path) => Ok((place, path)),
        None if matches!(naming, Naming::Fixed(_)) && is_taken(&dir.join(pattern)) => Err(format!(
            "cannot write a core file: {} has its name; rename that, or run the server in another directory",
            dir.join(pattern).display()
        )),
        None => Err(format!(
            "the server left no core file in {}; it must be able to write there, and must not forbid core files itself",
            place.dir.display()
        )),
    }
}

/// Warns, from the second file on, that nobody deletes the core files.
fn warn_of_pile(place: &Place) {
    if place.count(2) != Some(1) && may_log_line(clock::now()) {
        warn!(
            "core files are piling up in {}: zhit keeps them all, because their size limit was set from outside; to \
             restore zhit's own limit, use docker run --ulimit core=0:-1 or ulimit -Sc 0, or remove LimitCORE= from \
             the unit",
            place.dir.display()
        );
    }
}

/// Explains where the core file is if the kernel passes it to a program.
fn keeper(program: &str, pid: u32) -> String {
    if program.ends_with("systemd-coredump") {
        format!("systemd keeps the core file; run: coredumpctl debug {pid}")
    } else {
        format!("{program} received the core file, as configured in {PATTERN}")
    }
}

#[cfg(test)]
mod tests;
