//! How the program is linked.

use std::process::Command;

/// Name prefixes of glibc's libraries, and of `linux-vdso`, which the kernel provides.
const GLIBC: [&str; 7] = [
    "libc.so.",
    "libm.so.",
    "libdl.so.",
    "libpthread.so.",
    "librt.so.",
    "ld-linux",
    "linux-vdso",
];

#[test]
fn zhit_needs_no_library_but_glibc() {
    // With this variable, the dynamic loader lists the libraries of a program instead of starting it.
    let listed = Command::new(env!("CARGO_BIN_EXE_zhit"))
        .env("LD_TRACE_LOADED_OBJECTS", "1")
        .output()
        .expect("the program");
    let text = String::from_utf8_lossy(&listed.stdout);
    let path = |line: &str| line.split_whitespace().next().map(str::to_owned);
    let names = text.lines().filter_map(path);
    let names: Vec<String> = names
        .filter_map(|path| path.rsplit('/').next().map(str::to_owned))
        .collect();
    assert!(names.iter().any(|name| name.starts_with("libc.so.")), "{text}");
    let is_glibc = |name: &String| GLIBC.iter().any(|library| name.starts_with(library));
    assert!(names.iter().all(is_glibc), "{text}");
}

#[test]
fn zhit_is_position_independent_with_full_relro() {
    // `readelf` is installed together with the linker.
    let read = Command::new("readelf")
        .args(["--segments", "--dynamic", env!("CARGO_BIN_EXE_zhit")])
        .output()
        .expect("readelf");
    let text = String::from_utf8_lossy(&read.stdout);
    for wanted in ["PIE", "GNU_RELRO", "NOW"] {
        assert!(text.split_whitespace().any(|word| word == wanted), "{wanted}: {text}");
    }
}
