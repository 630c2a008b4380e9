//! Tests that files of the repository agree: man pages, completions, links, and the order of modules.

mod generated;
mod links;
#[path = "../support/manual.rs"]
mod manual;
mod modules;
mod texts;
