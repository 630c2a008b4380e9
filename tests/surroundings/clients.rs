//! The clients and servers in examples/, each in its language.

mod calls;

use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4, TcpStream};
use std::path::Path;
use std::process::Command;

use harness::Test;
use rustix::net::sockopt::set_socket_reuseaddr;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, getsockname, socket_with};
use rustix::process::Signal;

use crate::support::host::{Ended, Host, Process, Start, eventually, signal};
use crate::support::site::{Client, Reply, Site, compile, listen, text};
use crate::{named, test};

pub(crate) const TCL: &str = "/usr/include/tcl/tcl.h";

/// Each client in examples/, with the program that runs it.
pub(crate) const CLIENTS: [(&str, &str, &str); 7] = [
    ("c", "cc", "c/ask.c"),
    ("python", "python3", "clients/zhit.py"),
    ("php", "php", "clients/zhit.php"),
    ("node", "node", "clients/zhit.mjs"),
    ("java", "java", "clients/Zhit.java"),
    ("dotnet", "dotnet", "clients/Zhit.cs"),
    ("mono", "mono", "clients/Zhit.cs"),
];

const GCC_WARNINGS: &[&str] = &[
    "-Wall",
    "-Wextra",
    "-Wpedantic",
    "-Wconversion",
    "-Wshadow",
    "-Wcast-qual",
    "-Wwrite-strings",
];

/// All warnings, except those about padding, old standards, casts that C needs, and pointer arithmetic.
const CLANG_WARNINGS: &[&str] = &[
    "-Weverything",
    "-Wno-padded",
    "-Wno-declaration-after-statement",
    "-Wno-old-style-cast",
    "-Wno-zero-as-null-pointer-constant",
    "-Wno-c++98-compat-pedantic",
    "-Wno-unknown-warning-option",
    "-Wno-unsafe-buffer-usage",
];

/// Scripts that choose a deadline for their Hit. They get the directory of the clients, and the socket.
const OPTIONS: [(&str, &str, &str); 3] = [
    (
        "python3",
        "-c",
        "import sys; sys.path.insert(0, sys.argv[1]); from zhit import Hit; Hit(sys.argv[2], 'timeout=100ms').ask(b'c')",
    ),
    (
        "php",
        "-r",
        "require $argv[1] . '/zhit.php'; try { (new Hit($argv[2], 'timeout=100ms'))->ask('c'); } catch (Failed $why) { echo $why->getMessage(); }",
    ),
    (
        "node",
        "-e",
        "import(process.argv[1] + '/zhit.mjs').then(({ Hit }) => new Hit(process.argv[2], 'timeout=100ms').ask('c'))",
    ),
];

pub(crate) fn trials() -> Vec<Test> {
    // Like .NET Framework, mono has no Unix sockets.
    let clients = CLIENTS.into_iter().filter(|(language, ..)| *language != "mono");
    let clients = clients.map(|(language, program, source)| {
        let name = format!("clients::the_{language}_client_distinguishes_all_outcomes");
        named(name, &[program], move || {
            client_distinguishes_all_outcomes(program, source);
        })
    });
    let options = OPTIONS.map(|(program, flag, script)| {
        let name = format!("clients::a_page_can_choose_options_in_{program}");
        named(name, &[program], move || page_can_choose_options(program, flag, script))
    });
    let compilers = [
        ("gcc", GCC_WARNINGS),
        ("g++", GCC_WARNINGS),
        ("clang", CLANG_WARNINGS),
        ("clang++", CLANG_WARNINGS),
    ];
    let compilers = compilers.map(|(compiler, warnings)| {
        let name = format!("clients::the_header_compiles_without_a_warning_with_{compiler}");
        named(name, &[compiler], move || {
            header_compiles_without_a_warning(compiler, warnings);
        })
    });
    let sanitizers = [
        ("thread", "-fsanitize=thread"),
        ("address", "-fsanitize=address,undefined"),
    ];
    let sanitizers = sanitizers.map(|(sanitizer, flag)| {
        let name = format!("clients::a_hundred_hits_at_once_pass_under_the_{sanitizer}_sanitizer");
        named(name, &[flag], move || hundred_hits_pass_under_sanitizer(flag)).alone()
    });
    let others = [
        test(&[], a_request_that_is_too_long_fails_and_no_part_of_it_runs),
        test(
            &["python3"],
            a_server_in_python_keeps_a_sum_for_each_hit_and_answers_broadcasts,
        ),
        test(&["python3"], a_server_in_python_forgets_a_hit_that_ends_in_a_request),
        test(&["python3"], a_page_outlives_a_server_in_python_that_dies_in_open),
        test(&["java"], a_server_in_java_inherits_its_socket_as_descriptor_0),
        test(&[], a_library_that_leaks_is_replaced_after_max_hits),
        test(
            &[TCL, "curl", "python3"],
            pages_of_a_threaded_web_server_ask_the_tcl_library,
        ),
    ];
    clients
        .chain(options)
        .chain(calls::trials())
        .chain(compilers)
        .chain(sanitizers)
        .chain(others)
        .collect()
}

pub(crate) fn example(name: &str) -> String {
    format!("{}/examples/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// The words that start a client. Compiles it if necessary.
pub(crate) fn command(program: &str, source: &str) -> Vec<String> {
    match program {
        "cc" => vec![compile(program, &format!("examples/{source}"), &[])],
        "dotnet" => vec![program.to_owned(), dotnet(source)],
        "mono" => {
            let compiled = format!("{}/client.exe", std::env::temp_dir().display());
            // The C# of .NET Framework.
            let words = ["-langversion:5", &format!("-out:{compiled}"), &example(source)];
            Start::new("mcs", &words).run().code(0).quiet();
            vec![program.to_owned(), compiled]
        }
        _ => vec![program.to_owned(), example(source)],
    }
}

/// Compiles a program for .NET. Returns its path.
fn dotnet(source: &str) -> String {
    let compile = |directory: &Path| {
        let options = [
            "PublishAot=false",
            "UseAppHost=false",
            "InvariantGlobalization=true",
            "TreatWarningsAsErrors=true",
        ];
        let mut command = Command::new("dotnet");
        command
            .args(["build", "--disable-build-servers", &example(source), "-o"])
            .arg(directory)
            .args(options.map(|option| format!("--property:{option}")))
            // The compiler writes into the home directory, and would send statistics to its makers.
            .env("HOME", env!("CARGO_TARGET_TMPDIR"))
            .env("DOTNET_CLI_TELEMETRY_OPTOUT", "1")
            .env("DOTNET_GENERATE_ASPNET_CERTIFICATE", "false");
        let built = command.output().expect("dotnet starts");
        let output = String::from_utf8_lossy(&built.stdout);
        assert!(built.status.success(), "cannot compile {source}: {output}");
    };
    let text = fs::read(example(source)).expect("cannot read the client for .NET");
    let directory = harness::build_once(env!("CARGO_TARGET_TMPDIR"), "dotnet", text, compile);
    format!("{}/Zhit.dll", directory.display())
}

/// Fails if a client reports another outcome.
#[track_caller]
pub(crate) fn assert_reports(ended: &Ended, outcome: &str, reason: &str) {
    let output = ended.text() + &ended.stderr;
    assert!(
        output.to_lowercase().contains(outcome) && output.contains(reason),
        "the output must contain {outcome:?} and {reason:?}: {output}"
    );
}

/// Reserves a port of 127.0.0.1 until this process exits. The kernel gives it to no other program, but a server that names it can
/// listen there with `SO_REUSEADDR`.
pub(crate) fn reserve_port() -> u16 {
    let socket = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None).expect("a socket");
    set_socket_reuseaddr(&socket, true).expect("an option");
    bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let address = getsockname(&socket).expect("an address");
    std::mem::forget(socket);
    SocketAddrV4::try_from(address).expect("an IP address").port()
}

/// C99, C11 and C++17.
fn header_compiles_without_a_warning(compiler: &str, warnings: &[&str]) {
    let standards: &[_] = if compiler.ends_with("++") {
        &["-std=c++17"]
    } else {
        &["-std=c99", "-std=c11"]
    };
    for standard in standards {
        compile(
            compiler,
            "tests/support/site/pages.c",
            &[&[*standard, "-Werror"], warnings].concat(),
        );
    }
}

fn hundred_hits_pass_under_sanitizer(flag: &str) {
    let flags = ["-g", flag, "-fno-sanitize-recover=undefined"];
    let [server, pages] =
        ["server", "pages"].map(|name| compile("cc", &format!("tests/support/site/{name}.c"), &flags));
    // At the first error that the sanitizer finds, the server exits, and its Hits are lost.
    let server = ["--server", "--", "env", "TSAN_OPTIONS=halt_on_error=1", &server];
    let worker = [&["--broadcast-to-server"], &server[..]].concat();
    let site = Site::of(Host::serving(100, &worker), &[]);
    let path = site.path();
    let words = [path.to_str().expect("a path"), "100"];
    let pages = site.host.run_program(&pages, &words).start();
    // The server answers these on other threads. The second one comes from the server itself.
    for request in ["t", "A"] {
        site.host.zhit(&["broadcast", request]).run();
        assert!(matches!(site.connect().ask(b"At"), Reply::Answer(_)));
    }
    for _ in 0..20 {
        let [mut cancels, mut half, mut leaves, mut reads_little] = [(); 4].map(|()| site.connect());
        cancels.send(b"c");
        cancels.cancel(1);
        half.send(b"echo");
        half.shut_down_writing();
        leaves.write_raw(b"D\0\0\0\x04echo");
        reads_little.send(b"b3000000");
        assert!(matches!(cancels.reply(), Reply::Failed(..)));
        assert_eq!(text(half.reply()), "echo");
    }
    pages.wait().code(0).quiet().wrote("100 pages\n");
    site.host.zhit(&["broadcast", "t"]).run().code(0);
    let [mut busy, mut last] = [(); 2].map(|()| site.connect());
    // A Hit that had not begun would go to the next server.
    assert!(text(busy.ask(b"t")).ends_with("request 1"));
    busy.send(b"c");
    last.send(b"x");
    for client in [&mut busy, &mut last] {
        assert!(client.over().text.contains("exit 3"));
    }
    site.stop();
}

fn client_distinguishes_all_outcomes(program: &str, source: &str) {
    let site = Site::new(1, &[], &["--wait", "30s"]);
    let words = command(program, source);
    let ask = |socket: &str, requests: &[&str]| -> Ended {
        let path = site.host.room().join(socket);
        let mut all: Vec<&str> = words[1..].iter().map(String::as_str).collect();
        all.push(path.to_str().expect("a path"));
        all.extend(requests);
        site.host.run_program(&words[0], &all).run()
    };
    let replies = ask("socket", &["t", "t", "b3000000"]).code(0).text();
    let lines: Vec<&str> = replies.lines().collect();
    let [first, second, large] = lines[..] else {
        panic!("three replies, not {}", lines.len())
    };
    let thread = first.strip_suffix(" request 1").expect("the first request of a Hit");
    assert_eq!(second, format!("{thread} request 2"));
    assert_eq!(large.len(), 3_000_000);

    assert_reports(&ask("socket", &["t", "f"]), "failed", "as you asked");
    assert_reports(&ask("socket", &["t", "x"]), "lost", "the server");
    let impatient = listen(&site.host, "impatient", &["--wait", "100ms"]);
    let mut other = site.connect();
    // This Hit takes the only slot.
    text(other.ask(b"t"));
    assert_reports(&ask("impatient", &["t"]), "busy", "slot");
    drop(other);
    impatient.end_by(Signal::TERM).code(0);
    site.stop();
}

fn page_can_choose_options(program: &str, flag: &str, script: &str) {
    let site = Site::new(1, &[], &[]);
    let path = site.path();
    let words = [flag, script, &example("clients"), path.to_str().expect("a path")];
    let ended = site.host.run_program(program, &words).run();
    let output = ended.text() + &ended.stderr;
    assert!(output.contains("the deadline of 100ms passed"), "{output}");
    site.stop();
}

/// The rest of a long request must not run as the next request, even if it looks like one.
fn a_request_that_is_too_long_fails_and_no_part_of_it_runs() {
    let small = compile("cc", "tests/support/site/server.c", &["-DZHIT_BODY_MAX=1000000"]);
    let mut site = Site::of(Host::serving(1, &["--server", "--", &small]), &[]);
    let mut client = site.connect();
    let inner = b"E\0\0\0\x06lwrong".repeat(200_000);
    let long = [&b"_"[..], &inner].concat();
    let reason = "the request is too long for this server".to_owned();
    assert_eq!(client.ask(&long), Reply::Failed(1, reason));
    assert_eq!(client.ask(b"lright"), Reply::Answer(Vec::new()));
    site.host.worker().wait_for_stderr(": line right\n");
    let stderr = site.host.take_worker().end_by(Signal::TERM).code(0).stderr;
    assert!(!stderr.contains("wrong"), "{stderr}");
    drop(client);
    site.stop();
}

fn a_server_in_python_keeps_a_sum_for_each_hit_and_answers_broadcasts() {
    let server = [
        "--broadcast-to-server",
        "--server",
        "--",
        "python3",
        &example("server.py"),
    ];
    let site = Site::of(Host::serving(1, &server), &[]);
    let mut client = site.connect();
    for (request, sum) in [("1", "1"), ("2", "3"), ("4", "7")] {
        assert_eq!(text(client.ask(request.as_bytes())).split(',').next(), Some(sum));
    }
    assert!(matches!(client.ask(b"x"), Reply::Failed(65, _)));
    site.host
        .zhit(&["broadcast", "x"])
        .run()
        .code(0)
        .wrote("alpha/w1: 1 Hits\n");
    let report = text(client.ask(b"all"));
    assert!(report.contains("alpha/w1: 1 Hits\n"), "{report}");
    drop(client);
    site.stop();
}

fn a_page_outlives_a_server_in_python_that_dies_in_open() {
    let dies_once = "import os, sys
from server import serve
def begin():
    try:
        os.rmdir(sys.argv[1])
    except OSError:
        return
    os._exit(3)
serve(begin, lambda state, request: request)";
    let room = tempfile::tempdir().expect("a directory");
    let once = room.path().join("once");
    fs::create_dir(&once).expect("a directory");
    let once = once.to_str().expect("a path");
    let module = format!("PYTHONPATH={}", example(""));
    let server = ["--server", "--", "env", &module, "python3", "-c", dies_once, once];
    let site = Site::of(Host::serving(1, &server), &[]);
    assert_eq!(text(site.connect().ask(b"page")), "page");
    assert!(!room.path().join("once").exists(), "no server has died");
    site.stop();
}

fn a_server_in_python_forgets_a_hit_that_ends_in_a_request() {
    let server = ["--server", "--", "python3", &example("server.py")];
    let site = Site::of(
        Host::serving(1, &[&["--broadcast-to-server"], &server[..]].concat()),
        &[],
    );
    let mut client = site.connect();
    text(client.ask(b"1"));
    client.write_raw(b"D\0\0\0\x012");
    drop(client);
    eventually("the end of the Hit", || {
        let count = site.host.zhit(&["broadcast", "x"]).run().code(0).text();
        (count == "alpha/w1: 0 Hits\n").then_some(())
    });
    site.stop();
}

fn a_server_in_java_inherits_its_socket_as_descriptor_0() {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/surroundings/Echo.java");
    let site = Site::of(Host::serving(1, &["--server", "--", "java", source]), &[]);
    for _ in 0..2 {
        let mut client = site.connect();
        assert_eq!(text(client.ask(b"one")), "one");
        assert_eq!(text(client.ask(b"two")), "two");
    }
    site.stop();
}

fn a_library_that_leaks_is_replaced_after_max_hits() {
    let zones = compile("cc", "examples/c/zones.c", &[]);
    let mut site = Site::of(Host::serving(1, &["--max-hits", "2", "--server", "--", &zones]), &[]);
    for zone in ["Europe/Berlin", "Asia/Tokyo", "America/Lima", "UTC"] {
        let time = text(site.connect().ask(format!("{zone} 1700000000").as_bytes()));
        assert!(time.starts_with("2023-11-1"), "{time}");
    }
    site.host.worker().wait_for_stderr("has ended");
    site.stop();
}

/// A web application whose pages ask the Tcl library. It runs as long as its listener.
struct Web {
    app: Process,
    url: String,
}

impl Web {
    fn start(host: &Host) -> Self {
        let port = reserve_port();
        let path = host.room().join("page.sock");
        let path = path.to_str().expect("a path");
        let (program, port_text) = (example("web/app.py"), port.to_string());
        let words = [
            "--listen", path, "--wait", "2s", "--", "python3", &program, path, &port_text,
        ];
        let app = host.client(&words).start();
        eventually("the web server", || TcpStream::connect(("127.0.0.1", port)).ok());
        Self {
            app,
            url: format!("http://127.0.0.1:{port}/"),
        }
    }

    /// Starts a request to count the words of a text.
    fn start_request(&self, host: &Host, text: &[u8]) -> Process {
        let what = "%{http_code} %header{retry-after}";
        let words = ["-s", "-w", what, "--data-binary", "@-", &self.url];
        host.run_program("curl", &words).stdin(text).start()
    }

    /// Returns the page, its status, and its `Retry-After` header.
    fn ask(&self, host: &Host, text: &[u8]) -> String {
        self.start_request(host, text).wait().code(0).text()
    }
}

fn pages_of_a_threaded_web_server_ask_the_tcl_library() {
    let tcl = compile("cc", "examples/c/tcl.c", &["-I/usr/include/tcl", "-ltcl"]);
    let library = concat!("TCL_LIBRARY=", env!("CARGO_MANIFEST_DIR"), "/tests/surroundings/tcl");
    let worker = ["--grace", "1s", "--server", "--", "env", library, &tcl];
    let mut host = Host::serving(1, &worker);
    let web = Web::start(&host);
    let counted = "13 bytes, 3 words, 2 lines\n200 ";
    assert_eq!(web.ask(&host, b"one two\nthree"), counted);
    let large = "twenty bytes a line\n".repeat(1_000_000);
    let page = web.ask(&host, large.as_bytes());
    assert_eq!(page, "20000000 bytes, 4000000 words, 1000000 lines\n200 ");

    // The server is killed while it counts.
    let page = web.start_request(&host, b"wait");
    let pid = host.wait_for_file("counting").parse();
    signal(pid.expect("the pid of the server"), Signal::KILL);
    let page = page.wait().code(0).text();
    assert_eq!(page, "The server crashed while it counted. Please try again.\n502 ");
    eventually("the next server", || {
        (web.ask(&host, b"one two\nthree") == counted).then_some(())
    });

    // Another client has the only slot; then a second worker starts.
    let path = host.room().join("page.sock");
    let mut other = Client::connect(&path);
    text(other.ask(b"pid"));
    let page = web.ask(&host, b"a text");
    assert_eq!(page, "The server is busy. Please try again in a second.\n503 1");
    host.start_worker(&worker);
    eventually("the second worker", || {
        (web.ask(&host, b"one two\nthree") == counted).then_some(())
    });
    drop(other);
    let ended = web.app.end_by(Signal::TERM).died_by(Signal::TERM);
    ended
        .says("cannot count the text: the Hit was lost: ")
        .says("request 2 may have run without a complete answer");
    assert!(!path.exists(), "the listener removes its socket");
    host.stop();
}
