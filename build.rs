//! Lets the program run on every host with the same or a newer glibc.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|os| os == "linux")
        && let Some(directory) = std::env::var_os("OUT_DIR")
    {
        link_libgcc_statically(std::path::Path::new(&directory));
    }
}

/// Links the compiler's support library statically, so a host needs only glibc. The standard library asks the linker
/// for `gcc_s`. The linker searches this directory first, and finds a script that names the static libraries.
fn link_libgcc_statically(directory: &std::path::Path) {
    if std::fs::write(directory.join("libgcc_s.so"), "INPUT(-lgcc_eh -lgcc)\n").is_ok() {
        println!("cargo:rustc-link-arg-bins=-L{}", directory.display());
    }
}
