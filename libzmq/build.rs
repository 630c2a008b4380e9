//! Compiles libzmq 4.3.5, and links it and the libsodium of `libsodium-sys-stable` statically.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use zeromq_src::{Build, LibLocation};

/// The definitions of libzmq's own build on Linux. `HAVE_FORK` is left out: it costs a `getpid` in each check of a
/// socket, to notice child processes that use the sockets of their parent. zhit has no such processes.
///
/// `ZMQ_HAVE_IFADDRS` is left out, too: libzmq would take each address for the name of an interface, and abort if it
/// cannot ask netlink.
const FEATURES: [&str; 25] = [
    "HAVE_ACCEPT4",
    "HAVE_CLOCK_GETTIME",
    "HAVE_IF_NAMETOINDEX",
    "HAVE_STRNLEN",
    "ZMQ_HAVE_CURVE",
    "ZMQ_HAVE_EVENTFD",
    "ZMQ_HAVE_EVENTFD_CLOEXEC",
    "ZMQ_HAVE_IPC",
    "ZMQ_HAVE_LINUX",
    "ZMQ_HAVE_O_CLOEXEC",
    "ZMQ_HAVE_PTHREAD_SETNAME_2",
    "ZMQ_HAVE_SO_KEEPALIVE",
    "ZMQ_HAVE_SO_PEERCRED",
    "ZMQ_HAVE_SOCK_CLOEXEC",
    "ZMQ_HAVE_STRUCT_SOCKADDR_UN",
    "ZMQ_HAVE_TCP_KEEPCNT",
    "ZMQ_HAVE_TCP_KEEPIDLE",
    "ZMQ_HAVE_TCP_KEEPINTVL",
    "ZMQ_HAVE_UIO",
    "ZMQ_IOTHREAD_POLLER_USE_EPOLL",
    "ZMQ_IOTHREAD_POLLER_USE_EPOLL_CLOEXEC",
    "ZMQ_POLL_BASED_ON_POLL",
    "ZMQ_STATIC",
    "ZMQ_USE_CV_IMPL_STL11",
    "ZMQ_USE_LIBSODIUM",
];

/// libzmq has more than a hundred source files that include the same headers. Two files that include all others compile
/// in a fifth of the time, and use two cores.
const PARTS: usize = 2;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-changed=patches");
    link_stdlib_statically();
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    // It has the changes of an earlier build.
    let _ = fs::remove_dir_all(out.join("source"));
    copy_source();
    let source = out.join("source/src");
    patch(&source);
    compile(&source, &out);
}

/// Copies libzmq's source to `OUT_DIR/source`, and tells cargo to link the library.
///
/// `zeromq-src` does both, but only after it has compiled each file by itself. So it gets the program `true` as its
/// compiler and archiver.
fn copy_source() {
    let target = env::var("TARGET").expect("cargo sets TARGET");
    let replaced = ["CC", "CXX", "AR", "RANLIB"].map(|name| {
        let name = format!("{name}_{target}");
        let old = env::var_os(&name);
        set_variable(&name, Some("true"));
        (name, old)
    });
    Build::new()
        .with_libsodium(Some(LibLocation::new(sodium("LIB"), sodium("INCLUDE"))))
        .build();
    for (name, old) in replaced {
        set_variable(&name, old);
    }
}

/// Sets or removes an environment variable, which is how `cc` takes its settings inside `zeromq-src`.
fn set_variable(name: &str, value: Option<impl AsRef<OsStr>>) {
    // SAFETY: this script calls it only on its main thread, while no other thread runs C code.
    unsafe {
        match value {
            Some(value) => env::set_var(name, value),
            None => env::remove_var(name),
        }
    }
}

/// Applies the files in `patches/`, without the program `patch`. `NAME.diff` changes `NAME.cpp`.
fn patch(source: &Path) {
    for entry in fs::read_dir("patches").expect("cannot list libzmq/patches") {
        let path = entry.expect("cannot list libzmq/patches").path();
        let diff = fs::read_to_string(&path).expect("cannot read a file in libzmq/patches");
        let file = source.join(path.file_name().expect("a name")).with_extension("cpp");
        let mut text = fs::read_to_string(&file).expect("cannot read the source of libzmq that zeromq-src copies");
        for hunk in diff.split("\n@@").skip(1) {
            let without = |sign: char| -> String {
                let lines = hunk.lines().skip(1).filter(|line| !line.starts_with(sign));
                lines.flat_map(|line| [line.get(1..).unwrap_or(""), "\n"]).collect()
            };
            let (old, new) = (without('+'), without('-'));
            assert_eq!(
                text.matches(&old).count(),
                1,
                "cannot apply {}: this libzmq does not have the old lines exactly once; adapt the patch",
                path.display()
            );
            text = text.replace(&old, &new);
        }
        fs::write(&file, text).expect("cannot write to OUT_DIR");
    }
}

/// Compiles the library.
fn compile(source: &Path, out: &Path) {
    let mut names: Vec<String> = fs::read_dir(source)
        .expect("cannot list the source of libzmq that zeromq-src copies")
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == "cpp"))
        .filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()))
        // WebSockets need more libraries.
        .filter(|name| !name.starts_with("ws"))
        .collect();
    names.sort();

    let mut build = cc::Build::new();
    // All builds get the same libzmq. Without optimisation, tests would be slow, and their timing would differ from
    // releases. Level 3 is no faster, and takes longer to compile.
    build.cpp(true).std("c++11").warnings(false).opt_level(2);
    build.include(source).include(out).include(sodium("INCLUDE"));
    for feature in FEATURES {
        build.define(feature, "1");
    }
    build.define("ZMQ_CACHELINE_SIZE", "64");
    // If no file descriptor is free, libzmq's `accept4` calls abort the process or repeat without end. So they call
    // ours (src/accept.rs).
    build.define("accept4", "zhit_accept4");
    // Ours also enlarges the send buffer of a Unix socket (src/send_buffer.rs).
    build.define("connect", "zhit_connect");
    for (number, names) in names.chunks(names.len().div_ceil(PARTS)).enumerate() {
        // libzmq has its own `strlcpy`, which must not clash with that of newer C libraries.
        let strlcpy = "#include <string.h>\n#define strlcpy zmq_strlcpy\n".to_owned();
        let includes = names.iter().map(|name| format!("#include \"{name}\"\n"));
        let part = out.join(format!("part{number}.cpp"));
        fs::write(&part, strlcpy + &includes.collect::<String>()).expect("cannot write to OUT_DIR");
        build.file(part);
    }
    build.cargo_metadata(false).out_dir(out.join("lib")).compile("zmq");
}

/// Links the C++ library statically, so the program runs on hosts without it, and starts faster.
///
/// In some distributions, `libstdc++.a` is a separate package. If it is missing, the shared library is used.
/// `CXXSTDLIB` and `CXXSTDLIB_STATIC` have priority over this choice.
fn link_stdlib_statically() {
    for name in ["CXX", "CXXSTDLIB", "CXXSTDLIB_STATIC"] {
        println!("cargo:rerun-if-env-changed={name}");
    }
    if env::var_os("CXXSTDLIB").is_some() || env::var_os("CXXSTDLIB_STATIC").is_some() {
        return;
    }
    // The compiler of a cross build has another library, which this check cannot find.
    if env::var_os("HOST") != env::var_os("TARGET") {
        return;
    }
    let compiler = env::var("CXX").unwrap_or_else(|_| "c++".to_owned());
    // CXX may have several words, such as "ccache g++". If the file is missing, the compiler prints only its name.
    let mut words = compiler.split_whitespace();
    let program = words.next().unwrap_or("c++");
    let found = Command::new(program)
        .args(words)
        .arg("-print-file-name=libstdc++.a")
        .output();
    let found = found.map_or_default(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    if Path::new(&found).is_absolute() {
        set_variable("CXXSTDLIB_STATIC", Some("1"));
    }
}

/// Returns the folder of libsodium's library (`LIB`) or headers (`INCLUDE`), which `libsodium-sys-stable` has built.
fn sodium(what: &str) -> String {
    env::var(format!("DEP_SODIUM_{what}")).unwrap_or_else(|_| {
        panic!(
            "cannot find libsodium: libsodium-sys-stable has not set DEP_SODIUM_{what}; unset SODIUM_LIB_DIR and \
             SODIUM_USE_PKG_CONFIG, so that it builds its own libsodium"
        )
    })
}
