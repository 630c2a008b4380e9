//! `zhit client`: obtains a slot for a Hit, sends the requests, and prints the replies.

mod byte_order_mark;
pub mod call;
mod comparison;
pub mod exit_status;
mod input;
mod json_reply;
mod meter;
mod mode;
mod options;
mod output;
mod printer;
mod replay;
mod report;
mod run;
pub mod tally;
mod wire;

pub use options::{ClientOptions, ExpectedSettings, HIT_VARIABLE, HitToClose, HitUse, Input, PoolSocket};
pub use report::explain_used_stdin;
pub use run::run;
