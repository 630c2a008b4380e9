//! Checks that the repository is consistent: man pages, completions, links, and the layering of modules.

mod changelog;
mod description;
mod generated;
mod links;
mod man_page;
mod markup;
mod modules;
mod needed_by;
mod reference;
mod shared_flags;
mod texts;
mod width;
