//! The flags of a sandbox, for `zhit worker`, `zhit serve` and `zhit client --local`.

use std::path::{Component, PathBuf};

use clap::Args;

use crate::cli::values;
use crate::layout::{Allowed, Handler, Kind as _, VariableName};
use crate::os::start_dir;

/// Heading in help.
const SANDBOX: &str = "Sandbox";

#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(in crate::cli) struct SandboxArgs {
    /// Run the program without your files, variables and network
    ///
    /// It can read the system's programs and libraries, and write to a private directory, in which it starts. The same applies to every
    /// process it starts and to the command that answers broadcasts. docs/sandbox.md states the exact guarantees.
    #[arg(long, help_heading = SANDBOX)]
    sandbox: bool,
    /// Let the sandbox read and run this file, or anything under this directory
    ///
    /// A relative path also works in the private directory. You can repeat each --allow flag.
    #[arg(hide_short_help = true, long, value_name = "PATH", value_parser = values::file(), help_heading = SANDBOX)]
    allow_read: Vec<PathBuf>,
    /// Like --allow-read, and the sandbox may also create, change and remove files there
    #[arg(hide_short_help = true, long, value_name = "PATH", value_parser = values::file(), help_heading = SANDBOX)]
    allow_write: Vec<PathBuf>,
    /// Let the sandbox read this path below your home directory, at the same place below its own HOME
    ///
    /// Programs look there for fonts, settings and models, as in ~/.fonts. A relative path is resolved against your home directory.
    #[arg(hide_short_help = true, long, value_name = "PATH", value_parser = values::file(), help_heading = SANDBOX)]
    allow_home: Vec<PathBuf>,
    #[arg(help = "Pass this variable to the sandbox, besides PATH, LANG, LC_* and TZ")]
    #[arg(hide_short_help = true, long, value_name = "NAME", value_parser = VariableName::read, help_heading = SANDBOX)]
    allow_env: Vec<String>,
    /// Let the sandbox use IPv4 and IPv6, including connections to this host
    #[arg(hide_short_help = true, long, help_heading = SANDBOX)]
    allow_network: bool,
    /// Make changes to file modes, owners and timestamps in the sandbox succeed without any effect
    ///
    /// Without this flag they fail, and so do unzip, tar and 7z.
    #[arg(hide_short_help = true, long, help_heading = SANDBOX)]
    ignore_chmod: bool,
    /// For the keeper of a `zhit.Pool`: a directory that imports may list
    #[arg(long, hide = true, value_name = "DIR", requires = "sandbox")]
    allow_list: Vec<PathBuf>,
    /// For the same keeper: each server inherits a connection to this socket
    #[arg(long, hide = true, value_name = "PATH", requires = "sandbox")]
    keeper_socket: Option<PathBuf>,
}

impl SandboxArgs {
    /// Whether one of the flags is given.
    pub(in crate::cli) fn is_given(&self) -> bool {
        *self != Self::default()
    }

    /// The sandbox of this handler, with all that these flags and the `keys` of its pool allow; `None`: it has none.
    pub(in crate::cli) fn or(self, keys: Option<&Allowed>, handler: &Handler) -> Result<Option<Allowed>, String> {
        let flags = [
            ("--allow-read", !self.allow_read.is_empty()),
            ("--allow-write", !self.allow_write.is_empty()),
            ("--allow-home", !self.allow_home.is_empty()),
            ("--allow-env", !self.allow_env.is_empty()),
            ("--allow-network", self.allow_network),
            ("--ignore-chmod", self.ignore_chmod),
        ];
        if !self.sandbox && keys.is_none() {
            return match flags.into_iter().find(|(_, is_given)| *is_given) {
                Some((flag, _)) => Err(format!("{flag} needs a sandbox: add --sandbox")),
                None => Ok(None),
            };
        }
        handler.check_sandbox()?;
        let allowed = keys.cloned().unwrap_or_default().and(Allowed {
            read: self.allow_read,
            write: self.allow_write,
            home: self.allow_home,
            list: self.allow_list,
            env: self.allow_env,
            network: self.allow_network,
            ignores_chmod: self.ignore_chmod,
            keeper: self.keeper_socket,
        });
        for (verb, paths) in [("read", &allowed.read), ("write", &allowed.write)] {
            if let Some((path, error)) = paths
                .iter()
                .find_map(|path| Some((path, start_dir().join(path).metadata().err()?)))
            {
                let path = path.display();
                return Err(format!(
                    "cannot let the sandbox {verb} {path}: {error}; create it, or correct the path"
                ));
            }
        }
        if allowed
            .write
            .iter()
            .any(|path| path.components().eq([Component::CurDir]))
        {
            let text = "cannot let the sandbox write \".\": it starts in a private directory, so its new files would be lost; name a \
                        subdirectory, or an absolute path";
            return Err(text.to_owned());
        }
        Ok(Some(allowed))
    }
}
