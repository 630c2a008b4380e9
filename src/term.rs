//! Output for people and programs: messages, colours, tables, the progress bar, JSON, logs and exit codes.
//!
//! Replies of handlers go to stdout unchanged, without this module.

pub mod exit;
mod fold;
pub mod json;
pub mod log;
pub mod progress;
pub mod shell;
pub mod statistics;
pub mod stdio;
pub mod steps;
pub mod style;
pub mod table;
pub mod wrap;

pub use exit::{ExitError, Failure, print};
pub use fold::{NameFolder, fold};
pub use json::Format;
pub use progress::{Bar, Progress};
pub use statistics::Statistics;
pub use stdio::{Output, Stdin};
pub use style::{Paint, Screen, error, note, usage_error};
pub use table::{Cell, Piece, Table, fit, pad, share};
pub use wrap::{paragraph, wrap};
