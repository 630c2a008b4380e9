//! All unsafe code of this crate: memory-mapped files, and code that runs between fork and exec. Each block says why it
//! is sound.

mod exec;
pub mod spawn;
#[expect(unsafe_code, reason = "mapping a file and reading it as numbers needs unsafe code")]
mod words;

pub use words::Words;
