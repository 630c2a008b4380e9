//! Makes the unit tests run one at a time.
//!
//! When a test starts a process, the process has copies of all descriptors until it runs its program. If another test closes a pipe,
//! a socket or a locked file meanwhile, the copy keeps it open.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // `cargo test` also sets this variable for the tests of this package.
    println!("cargo:rustc-env=RUST_TEST_THREADS=1");
}
