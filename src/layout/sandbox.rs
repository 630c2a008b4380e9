//! The rights of a pool's sandbox, besides its defaults.

use std::path::{Component, Path, PathBuf};

use zhit_core::text::quoted;

use super::handler::{Handler, Server, ServerSource};
use super::kind::Kind;

/// The values of `--allow-read` and the like.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allowed {
    /// Files and directories to read and run. Relative paths begin in the worker's directory, as in its handler.
    pub read: Vec<PathBuf>,
    /// Files and directories to change, too.
    pub write: Vec<PathBuf>,
    /// Paths to read, at the same place below the private directory. Relative paths begin in the user's home directory.
    pub home: Vec<PathBuf>,
    /// Directories whose files stay closed, but may be listed.
    pub list: Vec<PathBuf>,
    /// The names of variables.
    pub env: Vec<String>,
    /// Whether it may use IPv4 and IPv6.
    pub network: bool,
    /// Whether changes of modes, owners and times report success. They never take place.
    pub ignores_chmod: bool,
    /// The socket of a Python pool's keeper. Each server inherits a connection to it.
    pub keeper: Option<PathBuf>,
}

impl Allowed {
    /// The sandbox of a pool with these keys, and with this value of the key `sandbox`.
    pub(super) fn of_pool(self, is_on: Option<bool>, handler: &Handler) -> Result<Option<Self>, String> {
        match is_on {
            Some(true) => handler.check_sandbox().map(|()| Some(self)),
            None if self.ignores_chmod => Err("\"ignore_chmod\" needs a sandbox: add sandbox: true".to_owned()),
            None if self != Self::default() => {
                Err("the keys that begin with \"allow\" need a sandbox: add sandbox: true".to_owned())
            }
            None | Some(false) => Ok(None),
        }
    }

    /// All that one of the two allows.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            read: [self.read, other.read].concat(),
            write: [self.write, other.write].concat(),
            home: [self.home, other.home].concat(),
            list: [self.list, other.list].concat(),
            env: [self.env, other.env].concat(),
            network: self.network || other.network,
            ignores_chmod: self.ignores_chmod || other.ignores_chmod,
            keeper: self.keeper.or(other.keeper),
        }
    }

    /// The names of the paths in `home`, relative to the user's home directory `dir`.
    ///
    /// # Errors
    /// If a path is not below this directory, or does not exist.
    pub fn names_in_home(&self, dir: &Path) -> Result<Vec<PathBuf>, String> {
        let name_of = |path: &PathBuf| {
            let parts = path.strip_prefix(dir).unwrap_or(path).components();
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

impl Handler {
    /// The [`Command`](Self::Command) or [`Shell`](Self::Shell) that it starts; `None`: it starts no program.
    pub fn started_program(&self) -> Option<&Self> {
        match self {
            Self::Command(_) | Self::Shell(_) => Some(self),
            Self::Coprocess { program, .. }
            | Self::Server(Server {
                source: ServerSource::Started { program, .. },
                ..
            }) => Some(program),
            _ => None,
        }
    }

    /// # Errors
    /// If zhit does not start this handler, and so cannot put it into a sandbox.
    pub fn check_sandbox(&self) -> Result<(), String> {
        let why = match self {
            Self::Builtin(builtin) => format!("the builtin {builtin} is part of zhit; name a program"),
            Self::Server(server) if server.address().is_some() => {
                "zhit only connects to this server; let zhit start it".to_owned()
            }
            _ => return Ok(()),
        };
        Err(format!("cannot use a sandbox: {why}, or remove the sandbox"))
    }
}

/// The name of an environment variable.
pub struct VariableName;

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
