//! The files that the workers of a pool write.

use std::path::{Path, PathBuf};

use zhit_core::text::quoted;

use super::commands::check_plain_path;
use super::kind::Kind;
use super::scalars::parse_bytes;

const MIB: u64 = 1024 * 1024;

/// The Hits that a worker records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recording {
    /// The directory of the files.
    pub dir: PathBuf,
    /// The Hits whose files stay.
    pub kept: Kept,
    /// The largest document that a record has whole.
    pub document_bytes: u64,
}

/// The Hits whose records stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    /// Each Hit.
    All,
    /// Hits that were lost, or had a failed request.
    Failed,
    /// These, and Hits in which a method has raised an error.
    FailedOrRaised,
}

impl Recording {
    /// The default of `--record-max`.
    pub const DOCUMENT_BYTES: u64 = 64 * MIB;

    /// Records of `all` Hits or of `failed` ones in that directory, if there is one.
    pub fn of(all: Option<PathBuf>, failed: Option<PathBuf>) -> Option<Self> {
        let kept = if all.is_some() { Kept::All } else { Kept::Failed };
        let document_bytes = Self::DOCUMENT_BYTES;
        all.or(failed).map(|dir| Self {
            dir,
            kept,
            document_bytes,
        })
    }

    /// The same with the values of `--record-raised` and `--record-max`.
    #[must_use]
    pub fn with(mut self, keeps_raised: bool, document_bytes: Option<u64>) -> Self {
        if keeps_raised && self.kept == Kept::Failed {
            self.kept = Kept::FailedOrRaised;
        }
        self.document_bytes = document_bytes.unwrap_or(self.document_bytes);
        self
    }

    /// Most bytes of a request: a document, and the other arguments of its call.
    pub const fn request_bytes(&self) -> u64 {
        self.document_bytes + MIB
    }

    /// Most bytes of a Hit.
    pub const fn hit_bytes(&self) -> u64 {
        2 * self.document_bytes + 16 * MIB
    }
}

/// The value of `--record-max`.
pub struct RecordBytes;

impl Kind for RecordBytes {
    type Value = u64;
    const EXPECTED: &'static str = "a size, such as 200MiB";

    fn parse(text: &str) -> Result<u64, String> {
        let refuse = |why| format!("invalid size {}: {why}", quoted(text));
        match parse_bytes(text).map_err(refuse)? {
            bytes if (1_000_000..=1024 * MIB).contains(&bytes) => Ok(bytes),
            _ => Err(refuse("write a size from 1MB to 1GiB, such as 200MiB")),
        }
    }
}

/// The keys `access_log` and `crashes` of a pool, and the keys that begin with `record`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Journals {
    /// File for a line about each request, or [`STDOUT`](Self::STDOUT).
    pub access_log: Option<PathBuf>,
    /// The Hits to record.
    pub record: Option<Recording>,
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
            record: self.record.map(|record| Recording {
                dir: dir.join(record.dir),
                ..record
            }),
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
