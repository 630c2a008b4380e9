//! Works on the `types` in a server's reply to `list`, which libraries/call-extensions.md specifies: writes the source
//! code of typed clients, and finds the changes between two releases that break callers.
//!
//! [`Description`] holds the decisions that all languages share. Each language's module only spells them.

mod changes;
mod java;
mod typescript;

mod options;

mod description;
mod listed;
mod method;
pub mod names;
mod types;

pub use changes::{Change, breaking_changes};
pub use description::{Class, Description, Enum, Field, Marker, Member, Record, Server};
pub use java::java;
pub use method::{Accepted, Method, Parameter, Passing};
pub use options::{Language, Options};
pub use types::{Length, Type};
pub use typescript::typescript;
