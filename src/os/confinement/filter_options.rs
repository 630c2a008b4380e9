//! The options of the system call filter, which `filter.rs` and `no_filter.rs` share.

#[derive(Clone, Copy)]
#[cfg_attr(
    not(any(target_arch = "x86_64", target_arch = "aarch64")),
    allow(dead_code, reason = "this architecture has no filter")
)]
pub(super) struct FilterOptions {
    pub(super) allows_network: bool,
    pub(super) ignores_chmod: bool,
    /// Whether Landlock restricts truncation, as it does from ABI 3 on.
    pub(super) guards_truncation: bool,
}
