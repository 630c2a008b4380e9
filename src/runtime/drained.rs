//! The file that marks a host as drained. It outlives brokers, but not a reboot. Only the broker may write it.
//!
//! The first line contains the boot id, and the rest names the operator.

use std::fs;
use std::io::{self, Read as _, Write as _};

use rustix::fs::OFlags;
use zhit_core::protocol::limits::NOTE_BYTES_MAX;
use zhit_core::protocol::message::Drain;

use super::{RuntimeDir, RuntimeError, files};

const FILE: &str = "drained";

/// Room for the operator's name, and for the first line.
const BYTES_MAX: u64 = 2 * NOTE_BYTES_MAX as u64;

/// This host's drain; `None` if it has not been drained since the last boot.
pub fn read_drain(dir: &RuntimeDir) -> Result<Option<Drain>, RuntimeError> {
    let mut bytes = Vec::new();
    let read = files::open(dir, FILE, OFlags::RDONLY).and_then(|file| {
        file.map(|file| file.take(BYTES_MAX).read_to_end(&mut bytes))
            .transpose()
    });
    read.map_err(RuntimeError::io("read", dir.path().join(FILE)))?;
    let text = String::from_utf8_lossy(&bytes);
    let Some((boot, by)) = text.split_once('\n') else {
        return Ok(None);
    };
    // A reboot empties an in-memory file system, so the boot id need not be compared there. The comparison could even
    // fail wrongly, if only one of two brokers was able to read the id.
    let is_current = dir.is_in_memory() || boot == format!("{:x}", dir.boot()?);
    Ok(is_current.then(|| stored_drain(by)))
}

fn stored_drain(by: &str) -> Drain {
    Drain {
        by: by.to_owned(),
        store_error: String::new(),
    }
}

/// Records that the operator `by` drained the host; `None` clears the drain.
pub fn store_drain(dir: &RuntimeDir, by: Option<&str>) -> Result<(), RuntimeError> {
    let path = dir.path().join(FILE);
    let file = dir.open_path().join(FILE);
    // A read-only file system refuses to remove even a file that does not exist.
    let is_missing = || {
        file.symlink_metadata()
            .is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    };
    if let Err(error) = fs::remove_file(&file)
        && !is_missing()
    {
        return Err(RuntimeError::io("remove", path)(error));
    }
    let Some(by) = by else { return Ok(()) };
    let text = format!("{:x}\n{by}", dir.boot()?);
    files::create(dir, FILE, |mut file| file.write_all(text.as_bytes())).map_err(RuntimeError::io("write", path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::RuntimePath;

    #[test]
    fn a_drain_in_memory_needs_no_boot_id() {
        let base = tempfile::tempdir_in("/dev/shm").unwrap();
        let dir = RuntimeDir::open(&RuntimePath::new(Some(&base.path().join("rt")), "shop", "vm").unwrap()).unwrap();
        fs::write(dir.path().join(FILE), "0\nann").unwrap();
        assert_eq!(read_drain(&dir).unwrap(), Some(stored_drain("ann")));
    }

    #[test]
    fn a_drain_ends_with_a_reboot() {
        let base = tempfile::tempdir().unwrap();
        let dir = RuntimeDir::open(&RuntimePath::new(Some(&base.path().join("rt")), "shop", "vm").unwrap()).unwrap();
        assert_eq!(read_drain(&dir).unwrap(), None);
        let drain = stored_drain("ann");
        store_drain(&dir, Some("ann")).unwrap();
        assert_eq!(read_drain(&dir).unwrap(), Some(drain.clone()));
        fs::write(dir.path().join(FILE), format!("{:x}\nann", dir.boot().unwrap() ^ 1)).unwrap();
        // In memory, the reboot itself removes the file.
        assert_eq!(read_drain(&dir).unwrap().is_some(), dir.is_in_memory());
        store_drain(&dir, Some("ann")).unwrap();
        assert_eq!(read_drain(&dir).unwrap(), Some(drain));
        store_drain(&dir, None).unwrap();
        assert_eq!(read_drain(&dir).unwrap(), None);
    }
}
