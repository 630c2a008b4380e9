//! `zhit client`: gets a slot for a Hit, sends the requests, and prints the replies. Also the listener of plain
//! sockets, and `zhit ping --hops`.

mod command;
mod driver;

mod hops;
mod input;
mod listen;
mod options;
mod output;
mod printer;
mod replay;
mod report;
mod run;

pub use hops::hops;
pub use listen::listen;
pub use options::{ClientOptions, HitToClose, HitUse, HopsOptions, Input, ListenOptions, TlsFiles};
pub use run::run;
