//! Notices when an allowed path no longer leads to the file that a process was granted.
//!
//! Landlock's rules belong to inodes. Once rsync or an editor renames a new file into place, a running process is
//! denied that path, and many libraries then carry on without their data.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::resolved::Resolved;

/// The extensions of programs and libraries that an interpreter or a virtual machine loads.
const CODE_EXTENSIONS: [&str; 14] = [
    "py", "pyc", "pyz", "jar", "class", "dll", "js", "mjs", "cjs", "sh", "rb", "pl", "php", "lua",
];

/// What the allowed paths led to when a process started.
#[derive(Debug)]
pub struct Granted {
    paths: Vec<GrantedPath>,
    resolved: Arc<Resolved>,
    system: Arc<[PathBuf]>,
    /// Set for a template, whose copies cannot widen its rules.
    is_inherited: bool,
}

#[derive(Debug)]
struct GrantedPath {
    path: PathBuf,
    /// `None` if nothing was there. The rule keeps the inode alive, so no other file gets its number.
    identity: Option<(u64, u64)>,
    /// A replaced program or directory may be a release, which must not begin to serve without a trial.
    may_be_release: bool,
}

impl Granted {
    /// Call this before the rules are made. A file that is replaced in between then merely costs a restart.
    pub(super) fn new(
        resolved: Arc<Resolved>,
        system: Arc<[PathBuf]>,
        program: Option<&Path>,
        is_inherited: bool,
    ) -> Self {
        let paths = resolved.usable_paths().chain(program).map(|path| {
            let found = path.metadata().ok();
            GrantedPath {
                path: path.to_owned(),
                identity: found.as_ref().map(identity),
                may_be_release: Some(path) == program || found.is_some_and(|found| !found.is_file() || is_code(path)),
            }
        });
        Self {
            paths: paths.collect(),
            resolved,
            system,
            is_inherited,
        }
    }

    /// A data file that this process is denied, but that its successor could read. Costs one stat(2) per data file.
    pub fn lost_file(&self) -> Option<&Path> {
        self.first_lost(|granted| !self.needs_reload(granted))
    }

    /// A path that this process is denied until a reload.
    pub(super) fn lost_until_reload(&self) -> Option<&Path> {
        self.first_lost(|granted| self.needs_reload(granted))
    }

    const fn needs_reload(&self, granted: &GrantedPath) -> bool {
        self.is_inherited || granted.may_be_release
    }

    fn first_lost(&self, is_wanted: impl Fn(&GrantedPath) -> bool) -> Option<&Path> {
        let lost = self
            .paths
            .iter()
            .find(|granted| is_wanted(granted) && self.is_lost(granted));
        lost.map(|granted| granted.path.as_path())
    }

    /// A missing file is not lost, because a new process could not read it either.
    fn is_lost(&self, granted: &GrantedPath) -> bool {
        let is_replaced = |found: Metadata| Some(identity(&found)) != granted.identity;
        let is_denied = |target: PathBuf| !self.resolved.is_in_allowed_directory(&target, &self.system);
        granted.path.metadata().is_ok_and(is_replaced) && self.resolved.resolve(&granted.path).is_some_and(is_denied)
    }
}

fn identity(found: &Metadata) -> (u64, u64) {
    (found.dev(), found.ino())
}

/// Whether this regular file is a program or a library.
fn is_code(path: &Path) -> bool {
    let extension = path.extension().and_then(OsStr::to_str);
    let mut start = [0; 4];
    extension.is_some_and(|extension| CODE_EXTENSIONS.contains(&extension))
        || (File::open(path)
            .and_then(|mut file| file.read_exact(&mut start))
            .is_ok()
            && matches!(&start, b"\x7fELF" | [b'#', b'!', ..]))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::layout::Allowed;

    const FILES: &str = "mkdir 1 2 && ln -s 1 current && cd 1 && mkdir fonts out && echo '#!/bin/sh' >tool &&
        touch server app.py prices v1 v2 log fonts/a out/state ../2/prices ../2/shared shared && ln -s v1 model";

    /// The names of the lost data file, and of the path that needs a reload.
    fn lost_after(change: &str, is_template: bool) -> [String; 2] {
        let top = tempfile::tempdir().unwrap();
        let run = |script: &str, dir: &Path| {
            let mut shell = Command::new("sh");
            let script = format!("replace() {{ echo new >new && mv new $1; }}; {script}");
            assert!(shell.args(["-c", &script]).current_dir(dir).status().unwrap().success());
        };
        run(FILES, top.path());
        let current = top.path().join("current");
        let read = [
            "prices",
            "model",
            "late",
            "fonts",
            "fonts/a",
            "app.py",
            "tool",
            "out/state",
        ];
        let allowed = Allowed {
            read: read
                .map(PathBuf::from)
                .into_iter()
                .chain([current.join("shared")])
                .collect(),
            write: vec!["out".into(), "log".into()],
            ..Allowed::default()
        };
        let resolved = Arc::new(Resolved::new(&allowed, &[], &current));
        let program = resolved.dir.join("server");
        let granted = Granted::new(resolved, Arc::default(), Some(&program), is_template);
        run(change, &current);
        [granted.lost_file(), granted.lost_until_reload()]
            .map(|path| path.and_then(Path::file_name).unwrap_or_default().display().to_string())
    }

    #[test]
    fn a_replaced_data_file_needs_a_new_process_and_a_release_needs_a_reload() {
        for (change, expected) in [
            ("replace prices", ["prices", ""]),
            ("replace log", ["log", ""]),
            ("replace late", ["late", ""]),
            ("ln -sfn v2 model", ["model", ""]),
            ("replace v1", ["model", ""]),
            ("ln -sfn 2 ../current", ["shared", ""]),
            ("replace server", ["", "server"]),
            ("replace app.py", ["", "app.py"]),
            ("replace tool", ["", "tool"]),
            ("mv fonts old && mkdir fonts", ["", "fonts"]),
            ("replace prices && replace server", ["prices", "server"]),
            ("echo more >>prices", ["", ""]),
            ("rm prices", ["", ""]),
            ("replace fonts/a", ["", ""]),
            ("ln -sfn fonts/a model", ["", ""]),
            ("replace out/state", ["", ""]),
        ] {
            assert_eq!(lost_after(change, false), expected, "{change}");
        }
        assert_eq!(lost_after("replace prices", true), ["", "prices"]);
    }
}
