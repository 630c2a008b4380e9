//! Helpers of the fuzz targets: they write seeds, and put two values into one input.

use std::path::Path;

/// Length of the number at the start of an input.
const HEAD_BYTES: usize = 2;

/// Splits an input into two parts. Its first two bytes are the length of the second part, which is at the end. So if
/// the fuzzer inserts or removes a byte of the first part, the second part stays the same.
pub fn split(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, both) = input.split_first_chunk::<HEAD_BYTES>()?;
    both.split_at_checked(both.len().checked_sub(u16::from_be_bytes(*length).into())?)
}

/// Joins two parts into one input. Returns `None` if the second part is too long.
pub fn join(first: &[u8], second: &[u8]) -> Option<Vec<u8>> {
    let length = u16::try_from(second.len()).ok()?;
    Some([&length.to_be_bytes(), first, second].concat())
}

/// Writes the first inputs of a target to the folder where `fuzz/run` looks for them. Leaves out long
/// inputs, because they make fuzzing slow.
///
/// # Panics
///
/// If the folder cannot be written.
pub fn seed(target: &str, inputs: impl IntoIterator<Item = Vec<u8>>) {
    const LONGEST: usize = 8 * 1024;
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
    std::fs::create_dir_all(&corpus).expect("cannot create the seed directory");
    let inputs = inputs.into_iter().filter(|input| input.len() <= LONGEST);
    for (number, input) in inputs.enumerate() {
        std::fs::write(corpus.join(format!("seed-{number}")), input).expect("cannot write a seed");
    }
}
