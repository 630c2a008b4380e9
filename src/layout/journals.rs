//! The files that the workers of a pool write.

use std::path::{Path, PathBuf};

use super::commands::check_plain_path;
use super::kind::Kind;

/// The keys `access_log`, `record`, `record_failed` and `crashes` of a pool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Journals {
    /// File for a line about each request, or [`STDOUT`](Self::STDOUT).
    pub access_log: Option<PathBuf>,
    /// Directory for recorded Hits, and whether to keep only failed ones.
    pub record: Option<(PathBuf, bool)>,
    /// Directory for reports about servers that crash or hang.
    pub crashes: Option<PathBuf>,
}

impl Journals {
    /// The name of an access log that goes to stdout.
    pub const STDOUT: &str = "-";

    /// The same, with relative paths that begin in this directory.
    #[must_use]
    pub fn below(self, dir: &Path) -> Self {
        let is_stdout = |file: &Path| file == Path::new(Self::STDOUT);
        Self {
            access_log: self
                .access_log
                .map(|file| if is_stdout(&file) { file } else { dir.join(file) }),
            record: self.record.map(|(path, only_failed)| (dir.join(path), only_failed)),
            crashes: self.crashes.map(|path| dir.join(path)),
        }
    }
}

/// The path of a file or a directory.
impl Kind for PathBuf {
    type Value = Self;
    const EXPECTED: &'static str = "a path";
    const IS_LITERAL: bool = true;

    fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("the path is empty: write one, or remove the key".to_owned());
        }
        // These would name a file, but their writer means a switch.
        if bool::parse(text).is_ok() {
            return Err(format!("{text} is not a path: write one, or remove the key"));
        }
        check_plain_path(text).map(|()| text.into())
    }
}
