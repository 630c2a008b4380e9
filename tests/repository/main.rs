//! Tests that files of the repository agree: man pages, completions, links, and the order of modules.

mod description;
mod generated;
mod links;
mod man_page;
mod markup;
mod modules;
mod reference;
mod shared_flags;
mod texts;
