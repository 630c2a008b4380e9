//! Runs the client libraries against listeners that they reach over TCP or TLS, including listeners that are dead,
//! busy or impostors. All listeners are on this machine.

mod programs;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use harness::Test;
use rustix::net::sockopt::set_socket_reuseaddr;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, getsockname, socket, socket_with};
use rustix::process::Signal;
use support::host::{Ended, Host, Process, Start};
use support::site::{compile, server};

use self::programs::{CLIENTS, assert_reports, command, example, in_repository};
use crate::{named, test};

/// Generates the keys. That takes seconds, so all tests share them.
const KEYS: &str =
    "for name in ca impostor other host beta false web1 web2; do openssl genrsa -out $name.key 2048 || exit; done";

/// Creates three CAs, two of which differ only in their keys, and X.509 v3 certificates. Each certificate's `.pem` file
/// includes its key. The `.pfx` files use legacy encryption, because mono and old versions of Windows support nothing
/// newer.
const CERTIFICATES: &str = r#"
set -e
ca() {
  openssl req -x509 -key "$1.key" -out "$1.pem" -days 2 -set_serial 1 -subj "/CN=$2"
}
sign() {
  openssl req -new -key "$1.key" -out "$1.csr" -subj "/CN=$1"
  printf 'subjectAltName=%s\n' "$2" > "$1.ext"
  openssl x509 -req -in "$1.csr" -CA "$3.pem" -CAkey "$3.key" -set_serial 2 -days 2 -extfile "$1.ext" -out "$1.crt"
  cat "$1.crt" "$1.key" > "$1.pem"
  openssl pkcs12 -export -in "$1.pem" -out "$1.pfx" -passout pass: -certpbe PBE-SHA1-3DES -keypbe PBE-SHA1-3DES -macalg sha1
}
ca ca ours
ca impostor ours
ca other other
sign host DNS:localhost ca
sign beta DNS:beta ca
sign false DNS:localhost impostor
sign web1 DNS:web1 ca
sign web2 DNS:web2 other
"#;

pub(crate) fn trials() -> Vec<Test> {
    CLIENTS
        .into_iter()
        .map(|(language, program, source)| {
            let name = format!("remote::the_{language}_client_finds_a_listener_that_works");
            let tls = (program == "php").then_some("php-openssl");
            let needs: Vec<_> = [program, "openssl"].into_iter().chain(tls).collect();
            let test = named(name, &needs, move || {
                client_finds_a_listener_that_works(program, source);
            });
            if language == "mono" {
                test.release("other platforms")
            } else {
                test
            }
        })
        .chain([
            test(&["python3", "php", "node"], callers_in_three_languages_share_a_session),
            test(&["System.Web", "openssl"], the_iis_example_tells_its_errors_apart),
        ])
        .collect()
}

/// Returns the path of a certificate file. The first call creates all of them.
fn certificate(name: &str) -> String {
    static DIRECTORY: OnceLock<String> = OnceLock::new();
    let make = || {
        let directory = format!("{}/certificates", std::env::temp_dir().display());
        fs::create_dir(&directory).expect("a directory");
        let keys = harness::build_once(env!("CARGO_TARGET_TMPDIR"), "keys", KEYS, |keys| {
            let made = Command::new("sh").args(["-c", KEYS]).current_dir(keys).status();
            assert!(made.expect("sh starts").success(), "cannot make the keys");
        });
        let script = format!("cd '{directory}'\ncp '{}'/*.key .\n{CERTIFICATES}", keys.display());
        Start::new("sh", &["-c", &script]).run().code(0);
        directory
    };
    format!("{}/{name}", DIRECTORY.get_or_init(make))
}

/// A host with listeners on TCP ports.
struct Remote {
    host: Host,
    listeners: Vec<Process>,
}

impl Remote {
    fn new(server: &str) -> Self {
        let host = Host::serving(1, &["--grace", "1s", "--server", "--", server]);
        let listeners = Vec::new();
        Self { host, listeners }
    }

    /// Starts a listener, and returns its port.
    fn listen(&mut self, options: &[&str]) -> u16 {
        let port = reserve_port();
        let address = format!("127.0.0.1:{port}");
        let mut listener = self.host.zhit(&[&["listen", &address], options].concat()).start();
        listener.wait_for_stderr("is a Hit");
        self.listeners.push(listener);
        port
    }

    /// Starts a listener with a certificate, and returns its address.
    fn listen_as(&mut self, name: &str, options: &[&str]) -> String {
        let [own, ca] = [name, "ca"].map(|name| certificate(&format!("{name}.pem")));
        let tls = ["--tls-cert", &own, "--tls-key", &own, "--tls-clients", &ca];
        format!("tls://localhost:{}", self.listen(&[&tls, options].concat()))
    }

    fn stop(self) {
        for listener in self.listeners {
            listener.end_by(Signal::TERM).code(0);
        }
        self.host.stop();
    }
}

/// Reserves a port on 127.0.0.1 until this process exits. The kernel will not assign the port to another program, but a
/// server can still bind it explicitly with `SO_REUSEADDR`.
fn reserve_port() -> u16 {
    let socket = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None).expect("a socket");
    set_socket_reuseaddr(&socket, true).expect("an option");
    bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let address = getsockname(&socket).expect("an address");
    std::mem::forget(socket);
    SocketAddrV4::try_from(address).expect("an IP address").port()
}

/// An address that refuses connections, as long as the socket exists.
fn dead() -> (OwnedFd, String) {
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None).expect("a socket");
    bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let address: SocketAddr = getsockname(&socket)
        .expect("an address")
        .try_into()
        .expect("an IP address");
    (socket, format!("tls://localhost:{}", address.port()))
}

fn client_finds_a_listener_that_works(program: &str, source: &str) {
    let mut remote = Remote::new(server());
    let plain = format!("tcp://127.0.0.1:{}", remote.listen(&["--insecure"]));
    let working = remote.listen_as("host", &["--wait", "30s"]);
    let busy = remote.listen_as("host", &["--pool", "none", "--wait", "100ms"]);
    let names = ["false", "beta"];
    let untrusted: Vec<String> = names.iter().map(|name| remote.listen_as(name, &[])).collect();
    let (_socket, dead) = dead();
    // This listener accepts connections but never answers.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let silent = format!("tls://localhost:{}", silent.local_addr().expect("an address").port());

    let client = command(program, source);
    let ask = |addresses: &[&String], name: &str, requests: &[&str]| -> Ended {
        let addresses = addresses.iter().map(|one| one.as_str()).collect::<Vec<_>>().join(",");
        let mut words: Vec<&str> = client[1..].iter().map(String::as_str).collect();
        words.push(&addresses);
        words.extend(requests);
        let form = if Path::new(source).extension().is_some_and(|kind| kind == "cs") {
            "pfx"
        } else {
            "pem"
        };
        let mut start = remote.host.run_program(&client[0], &words);
        if addresses.starts_with("tcp://") {
            return start.run();
        }
        if !name.is_empty() {
            start = start.env("ZHIT_CERTIFICATE", certificate(&format!("{name}.{form}")));
        }
        start.env("ZHIT_CA", certificate("ca.pem")).run()
    };
    let assert_answers = |ended: Ended| {
        let replies = ended.code(0).text();
        let requests: Vec<_> = replies.lines().map(|line| line.split_once(" request ")).collect();
        let [Some((first, "1")), Some((second, "2"))] = requests[..] else {
            panic!("two requests of one Hit, not {replies}")
        };
        assert_eq!(first, second, "the thread");
    };
    assert_answers(ask(&[&plain], "", &["t", "t"]));
    // The client starts at a random address, so it will probably have to skip some that do not work.
    let all = [&dead, &dead, &busy, &busy, &dead, &busy, &silent, &working];
    assert_answers(ask(&all, "web1", &["t", "t"]));
    assert_reports(&ask(&[&dead, &busy], "web1", &["t"]), "busy", "pool none");
    assert_reports(&ask(&[&working], "web2", &["t"]), "lost", "another CA");
    assert_reports(&ask(&[&working], "", &["t"]), "lost", "no certificate");

    // A client that trusted these listeners would send its requests to anyone who can intercept the traffic.
    for (address, name) in untrusted.iter().zip(names) {
        let ended = ask(&[address], "web1", &["t"]);
        assert_ne!(ended.code, 0, "{program} trusts the listener {name}");
        assert_eq!(ended.text().matches("request 1").count(), 0);
    }
    remote.stop();
}

/// Each caller prints the reply and its Hit's key. Its arguments are the folder libraries/, the address and the
/// session's key, which is empty at first.
const CALLERS: [(&str, &str, &str); 3] = [
    (
        "python3",
        "-c",
        "import sys; sys.path.insert(0, sys.argv[1] + '/python'); from zhit import Hit
with Hit(sys.argv[2], ttl='1m', hit=sys.argv[3] or None) as hit: print(hit.ask(b't').decode(), hit.key)",
    ),
    (
        "php",
        "-r",
        "require $argv[1] . '/php/zhit.php'; $hit = new Hit($argv[2], ttl: '1m', hit: $argv[3] ?: null);
            echo $hit->ask('t'), ' ', $hit->key;",
    ),
    (
        "node",
        "-e",
        "import(process.argv[1] + '/node/zhit.mjs').then(async ({ Hit }) => {
            const hit = new Hit(process.argv[2], { ttl: '1m', hit: process.argv[3] || undefined });
            console.log(`${await hit.ask('t')} ${hit.key}`); await hit.close(); })",
    ),
];

fn callers_in_three_languages_share_a_session() {
    let mut remote = Remote::new(server());
    let address = format!("tcp://127.0.0.1:{}", remote.listen(&["--insecure"]));
    let (mut session, mut thread) = (String::new(), None);
    for ((program, flag, script), request) in CALLERS.into_iter().zip(1..) {
        let words = [flag, script, &in_repository("libraries"), &address, &session];
        let output = remote.host.run_program(program, &words).run().code(0).text();
        let [_, number, _, count, key] = output.split_whitespace().collect::<Vec<_>>()[..] else {
            panic!("a reply and a key, not {output}")
        };
        assert_eq!(count, request.to_string(), "the number of the request in {program}");
        assert_eq!(thread.get_or_insert(number.to_owned()), number);
        key.clone_into(&mut session);
    }
    remote.stop();
}

/// Copies a file of the repository into `directory`, which is created if necessary.
fn install(source: &str, directory: &Path) {
    fs::create_dir_all(directory).expect("a directory");
    let name = Path::new(source).file_name().expect("a name");
    fs::copy(in_repository(source), directory.join(name)).expect("a copy");
}

fn the_iis_example_tells_its_errors_apart() {
    let counter = compile("cc", "examples/iis/server.c", &["-Ilibraries/c"]);
    let mut remote = Remote::new(&counter);
    let working = remote.listen_as("host", &["--wait", "30s"]);
    let layout = remote.host.room().join("others.yaml");
    fs::write(&layout, "cluster: default\naccess: {web2: {pools: [default]}}\n").expect("a layout");
    let refusing = remote.listen_as("host", &["--layout", layout.to_str().expect("a path")]);
    // This listener answers nothing while it waits for a worker, so only the page's deadline can end the call.
    let waiting = remote.listen_as("host", &["--pool", "absent", "--wait", "1h"]);
    let (_socket, dead) = dead();
    let site: PathBuf = remote.host.room().join("site");
    install("examples/iis/count.ashx", &site);
    install("libraries/dotnet/Zhit.cs", &site.join("App_Code"));
    for directory in ["bin", "App_Data"] {
        fs::create_dir(site.join(directory)).expect("a directory");
    }
    for name in ["web1.pfx", "ca.pem"] {
        fs::copy(certificate(name), site.join("App_Data").join(name)).expect("a copy");
    }
    let [caller, upload] = ["bin/Post.exe", "upload.txt"].map(|name| site.join(name).display().to_string());
    fs::write(&upload, "one twö\nthree").expect("a file");
    // This check fails a page that leaves it to the client to read the upload from the visitor.
    let read = "return _body.Read(";
    let check = r#"if (Environment.StackTrace.Contains(" Zhit")) throw new Exception("the upload was not saved");"#;
    let post = fs::read_to_string(example("iis/Post.cs")).expect("the source");
    assert!(post.contains(read));
    let (out, source) = (format!("-out:{caller}"), site.join("Post.cs").display().to_string());
    fs::write(&source, post.replace(read, &format!("{check} {read}"))).expect("a file");
    let compiler = remote.host.run_program("mcs", &["-r:System.Web.dll", &out, &source]);
    compiler.run().code(0);

    let ask = |addresses: &str, deadline: &str| -> String {
        let settings = fs::read_to_string(example("iis/web.config")).expect("the settings");
        let settings = settings.replace("tls://alpha:7000,tls://beta:7000", addresses);
        let settings = settings.replace("00:01:30", deadline);
        fs::write(site.join("web.config"), settings).expect("the settings are written");
        let words = [&caller, "count.ashx", &upload];
        // ASP.NET compiles count.ashx into the temporary directory.
        let start = remote
            .host
            .run_program("mono", &words)
            .env("TMPDIR", remote.host.room());
        start.run().code(0).text()
    };
    let ample = "00:02:00";
    let response = ask(&format!("{dead},{working}"), ample);
    assert_eq!(response, "3 words, 13 characters\nHTTP 200\n");
    assert_eq!(ask(&dead, ample), "The server cannot be reached.\nHTTP 503\n");
    assert_eq!(
        ask(&refusing, ample),
        "This site has no access to the server.\nHTTP 500\n"
    );
    assert_eq!(
        ask(&waiting, "00:00:03"),
        "The server failed or stopped answering.\nHTTP 502\n"
    );
    remote.stop();
}
