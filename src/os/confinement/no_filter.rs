//! Replaces `filter.rs` on architectures whose system calls it does not list.

use super::filter_options::FilterOptions;

#[derive(Debug)]
pub(super) enum Filter {}

impl Filter {
    pub(super) fn new(_options: FilterOptions) -> Result<Self, String> {
        Err("zhit supports sandboxes only on x86-64 and 64-bit Arm".to_owned())
    }

    pub(super) fn apply(&self) -> std::io::Result<()> {
        match *self {}
    }
}
