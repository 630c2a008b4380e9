//! Tracks the layout of a broker, worker or listener: whether the file has changed, and the outcome of the last reload.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tracing::{info, warn};
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::{LayoutState, Manage, Outcome};
use zhit_core::text::one_line;

use super::{Layout, PlaceInCluster, parse_stored, read_file};
use crate::os::{clock, signals};
use crate::sync;

/// How many times per interval the thread checks the file.
const LOOKS_PER_INTERVAL: u32 = 4;

/// An edit is complete once the file has been unchanged for this long. Editors and `scp` write in several steps, and
/// half a file can be a valid layout.
const EDIT_ENDS_AFTER: Duration = Duration::from_secs(1);

/// The layout of a process.
pub struct Tracker {
    state: LayoutState,
    /// Whether the reload that was just accepted has `--layout-only`.
    is_layout_only: bool,
    /// Whether it has `--allow-breaking`.
    allows_breaking: bool,
    /// `None` if the process has no layout, or read it from a pipe.
    watch: Option<Watch>,
}

/// A thread that polls the file. zhit's loops must not do that themselves, because a file system can hang.
struct Watch {
    file: PathBuf,
    seen: Arc<Mutex<Seen>>,
    /// Set after each complete edit, until the process takes it.
    is_edited: Arc<AtomicBool>,
    /// Dropping this stops the thread.
    _owner: mpsc::Sender<()>,
}

/// What the watcher knows about the file.
struct Seen {
    /// The file's contents when the process last read its layout, or `None` if the file was unreadable.
    read: Option<String>,
    /// Whether the layout in the file now differs from that text.
    has_changed: bool,
    /// The file's stamp at the last comparison. `None` forces a new comparison.
    stamp: Option<Stamp>,
}

/// Inode, size, and the time of the last change; zeros if there is no file.
type Stamp = (u64, u64, i64, i64);

/// Notices when an edit to the file is complete.
struct Edits {
    stamp: Stamp,
    /// When the stamp last changed, until that edit has been reported.
    changed_at: Option<Moment>,
}

impl Edits {
    /// Returns true once for each series of changes, when the file has had this `stamp` for long enough.
    fn on_look(&mut self, now: Moment, stamp: Stamp) -> bool {
        if std::mem::replace(&mut self.stamp, stamp) != stamp {
            self.changed_at = Some(now);
        }
        let complete = self.changed_at.take_if(|at| now.since(*at) >= EDIT_ENDS_AFTER);
        complete.is_some()
    }
}

impl Tracker {
    /// Starts watching the layout that this process has just read.
    pub fn new(place: &PlaceInCluster, interval: Duration) -> Self {
        let text = place.layout_file().and_then(|file| read_file(file, "").ok());
        let state = LayoutState {
            text: Some(Self::hash_of(text.as_deref().unwrap_or_default())),
            ..LayoutState::default()
        };
        let watch = |file: &Path| Watch::start(file, text, &place.cluster, interval / LOOKS_PER_INTERVAL);
        Self {
            state,
            is_layout_only: false,
            allows_breaking: false,
            watch: place.layout_file().and_then(watch),
        }
    }

    /// The value of [`LayoutState::text`] for a file with this text. A process without a file has an empty text.
    pub fn hash_of(text: &str) -> u64 {
        xxhash_rust::xxh3::xxh3_64(text.as_bytes())
    }

    /// Whether the file has been edited, replaced or touched since the last call, and has been left alone since.
    pub fn take_edit(&self) -> bool {
        let watch = self.watch.as_ref();
        watch.is_some_and(|watch| watch.is_edited.swap(false, Ordering::Relaxed))
    }

    /// Whether this reload request is a repeat.
    pub fn has_accepted(&self, order: &Manage) -> bool {
        self.state.has_accepted(order.id)
    }

    /// Returns whether this reload request is new. A new request is logged, and the calling code must then reload.
    pub fn accept(&mut self, order: &Manage) -> bool {
        let is_new = self.state.accept(order.id);
        if is_new {
            let scope = if order.is_layout_only {
                " of the layout only"
            } else {
                ""
            };
            self.allows_breaking = order.allows_breaking();
            let permission = if self.allows_breaking {
                ", which may break callers"
            } else {
                ""
            };
            info!("{} requested a reload{scope}{permission}", one_line(&order.by));
            self.is_layout_only = order.is_layout_only;
        }
        is_new
    }

    /// Whether the reload that begins now was requested with `--layout-only`.
    pub fn take_layout_only(&mut self) -> bool {
        std::mem::take(&mut self.is_layout_only)
    }

    /// Whether the reload that begins now was requested with `--allow-breaking`.
    pub fn take_allows_breaking(&mut self) -> bool {
        std::mem::take(&mut self.allows_breaking)
    }

    /// Calls `read`, which returns the options from the current layout. The reload then counts as done or refused.
    pub fn read<T>(&mut self, read: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
        // Read the text first. If the file changes between the two reads, the process then errs on the side of
        // reporting itself as outdated.
        let text = self.watch.as_ref().and_then(|watch| read_file(&watch.file, "").ok());
        let options = read().inspect_err(|cause| self.refuse(cause))?;
        self.state.text = Some(Self::hash_of(text.as_deref().unwrap_or_default()));
        if let Some(watch) = &self.watch {
            *sync::lock(&watch.seen) = Seen::new(text);
        }
        self.need_restart(String::new());
        Ok(options)
    }

    /// Records why the process keeps its old options.
    pub fn refuse(&mut self, cause: &str) {
        self.state.outcome = Outcome::Refused;
        cause.clone_into(&mut self.state.cause);
    }

    /// Records the changes that take effect only after a restart. An empty string means that all were applied.
    pub fn need_restart(&mut self, changes: String) {
        self.state.outcome = if changes.is_empty() {
            Outcome::Done
        } else {
            Outcome::NeedsRestart
        };
        self.state.restart = changes;
        self.state.cause = String::new();
    }

    /// The state, for the broker.
    pub fn state(&self) -> LayoutState {
        LayoutState {
            is_outdated: self
                .watch
                .as_ref()
                .is_some_and(|watch| sync::lock(&watch.seen).has_changed),
            ..self.state.clone()
        }
    }
}

impl Seen {
    const fn new(read: Option<String>) -> Self {
        Self {
            read,
            has_changed: false,
            stamp: None,
        }
    }
}

impl Watch {
    fn start(file: &Path, text: Option<String>, cluster: &str, pause: Duration) -> Option<Self> {
        let seen = Arc::new(Mutex::new(Seen::new(text)));
        let is_edited = Arc::new(AtomicBool::new(false));
        let reports_edit = Arc::clone(&is_edited);
        let mut edits = Edits {
            stamp: stamp_of(file),
            changed_at: None,
        };
        let (owner, owner_exists) = mpsc::channel();
        let path = file.to_owned();
        let cluster = cluster.to_owned();
        let shared = Arc::clone(&seen);
        let thread = signals::spawn("layout", move || {
            while owner_exists.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                look(&path, &cluster, &shared);
                if edits.on_look(clock::now(), stamp_of(&path)) {
                    reports_edit.store(true, Ordering::Relaxed);
                }
            }
        });
        if let Err(error) = thread {
            warn!("cannot watch the layout: {error}; zhit ping will not show if it changes");
            return None;
        }
        Some(Self {
            file: file.to_owned(),
            seen,
            is_edited,
            _owner: owner,
        })
    }
}

fn stamp_of(file: &Path) -> Stamp {
    file.metadata().map_or_else(
        |_| Stamp::default(),
        |found| (found.ino(), found.size(), found.ctime(), found.ctime_nsec()),
    )
}

/// If the file's stamp has changed, compares the file with what the process read. Comments and other clusters are
/// ignored.
fn look(file: &Path, cluster: &str, seen: &Mutex<Seen>) {
    let stamp = stamp_of(file);
    let read = match &*sync::lock(seen) {
        seen if seen.stamp == Some(stamp) => return,
        seen => seen.read.clone(),
    };
    let parse = |text: &Option<String>| -> Option<Layout> { parse_stored("", text.as_ref()?).ok()?.0.remove(cluster) };
    let now = read_file(file, "").ok();
    let has_changed = now != read && parse(&now) != parse(&read);
    let mut seen = sync::lock(seen);
    // The process may have reloaded in the meantime.
    if seen.read == read {
        seen.has_changed = has_changed;
        seen.stamp = Some(stamp);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_is_reported_once_and_only_after_a_second_without_a_change() {
        let mut edits = Edits {
            stamp: (1, 0, 0, 0),
            changed_at: None,
        };
        for (millis, size, is_reported) in [
            (5000, 0, false),
            (6000, 10, false),
            (6900, 20, false),
            (7800, 20, false),
            (7900, 20, true),
            (9000, 20, false),
        ] {
            let now = Moment::from_micros(millis * 1000);
            assert_eq!(edits.on_look(now, (1, size, 0, 0)), is_reported, "{millis}");
        }
    }

    #[test]
    fn only_a_change_of_the_own_layout_counts() {
        let dir = tempfile::tempdir().unwrap();
        let (file, first) = (
            dir.path().join("layout.yaml"),
            "cluster: a\npools: {one: {handler: [cat]}}\n",
        );
        let seen = Mutex::new(Seen::new(Some(first.to_owned())));
        for (text, is_change) in [
            (format!("# a comment\n{first}"), false),
            (first.replace("cat", "sort"), true),
            (format!("{first}---\ncluster: b\n"), false),
            ("cluster: [".to_owned(), true),
            (first.to_owned(), false),
        ] {
            std::fs::write(&file, &text).unwrap();
            look(&file, "a", &seen);
            assert_eq!(sync::lock(&seen).has_changed, is_change, "{text}");
        }
    }
}
