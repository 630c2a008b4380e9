//! Reads files that the user names. A wrong name can lead to a huge file, or to a device without an end.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// The content of a file or pipe. `what`: the kind of file that is expected, for the error.
///
/// # Errors
/// If it cannot be read, or has more than `mib_max` MiB.
pub fn read_limited(path: &Path, mib_max: usize, what: &str) -> io::Result<Vec<u8>> {
    let (mut bytes, bytes_max) = (Vec::new(), mib_max * 1024 * 1024);
    File::open(path)?.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        let why = format!("it has more than {mib_max} MiB, which is too much for {what}; check the path");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_up_to_the_limit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |length| {
            file.as_file().set_len(length).unwrap();
            read_limited(file.path(), 1, "a test")
        };
        assert_eq!(read(1 << 20).unwrap().len(), 1 << 20);
        for length in [(1 << 20) + 1, 1 << 30] {
            let why = read(length).unwrap_err().to_string();
            assert!(why.contains("more than 1 MiB, which is too much for a test"), "{why}");
        }
    }
}
