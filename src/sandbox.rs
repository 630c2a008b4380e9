//! The sandbox of a worker's programs (docs/sandbox.md). This module chooses their paths and variables, and gives each
//! process a private directory. `os/confinement.rs` makes the kernel enforce it.

mod doubts;
mod exposure;
mod granted;
mod paths;
mod resolved;
mod sqlite;

use std::ffi::OsStr;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Once, OnceLock, Weak};

use rustix::fs::{Access, access};
use tracing::warn;
use zhit_core::text::{SANDBOX_HINT, one_line};

pub use self::exposure::{OwnFiles, check_exposure};
pub use self::granted::Granted;
use self::paths::Link;
use self::resolved::Resolved;
use self::sqlite::ReservedNumber;
use crate::layout::{Allowed, Handler, PlaceInCluster};
use crate::os::confinement::{Confinement, Grant, Guards, PathGrant};
use crate::os::spawn::{FIRST_OTHER_FD, KEEPER_VARIABLE};
use crate::os::{path_of, remove_tree, signals, start_dir};
use crate::runtime::{RuntimePath, TemporaryBase, with_space};
use crate::sync;

/// A sandbox inherits these variables, and each variable that begins with `LC_`.
const VARIABLES: [&str; 3] = ["PATH", "LANG", "TZ"];

/// The default location of the private directories. Unlike /tmp, it is on disk, so files stored there use no memory.
const ON_DISK: &str = "/var/tmp";

/// The directory below which every worker of this environment creates its private directories.
fn parent_of_homes() -> PathBuf {
    if std::env::var_os("TMPDIR").is_none() && access(ON_DISK, Access::WRITE_OK).is_ok() {
        ON_DISK.into()
    } else {
        std::env::temp_dir()
    }
}

/// The sandbox of a worker.
#[derive(Debug)]
pub struct Sandbox {
    allowed: Allowed,
    guards: Guards,
    system: Arc<[PathBuf]>,
    /// The user's home directory; empty if it is unknown.
    user_home: PathBuf,
    /// The paths of `allowed.home`, relative to the home directory.
    in_home: Vec<PathBuf>,
    /// The directory that contains `base`.
    parent: PathBuf,
    /// The directory that contains the private directories.
    base: Mutex<Arc<TemporaryBase>>,
    homes: AtomicU64,
    /// The descriptor number at which a template keeps its private directory open. `None` if the program may choose
    /// SQLite's directory itself, or if the limit on open files is too low.
    home_fd: Option<ReservedNumber>,
    has_advised: Once,
    /// The grants of the lasting processes that have started since the last reload.
    watched: Mutex<Vec<Weak<Granted>>>,
}

/// Everything that one process needs to enter the sandbox. Keep it until the process has started.
#[derive(Debug)]
pub struct SandboxEntry {
    /// The sandbox's rules. They are taken out of here when the process starts.
    pub confinement: Option<Confinement>,
    /// Its private directory.
    pub home: Arc<Home>,
    keeper: Option<OwnedFd>,
}

impl SandboxEntry {
    /// The connection to the keeper of a Python pool.
    pub fn keeper(&self) -> Option<BorrowedFd<'_>> {
        self.keeper.as_ref().map(OwnedFd::as_fd)
    }

    /// The Landlock ruleset, or `None` once it has been taken to start the process.
    pub fn ruleset(&self) -> Option<BorrowedFd<'_>> {
        self.confinement.as_ref().map(Confinement::ruleset)
    }
}

/// How a process is related to the processes in other private directories.
#[derive(Clone, Copy, Debug)]
pub enum Role<'a> {
    /// A handler's program, which is unrelated to them.
    Program {
        /// The directory against which relative paths are resolved.
        dir: &'a Path,
        /// Another directory in which it may write.
        scratch: &'a Path,
        /// Whether it may be running when a later request arrives.
        outlives_request: bool,
    },
    /// The server is unrelated to them.
    Alone,
    /// The server is a template. It may use all private directories, because its copies can only narrow the rules that
    /// they inherit.
    Template,
    /// The server is a copy. It may read its template's directory, and uses the paths that the template resolved.
    CopyOf(&'a Home),
    /// The server runs this program of an older release, and uses the paths that the release had.
    Kept(&'a Path, &'a PinnedPaths),
}

/// The targets that the allowed paths had at some time. A link to the current release may have been switched since.
#[derive(Debug)]
pub struct PinnedPaths(Arc<Resolved>);

impl Sandbox {
    /// Prepares the sandbox of this handler, and warns of probable mistakes. `runtime`: the runtime directory.
    ///
    /// # Errors
    /// If this system cannot enforce it, a path of `--allow-home` is unusable, or the sandbox would reach zhit's own
    /// files.
    pub fn new(
        allowed: &Allowed,
        handler: &Handler,
        place: &PlaceInCluster,
        runtime: &RuntimePath,
    ) -> Result<Self, String> {
        let guards = Guards::new(allowed.network, allowed.ignores_chmod);
        let guards = guards.map_err(|why| format!("cannot use a sandbox: {why}"))?;
        let user_home = std::env::home_dir().filter(|dir| dir.is_absolute()).unwrap_or_default();
        if user_home.as_os_str().is_empty() && !allowed.home.is_empty() {
            return Err(
                "cannot give the sandbox access to your home directory: its location is unknown; set HOME".to_owned(),
            );
        }
        let in_home = allowed.names_in_home(&user_home)?;
        let own = OwnFiles {
            key: place.key.as_ref().map(|(file, _)| file.as_path()),
            runtime: runtime.path(),
            layout: place.layout_file(),
        };
        check_exposure(allowed, own)?;
        let parent = parent_of_homes();
        let base = parent
            .canonicalize()
            .and_then(|parent| Ok((with_space(runtime, || TemporaryBase::for_sandboxes(&parent))?, parent)));
        let (base, parent) = base.map_err(|error| {
            let parent = parent.display();
            format!("cannot create the sandbox's directory in {parent}: {error}; set TMPDIR to a writable directory")
        })?;
        let home_fd = if sqlite::may_redirect(allowed) {
            ReservedNumber::new().ok()
        } else {
            None
        };
        let sandbox = Self {
            allowed: allowed.clone(),
            guards,
            system: paths::of_system(allowed.network).into(),
            user_home,
            in_home,
            parent,
            base: Mutex::new(Arc::new(base)),
            homes: AtomicU64::new(0),
            home_fd,
            has_advised: Once::new(),
            watched: Mutex::default(),
        };
        sandbox.check_links()?;
        for doubt in doubts::of(&sandbox, handler) {
            // `zhit client --local` has no log.
            if tracing::dispatcher::has_been_set() {
                warn!("{doubt}");
            } else {
                crate::term::note(&format_args!("client: {doubt}"));
            }
        }
        Ok(sandbox)
    }

    /// Sets up a new command to start in a fresh private directory with only the allowed variables. Variables that are
    /// added later are passed through.
    ///
    /// # Errors
    /// A system error, as a message for the user.
    pub fn enclose(&self, command: &mut Command, role: Role<'_>) -> Result<SandboxEntry, String> {
        let mut enclose = || {
            let home = self.new_home(role, command.get_program())?;
            let mut sandbox_entry = self.enclose_in(Arc::clone(&home), command, self.further_grants(role, &home))?;
            if let Some(number) = home.fd {
                command.env(sqlite::VARIABLE, sqlite::path_of(number));
            }
            if let Some(socket) = &self.allowed.keeper {
                let keeper = rustix::io::fcntl_dupfd_cloexec(UnixStream::connect(socket)?, FIRST_OTHER_FD)?;
                command.env(KEEPER_VARIABLE, keeper.as_raw_fd().to_string());
                sandbox_entry.keeper = Some(keeper);
            }
            Ok(sandbox_entry)
        };
        enclose().map_err(|error: io::Error| {
            let parent = self.parent.display();
            format!("cannot prepare a sandbox in {parent}: {error}")
        })
    }

    fn further_grants(&self, role: Role<'_>, home: &Home) -> Vec<PathGrant> {
        match role {
            Role::Program { scratch, .. } => vec![Grant::Write.for_path(scratch)],
            Role::Alone => Vec::new(),
            Role::Template => Vec::from_iter(home.path.parent().map(|base| Grant::Write.for_path(base))),
            Role::CopyOf(template) => vec![Grant::Read.for_path(&template.path)],
            Role::Kept(program, _) => {
                // An absolute path leads to its present target, whichever release opens it.
                let present = Resolved::new(&self.allowed, &self.paths_in_home(), &home.resolved.dir);
                let grants = home.resolved.grants_from(&present);
                grants.chain([Grant::Read.for_path(program)]).collect()
            }
        }
    }

    /// Resolves the allowed paths now, for servers that start later.
    ///
    /// # Errors
    /// If the working directory is unknown.
    pub fn pin_paths(&self) -> io::Result<PinnedPaths> {
        self.resolve(start_dir()).map(PinnedPaths)
    }

    /// Names a path that running processes are denied until a reload, if there is one.
    pub fn advise_reload(&self) -> Option<String> {
        let watched: Vec<_> = sync::lock(&self.watched).iter().filter_map(Weak::upgrade).collect();
        let path = watched.iter().find_map(|granted| granted.lost_until_reload())?;
        let fix = if self.allowed.keeper.is_some() {
            "restart the pool"
        } else {
            "run zhit reload"
        };
        let path = one_line(&path.to_string_lossy()).to_string();
        Some(format!(
            "{path} was replaced, and the sandbox cannot read the new one; {fix}"
        ))
    }

    /// A reload replaces the processes that are running now, so their lost paths need no more advice.
    pub fn on_reload(&self) {
        sync::lock(&self.watched).clear();
    }

    /// Records what a process is about to be granted.
    fn watch(&self, resolved: &Arc<Resolved>, program: &OsStr, is_template: bool) -> Arc<Granted> {
        let program = path_of(&resolved.locate(program));
        let (resolved, system) = (Arc::clone(resolved), Arc::clone(&self.system));
        let granted = Arc::new(Granted::new(resolved, system, program.as_deref(), is_template));
        let mut watched = sync::lock(&self.watched);
        watched.retain(|other| other.strong_count() > 0);
        watched.push(Arc::downgrade(&granted));
        granted
    }

    /// Like [`enclose`](Self::enclose), for a debugger that reads the core file in a server's `home`.
    ///
    /// # Errors
    /// A system error.
    pub fn enclose_debugger(&self, command: &mut Command, home: &Arc<Home>) -> io::Result<SandboxEntry> {
        self.enclose_in(Arc::clone(home), command, Vec::new())
    }

    /// The directory that contains the private directories.
    pub fn parent(&self) -> &Path {
        &self.parent
    }

    /// Returns a function that removes the private directories that are left over, including those of dead workers.
    pub fn sweep(&self) -> impl FnOnce() + Send + use<> {
        let base = Arc::clone(&sync::lock(&self.base));
        move || base.sweep_sandboxes()
    }

    /// Removes all private directories, as dropping the sandbox would. A crash report's thread may still hold it when
    /// the worker exits.
    pub fn remove_directories(&self) {
        let base = sync::lock(&self.base);
        if base.is_in_place() {
            // If this fails, the next worker cleans up.
            let _ = remove_tree(base.path());
        }
    }

    /// The current base. If a cleaner has removed it, this creates another one.
    fn base(&self) -> io::Result<Arc<TemporaryBase>> {
        let mut base = sync::lock(&self.base);
        if !base.is_in_place() {
            *base = Arc::new(TemporaryBase::for_sandboxes_again(&self.parent)?);
        }
        Ok(Arc::clone(&base))
    }

    fn relative_links<'a>(&self, dir: &'a Path) -> Vec<Link<'a>> {
        paths::links(self.allowed.read.iter().chain(&self.allowed.write), dir)
    }

    /// The private directory is both the working directory and `HOME`, so two allowed paths may need the same name in
    /// it.
    fn check_links(&self) -> Result<(), String> {
        if self.in_home.is_empty() || start_dir().canonicalize().ok() == self.user_home.canonicalize().ok() {
            return Ok(());
        }
        for (relative, _) in self.relative_links(start_dir()) {
            let overlaps = |name: &&PathBuf| name.starts_with(&relative) || relative.starts_with(name);
            if let Some(name) = self.in_home.iter().find(overlaps) {
                let (relative, name) = (relative.display(), name.display());
                return Err(format!(
                    "cannot let the sandbox use both {relative} and ~/{name}: its working directory is also its HOME; allow \
                     {relative} by its absolute path"
                ));
            }
        }
        Ok(())
    }

    fn paths_in_home(&self) -> Vec<PathBuf> {
        self.in_home.iter().map(|name| self.user_home.join(name)).collect()
    }

    fn resolve(&self, dir: &Path) -> io::Result<Arc<Resolved>> {
        let dir = std::path::absolute(dir)?;
        Ok(Arc::new(Resolved::new(&self.allowed, &self.paths_in_home(), &dir)))
    }

    fn new_home(&self, role: Role<'_>, program: &OsStr) -> io::Result<Arc<Home>> {
        let resolved = match role {
            Role::Program { dir, .. } => self.resolve(dir)?,
            Role::Alone | Role::Template => self.resolve(start_dir())?,
            Role::CopyOf(template) => Arc::clone(&template.resolved),
            Role::Kept(_, paths) => Arc::clone(&paths.0),
        };
        let base = self.base()?;
        let path = base.path().join(self.homes.fetch_add(1, Ordering::Relaxed).to_string());
        DirBuilder::new().mode(0o700).create(&path)?;
        let mut home = Home::new(path, &base, Arc::clone(&resolved));
        match role {
            Role::Program { outlives_request, .. } if !outlives_request => {}
            Role::Program { .. } | Role::Alone | Role::Kept(..) => {
                home.granted = Some(self.watch(&resolved, program, false));
            }
            Role::Template => {
                home.granted = Some(self.watch(&resolved, program, true));
                home.fd = self.home_fd.as_ref().map(ReservedNumber::get);
            }
            Role::CopyOf(template) => {
                home.granted.clone_from(&template.granted);
                home.program.clone_from(&template.program);
            }
        }
        let pins_targets = matches!(role, Role::Template | Role::CopyOf(_) | Role::Kept(..));
        // Like a working directory, these links stay in their release when a link to the latest one is switched.
        let mut links = self.relative_links(&resolved.dir);
        links.extend(self.in_home.iter().map(|name| (name.clone(), self.user_home.as_path())));
        for (name, dir) in paths::outermost(links) {
            let link = home.path.join(&name);
            link.parent().map_or(Ok(()), fs::create_dir_all)?;
            let path = std::path::absolute(dir.join(name))?;
            let pinned = pins_targets.then(|| resolved.target_of(&path, &self.system));
            symlink(pinned.flatten().unwrap_or(&path), link)?;
        }
        Ok(Arc::new(home))
    }

    fn enclose_in(&self, home: Arc<Home>, command: &mut Command, further: Vec<PathGrant>) -> io::Result<SandboxEntry> {
        let resolved = &home.resolved;
        if command.get_program().as_encoded_bytes().contains(&b'/') {
            let mut absolute = Command::new(resolved.locate(command.get_program()));
            absolute.args(command.get_args());
            *command = absolute;
        }
        // Remove the variables one by one, because `os/exec.rs` cannot tell that `env_clear` was called.
        for (name, _) in std::env::vars_os().filter(|(name, _)| !self.passes(name)) {
            command.env_remove(name);
        }
        let path = &home.path;
        command
            .current_dir(path)
            .env("HOME", path)
            .env("TMPDIR", path)
            .env("ZHIT_SANDBOX", "1");

        // The first program to run in this directory is the server. Keep it readable, because a debugger needs its
        // symbols.
        let program = path_of(command.get_program()).and_then(|path| resolved.resolve(&path));
        let programs = [program.clone(), home.program.get_or_init(|| program).clone()];
        let mut grants: Vec<_> = self.system.iter().map(|path| Grant::Read.for_path(path)).collect();
        grants.push(Grant::Write.for_path(path));
        grants.push(Grant::Write.for_path("/dev/null"));
        grants.extend(further);
        for program in programs.into_iter().flatten() {
            grants.push(Grant::Read.for_path(program));
        }
        grants.extend(resolved.grants());
        Ok(SandboxEntry {
            confinement: Some(self.guards.confine(&grants)?),
            home,
            keeper: None,
        })
    }

    fn passes(&self, variable: &OsStr) -> bool {
        let mut names = VARIABLES.into_iter().chain(self.allowed.env.iter().map(String::as_str));
        variable.as_encoded_bytes().starts_with(b"LC_") || names.any(|name| variable == name)
    }

    /// Logs the advice of [`explain`] once, for failures whose message comes from the server.
    pub fn explain_in_log(&self) {
        if self.allowed.keeper.is_none() {
            self.has_advised
                .call_once(|| warn!("the server has failed a request; {SANDBOX_HINT}"));
        }
    }
}

/// Adds a hint to a failure message that the `sandbox` may be the cause. Python pools give their own advice.
pub fn explain(sandbox: Option<&Arc<Sandbox>>, failure: String) -> String {
    match sandbox.filter(|sandbox| sandbox.allowed.keeper.is_none()) {
        Some(_) if failure.is_empty() => SANDBOX_HINT.to_owned(),
        Some(_) => format!("{failure}; {SANDBOX_HINT}"),
        None => failure,
    }
}

/// The private directory of a process and its children. Dropping it removes the directory.
#[derive(Debug)]
pub struct Home {
    path: PathBuf,
    base: Weak<TemporaryBase>,
    program: OnceLock<Option<PathBuf>>,
    resolved: Arc<Resolved>,
    granted: Option<Arc<Granted>>,
    fd: Option<RawFd>,
}

impl Home {
    fn new(path: PathBuf, base: &Arc<TemporaryBase>, resolved: Arc<Resolved>) -> Self {
        let base = Arc::downgrade(base);
        let program = OnceLock::new();
        Self {
            path,
            base,
            program,
            resolved,
            granted: None,
            fd: None,
        }
    }

    /// Its absolute path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// What its process was granted; `None` if that serves only one request.
    pub const fn granted(&self) -> Option<&Arc<Granted>> {
        self.granted.as_ref()
    }

    /// For a template, the descriptor number at which it must keep this directory open. In each copy, the same
    /// descriptor refers to the copy's own directory.
    pub const fn fd(&self) -> Option<RawFd> {
        self.fd
    }

    /// Whether the parent of the private directories is still there. A cleaner may have removed it.
    pub fn is_in_place(&self) -> bool {
        self.base.upgrade().is_some_and(|base| base.is_in_place())
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        // After a cleaner has removed the base, this path may lead to the files of another user.
        let Some(base) = self.base.upgrade().filter(|base| base.is_in_place()) else {
            return;
        };
        if fs::remove_dir(&self.path).is_err() {
            // Removing many or large files would block the loop for too long (rule A1).
            let (removals, path) = (Arc::clone(base.failed_removals()), self.path.clone());
            if signals::spawn("remover", move || _ = removals.remove(&path)).is_err() {
                base.failed_removals().add(&self.path);
            }
        }
    }
}
