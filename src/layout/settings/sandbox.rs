//! The settings for a pool's sandbox.

use std::ffi::OsStr;
use std::path::{Component, Path, PathBuf};

use zhit_core::text::quoted;

use super::declaration::{Change, Group, Key, Listing, Role, Setting};
use super::field::{SettingKind, Syntax, list, switch, value};
use super::{Settings, Source};
use crate::layout::kind::Kind;
use crate::os::{closed_directory, start_dir, typed_path};

/// The values of `--allow-read` and the like.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allowed {
    /// Files and directories that may be read and executed. Relative paths are resolved against the worker's directory,
    /// as in its handler.
    pub read: Vec<PathBuf>,
    /// Files and directories that may also be changed.
    pub write: Vec<PathBuf>,
    /// Readable paths that appear at the same relative location in the private directory. Relative paths are resolved
    /// against the user's home directory.
    pub home: Vec<PathBuf>,
    /// Directories that may be listed, although their files cannot be opened.
    pub list: Vec<PathBuf>,
    /// The environment variables to pass in.
    pub env: Vec<String>,
    /// Whether the sandbox may use IPv4 and IPv6.
    pub network: bool,
    /// Whether attempts to change modes, owners and times appear to succeed. They never take effect.
    pub ignores_chmod: bool,
    /// The socket of a Python pool's keeper. Each server inherits a connection to it.
    pub keeper: Option<PathBuf>,
}

const GROUP: Group = Group {
    heading: Some("Sandbox"),
    roles: &[Role::Worker, Role::Serve, Role::Local],
    key: Key::Pool,
    belongs_to_handler: false,
};

pub(super) fn declarations() -> Vec<Setting> {
    vec![
        GROUP
            .setting("sandbox", Change::Restart, switch(|all| &mut all.has_sandbox))
            .listing(Listing::Short)
            .help("Run the program without your files, variables and network")
            .details(
                "This also covers its children and --on-broadcast. docs/sandbox.md states the exact guarantees.",
            ),
        GROUP
            .setting("allow_read", Change::Restart, list::<ExistingPath>("PATH", |all| &mut all.allowed.read))
            .help("Let the sandbox read and run this file, or anything under this directory")
            .details("A relative path also works in the private directory. You can repeat each --allow flag."),
        GROUP
            .setting("allow_write", Change::Restart, list::<ExistingPath>("PATH", |all| &mut all.allowed.write))
            .help("Like --allow-read, and the sandbox may also create, change and remove files there"),
        GROUP
            .setting("allow_home", Change::Restart, list::<ExistingPath>("PATH", |all| &mut all.allowed.home))
            .help("Make this path in your home directory readable at the same place in the sandbox's HOME")
            .details(
                "Programs look there for fonts, settings and models, as in ~/.fonts. A relative path is resolved against your home \
                 directory.",
            ),
        GROUP
            .setting("allow_env", Change::Restart, list::<VariableName>("NAME", |all| &mut all.allowed.env))
            .help("Pass this variable to the sandbox, besides PATH, LANG, LC_* and TZ"),
        GROUP
            .setting("allow_network", Change::Restart, switch(|all| &mut all.allowed.network))
            .help("Let the sandbox use IPv4 and IPv6, including connections to this host"),
        GROUP
            .setting("ignore_chmod", Change::Restart, switch(|all| &mut all.allowed.ignores_chmod))
            .help("Make changes to file modes, owners and timestamps in the sandbox succeed without any effect")
            .details("Without this flag they fail, and so do unzip, tar and 7z."),
        GROUP
            .setting("allow_list", Change::Restart, list::<PathBuf>("DIR", |all| &mut all.allowed.list))
            .key(Key::Nowhere)
            .listing(Listing::Hidden)
            .requires(&["sandbox"])
            .help("For the keeper of a `zhit.Pool`: a directory that imports may list"),
        GROUP
            .setting("keeper_socket", Change::Restart, value::<PathBuf>("PATH", |all| &mut all.allowed.keeper))
            .key(Key::Nowhere)
            .listing(Listing::Hidden)
            .requires(&["sandbox"])
            .help("For the same keeper: each server inherits a connection to this socket"),
    ]
}

impl Settings {
    /// What the sandbox allows, or `None` if there is no sandbox.
    pub fn sandbox(&self) -> Option<&Allowed> {
        self.has_sandbox.then_some(&self.allowed)
    }

    /// Whether any setting of the sandbox is set.
    pub fn mentions_sandbox(&self) -> bool {
        self.has_sandbox || self.allowed != Allowed::default()
    }

    /// # Errors
    /// If something is allowed although there is no sandbox.
    pub fn check_needs_no_sandbox(&self, source: Source) -> Result<(), String> {
        if self.has_sandbox {
            return Ok(());
        }
        let Some(first) = self.given().find(|setting| setting.flag.heading == GROUP.heading) else {
            return Ok(());
        };
        Err(match source {
            Source::Flags => format!("--{} needs a sandbox: add --sandbox", first.flag.long),
            Source::Layout if self.allowed.ignores_chmod => {
                "\"ignore_chmod\" needs a sandbox: add sandbox: true".to_owned()
            }
            Source::Layout => "the keys that begin with \"allow\" need a sandbox: add sandbox: true".to_owned(),
        })
    }
}

impl Allowed {
    /// # Errors
    /// If a worker in this directory, on this host, cannot grant these rights.
    pub fn check_here(&self) -> Result<(), String> {
        for (verb, paths) in [("read", &self.read), ("write", &self.write)] {
            for path in paths {
                let whole = start_dir().join(path);
                if let Err(error) = whole.metadata() {
                    let why = match closed_directory(&whole) {
                        Some(closed) => format!(
                            "this user may not enter the directory {}; grant access",
                            closed.display()
                        ),
                        None => format!("{error}; create it"),
                    };
                    let path = path.display();
                    return Err(format!(
                        "cannot let the sandbox {verb} {path}: {why}, or correct the path"
                    ));
                }
            }
        }
        self.check_write().map_err(|(_, cause)| cause.to_owned())
    }

    /// # Errors
    /// The index of a path in `write` that no worker accepts on any host, and the reason.
    pub(in crate::layout) fn check_write(&self) -> Result<(), (usize, &'static str)> {
        let is_current_dir = |path: &PathBuf| path.components().eq([Component::CurDir]);
        let Some(index) = self.write.iter().position(is_current_dir) else {
            return Ok(());
        };
        let cause = "cannot let the sandbox write \".\": it starts in a private directory, so its new files would be lost; name a \
                     subdirectory, or an absolute path";
        Err((index, cause))
    }

    /// The names of the paths in `home`, relative to the user's home directory `dir`.
    ///
    /// # Errors
    /// If a path is not below this directory, or does not exist.
    pub fn names_in_home(&self, dir: &Path) -> Result<Vec<PathBuf>, String> {
        let name_of = |path: &PathBuf| {
            let parts = path.trim_prefix(dir).components();
            let name: PathBuf = parts.filter(|part| *part != Component::CurDir).collect();
            let is_below = name.components().all(|part| matches!(part, Component::Normal(_)));
            let why = if !is_below || name.as_os_str().is_empty() {
                let dir = dir.display();
                format!("it is not below the home directory {dir}; write a path such as .fonts")
            } else if let Err(error) = dir.join(&name).metadata() {
                format!("{error}; create {}, or correct the path", dir.join(name).display())
            } else {
                return Ok(name);
            };
            Err(format!(
                "cannot let the sandbox read {} in its HOME: {why}",
                path.display()
            ))
        };
        self.home.iter().map(name_of).collect()
    }
}

/// The path of an existing file or directory.
struct ExistingPath;

impl Kind for ExistingPath {
    type Value = PathBuf;
    const EXPECTED: &'static str = PathBuf::EXPECTED;
    const IS_LITERAL: bool = true;

    fn parse(text: &str) -> Result<PathBuf, String> {
        PathBuf::parse(text)
    }
}

impl SettingKind for ExistingPath {
    const SYNTAX: Syntax = Syntax::ExistingPath;

    fn read_flag(text: &OsStr) -> Result<PathBuf, String> {
        Ok(typed_path(text.to_owned()))
    }

    fn describe(value: &PathBuf) -> String {
        PathBuf::describe(value)
    }
}

/// The name of an environment variable.
struct VariableName;

impl Kind for VariableName {
    type Value = String;
    const EXPECTED: &'static str = "the name of a variable, such as OMP_NUM_THREADS";

    fn parse(text: &str) -> Result<String, String> {
        // The value may be a secret, so the error does not repeat it.
        if let Some((name, _)) = text.split_once('=') {
            return Err(format!(
                "write only the name {}, and set this variable for zhit",
                quoted(name)
            ));
        }
        if text.is_empty() || text.contains(|char: char| char.is_whitespace() || "$*,\0".contains(char)) {
            return Err(format!("invalid name {}: write {}", quoted(text), Self::EXPECTED));
        }
        Ok(text.to_owned())
    }
}

impl SettingKind for VariableName {
    fn describe(value: &String) -> String {
        value.clone()
    }
}
