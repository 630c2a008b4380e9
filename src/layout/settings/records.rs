//! The settings for the files that a worker writes: its access log, recordings and crash reports.

use std::path::{Path, PathBuf};

use zhit_core::text::human::size;
use zhit_core::text::quoted;

use super::Source;
use super::declaration::{Change, Group, Key, Listing, Role, Setting};
use super::field::{SettingKind, switch, value};
use crate::layout::kind::Kind;
use crate::layout::scalars::parse_bytes;

const MIB: u64 = 1024 * 1024;

/// The name of an access log that goes to stdout.
const ACCESS_LOG_STDOUT: &str = "-";

/// Where a worker writes its files, and which Hits it records. Pass a path to [`locate`](crate::os::locate) at each
/// use, because a relative one must outlive the release in which the worker started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordSettings {
    /// The file that receives one line per request, or `-` for stdout.
    pub access_log: Option<PathBuf>,
    /// The directory for recordings of all Hits.
    pub record: Option<PathBuf>,
    /// The directory for recordings of failed Hits.
    pub record_failed: Option<PathBuf>,
    /// Whether a raised error counts as a failure for `record_failed`.
    pub record_raised: bool,
    /// The size of the largest document that a recording keeps in full.
    pub record_max: Option<u64>,
    /// Directory for reports about servers that crash or hang.
    pub crashes: Option<PathBuf>,
}

const GROUP: Group = Group {
    heading: Some("Records"),
    roles: &[Role::Worker, Role::Serve],
    key: Key::Pool,
    belongs_to_handler: false,
};

pub(super) fn declarations() -> Vec<Setting> {
    vec![
        GROUP
            .setting("access_log", Change::Restart, value::<PathBuf>("FILE", |all| &mut all.records.access_log))
            .listing(Listing::Short)
            .help("Log each request as a line of JSON; - means stdout")
            .details(
                "zhit reopens the file after logrotate renames it.",
            ),
        GROUP
            .setting("record", Change::Restart, value::<PathBuf>("DIR", |all| &mut all.records.record))
            .conflicts_with("record_failed")
            .help("Record the requests and replies of each Hit in this directory, for zhit client --replay")
            .details(
                "The files contain all of your users' data, and only you can read them. zhit keeps up to 10,000 files, 1 GiB in total, for \
                 7 days. Replies are truncated at 1 MiB.",
            ),
        GROUP
            .setting("record_failed", Change::Restart, value::<PathBuf>("DIR", |all| &mut all.records.record_failed))
            .listing(Listing::ShortForServe)
            .help("Record each failed Hit, for zhit client --replay")
            .details("This includes Hits that were lost."),
        GROUP
            .setting("record_raised", Change::Restart, switch(|all| &mut all.records.record_raised))
            .help("With --record-failed, also keep Hits in which a method raised an error"),
        GROUP
            .setting("record_max", Change::Restart, value::<RecordBytes>("SIZE", |all| &mut all.records.record_max))
            .shown_default(size(Recording::DOCUMENT_BYTES))
            .help("Largest input that a recording keeps in full [default: 64MiB]")
            .details(
                "A Hit may total twice this size plus 16 MiB. The 1 GiB limit grows if necessary to fit four such Hits.",
            ),
        GROUP
            .setting("crashes", Change::Restart, value::<PathBuf>("DIR", |all| &mut all.records.crashes))
            .help("Directory for reports about a server that crashes or hangs [default: crashes in the runtime directory]")
            .details(
                "Reports can contain user data. Under systemd, the default is `crashes` in the unit's state directory, if it has one.",
            ),
    ]
}

impl RecordSettings {
    /// # Errors
    /// If the recording settings contradict each other or lack a directory.
    pub fn check(&self, source: Source) -> Result<(), &'static str> {
        if self.record.is_some() && self.record_failed.is_some() {
            return Err("\"record\" also keeps failed Hits: remove it, or \"record_failed\"");
        }
        let needs_records = self.record_raised || self.record_max.is_some();
        if needs_records && self.recording().is_none() {
            return Err(match source {
                Source::Flags => "--record-raised and --record-max need records: add --record-failed DIR",
                Source::Layout => "\"record_raised\" and \"record_max\" need records: add record_failed: DIR",
            });
        }
        Ok(())
    }

    /// The Hits to record.
    pub fn recording(&self) -> Option<Recording> {
        let mut recording = Recording::of(self.record.clone(), self.record_failed.clone())?;
        if self.record_raised && recording.hits == RecordedHits::Failed {
            recording.hits = RecordedHits::FailedOrRaised;
        }
        if let Some(bytes) = self.record_max {
            recording.document_bytes = bytes;
        }
        Some(recording)
    }

    /// The paths that are set, except for an access log on stdout.
    pub fn paths_mut(&mut self) -> Vec<&mut PathBuf> {
        let mut paths = Vec::new();
        if self.access_log.as_deref() != Some(Path::new(ACCESS_LOG_STDOUT)) {
            paths.extend(&mut self.access_log);
        }
        paths.extend(&mut self.record);
        paths.extend(&mut self.record_failed);
        paths.extend(&mut self.crashes);
        paths
    }

    pub(super) fn normalize(&mut self) {
        if self.record.is_some() {
            self.record_raised = false;
        }
        if self.record_max == Some(Recording::DOCUMENT_BYTES) {
            self.record_max = None;
        }
    }
}

/// The Hits that a worker records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recording {
    /// The directory of the files.
    pub dir: PathBuf,
    /// The Hits whose files are kept.
    pub hits: RecordedHits,
    /// The size of the largest document that a recording keeps in full.
    pub document_bytes: u64,
}

/// Which Hits' recordings are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordedHits {
    /// Every Hit.
    All,
    /// Hits that were lost, or had a failed request.
    Failed,
    /// Failed Hits, and those in which a method raised an error.
    FailedOrRaised,
}

impl Recording {
    /// The default of `--record-max`.
    pub const DOCUMENT_BYTES: u64 = 64 * MIB;

    /// Records every Hit in the directory `all`, or else failed Hits in `failed`. Returns `None` if neither is set.
    pub fn of(all: Option<PathBuf>, failed: Option<PathBuf>) -> Option<Self> {
        let hits = if all.is_some() {
            RecordedHits::All
        } else {
            RecordedHits::Failed
        };
        let document_bytes = Self::DOCUMENT_BYTES;
        all.or(failed).map(|dir| Self {
            dir,
            hits,
            document_bytes,
        })
    }

    /// The maximum size of a recorded request: a document plus the other arguments of its call.
    pub const fn request_bytes(&self) -> u64 {
        self.document_bytes + MIB
    }

    /// The maximum size of a recorded Hit.
    pub const fn hit_bytes(&self) -> u64 {
        2 * self.document_bytes + 16 * MIB
    }
}

/// The value of `--record-max`.
struct RecordBytes;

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

impl SettingKind for RecordBytes {
    fn describe(value: &u64) -> String {
        size(*value)
    }
}
