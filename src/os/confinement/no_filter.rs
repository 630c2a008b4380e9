//! Replaces `filter.rs` on architectures whose system calls it does not list.

#[derive(Debug)]
pub(super) enum Filter {}

impl Filter {
    pub(super) fn new(_allows_network: bool, _ignores_chmod: bool, _guards_truncation: bool) -> Result<Self, String> {
        Err("zhit supports sandboxes only on x86-64 and 64-bit Arm".to_owned())
    }

    pub(super) fn apply(&self) -> std::io::Result<()> {
        match *self {}
    }
}
