//! Numbers in shared memory: one process stores them, and others read them, even if the writer hangs or has died.

use std::fs::File;
use std::io::{self, Write as _};
use std::ptr::{self, NonNull};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{FallocateFlags, IFlags, fallocate, ioctl_getflags, ioctl_setflags};
use rustix::io::{Errno, retry_on_intr};
use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};

const WORD_BYTES: usize = size_of::<AtomicU64>();

/// The maximum number of 64-bit values in a file, which amounts to 64 MiB. A broker's state file takes 1.5 MiB.
const WORDS_MAX: usize = 1 << 23;

/// 64-bit numbers in native order, either a whole file or a part of it. Clones share the same numbers. Other processes
/// see the stores in their order (sequentially consistent), and a file keeps its numbers when the process ends.
#[derive(Clone, Debug)]
pub struct MappedWords {
    source: Arc<Source>,
    first: usize,
    count: usize,
}

#[derive(Debug)]
enum Source {
    Mapped(Map),
    Own(Box<[AtomicU64]>),
}

impl Source {
    fn all(&self) -> &[AtomicU64] {
        match self {
            Self::Mapped(map) => map.words(),
            Self::Own(words) => words,
        }
    }
}

impl MappedWords {
    fn new(source: Source) -> Self {
        Self {
            first: 0,
            count: source.all().len(),
            source: Arc::new(source),
        }
    }

    /// Reserves space for `count` numbers in an empty file, sets them to zero, and maps them.
    ///
    /// # Errors
    /// An error of the system, such as a full disk. Without the reservation, that would be a SIGBUS later.
    pub fn reserve(mut file: &File, count: usize) -> io::Result<Self> {
        let bytes = count * WORD_BYTES;
        disable_copy_on_write(file);
        match retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, bytes as u64)) {
            // This file system cannot reserve space, so write the zeros.
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => file.write_all(&vec![0; bytes])?,
            reserved => reserved?,
        }
        Self::map(file)
    }

    /// Maps the numbers of a file. The caller sees what other processes store.
    ///
    /// # Errors
    /// An error of the system, or `EINVAL` if the file is empty or too large.
    pub fn map(file: &File) -> io::Result<Self> {
        let count = (file.metadata()?.len() / WORD_BYTES as u64) as usize;
        if !(1..=WORDS_MAX).contains(&count) {
            return Err(Errno::INVAL.into());
        }
        Ok(Self::new(Source::Mapped(Map::new(file, count)?)))
    }

    /// A view of `count` numbers, starting at index `first`.
    #[must_use]
    pub fn part(&self, first: usize, count: usize) -> Self {
        Self {
            source: Arc::clone(&self.source),
            first: self.first + first,
            count,
        }
    }

    /// How many numbers there are.
    pub const fn count(&self) -> usize {
        self.count
    }

    /// Stores a number.
    ///
    /// # Panics
    /// If the index is too high.
    pub fn store(&self, index: usize, value: u64) {
        #[cfg(test)]
        if !lives_to_store() {
            return;
        }
        self.source.all()[self.first + index].store(value, Ordering::SeqCst);
    }

    /// Stores `to` if the current value is still `from` (compare-and-swap). Returns whether the value was stored.
    ///
    /// # Panics
    /// If the index is too high.
    pub fn replace(&self, index: usize, from: u64, to: u64) -> bool {
        let word = &self.source.all()[self.first + index];
        word.compare_exchange(from, to, Ordering::SeqCst, Ordering::SeqCst)
            .is_ok()
    }

    /// Atomically replaces a number with 0 and returns its old value.
    ///
    /// # Panics
    /// If the index is too high.
    pub fn take(&self, index: usize) -> u64 {
        self.source.all()[self.first + index].swap(0, Ordering::SeqCst)
    }

    /// Reads bytes from at most `count` words, starting at index `first` and stopping at the first zero byte.
    pub fn until_zero(&self, first: usize, count: usize) -> Vec<u8> {
        let bytes = (first..first + count).flat_map(|index| self.load(index).to_ne_bytes());
        bytes.take_while(|byte| *byte > 0).collect()
    }

    /// The current number at this index; zero if the index is too high.
    pub fn load(&self, index: usize) -> u64 {
        if index >= self.count {
            return 0;
        }
        let word = self.source.all().get(self.first + index);
        word.map_or(0, |word| word.load(Ordering::SeqCst))
    }
}

/// On btrfs, each store would otherwise need new space despite the reservation. The file must still be empty.
fn disable_copy_on_write(file: &File) {
    // Other file systems refuse or ignore the flag, and btrfs does not combine it with compression.
    let without_copies = |flags: IFlags| flags.difference(IFlags::COMPRESSED) | IFlags::NOCOW;
    let _ = ioctl_getflags(file).and_then(|flags| ioctl_setflags(file, without_copies(flags)));
}

/// Creates numbers in the memory of this process.
impl FromIterator<u64> for MappedWords {
    fn from_iter<I: IntoIterator<Item = u64>>(numbers: I) -> Self {
        Self::new(Source::Own(numbers.into_iter().map(AtomicU64::new).collect()))
    }
}

/// A shared mapping of the first `count` numbers of a file.
#[derive(Debug)]
struct Map {
    start: NonNull<AtomicU64>,
    count: usize,
}

// SAFETY: the mapping belongs to the process, not to a thread, and all access to it is atomic.
unsafe impl Send for Map {}
// SAFETY: as above.
unsafe impl Sync for Map {}

impl Map {
    fn new(file: &File, count: usize) -> rustix::io::Result<Self> {
        let access = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: with a null address, the kernel chooses free addresses, so no memory of this process changes. The
        // length is not zero, because `MappedWords::map` requires at least one number.
        let start = unsafe { mmap(ptr::null_mut(), count * WORD_BYTES, access, MapFlags::SHARED, file, 0) }?;
        let start = NonNull::new(start.cast()).ok_or(Errno::NOMEM)?;
        Ok(Self { start, count })
    }

    fn words(&self) -> &[AtomicU64] {
        // SAFETY: `start` points to a mapping of `count` numbers. It is aligned to a page, lives as long as `self`, and
        // every bit pattern is a valid number. Other processes write to the file only through atomics of this size,
        // which `AtomicU64` allows. If the file became shorter, reading it would cause a SIGBUS. Only processes of this
        // user can shorten it, because its directory has the mode 0700 (`runtime/dir.rs`), and zhit never does. A file
        // in memory is sealed.
        unsafe { std::slice::from_raw_parts(self.start.as_ptr(), self.count) }
    }
}

impl Drop for Map {
    fn drop(&mut self) {
        // SAFETY: `new` created the mapping with this length, and no reference into it outlives `self`. An error would
        // mean that nothing is mapped, so it can be ignored.
        let _ = unsafe { munmap(self.start.as_ptr().cast(), self.count * WORD_BYTES) };
    }
}

#[cfg(test)]
thread_local! {
    /// Simulates a writer that dies: the number of further stores that succeed on this thread. Any later stores are
    /// lost.
    pub(crate) static STORES_LEFT: std::cell::Cell<usize> = const { std::cell::Cell::new(usize::MAX) };
}

#[cfg(test)]
fn lives_to_store() -> bool {
    let left = STORES_LEFT.get();
    STORES_LEFT.set(left.saturating_sub(1));
    left > 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_see_the_stores_of_living_and_dead_writers() {
        let file = tempfile::tempfile().unwrap();
        assert!(MappedWords::map(&file).is_err(), "the file is empty");
        let words = MappedWords::reserve(&file, 3).unwrap();
        let view = MappedWords::map(&file).unwrap();
        words.store(2, 7);
        assert_eq!((words.count(), view.load(2), view.load(3)), (3, 7, 0));
        let part = view.part(1, 1);
        assert_eq!((part.load(0), part.load(1)), (0, 0), "the part ends here");
        drop(words);
        assert_eq!(MappedWords::map(&file).unwrap().load(2), 7);
    }
}
