//! `zhit client`: obtains a slot for a Hit, sends the requests, and prints the replies.

mod comparison;
mod input;
mod meter;
mod mode;
mod options;
mod output;
mod printer;
mod replay;
mod report;
mod run;

pub use options::{ClientOptions, Expected, HitToClose, HitUse, Input};
pub use run::run;
