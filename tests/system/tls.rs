//! TLS clients with certificates. `openssl` creates the certificates and also acts as the client.

use std::assert_matches;
use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};

use harness::Test;
use rustix::process::Signal;
use support::cluster::addresses;
use support::host::{AMPLE, HOST, Host, Process, eventually};
use support::site::{Client, Reply, text};

use crate::test;

pub(crate) fn trials() -> Vec<Test> {
    vec![
        test(&["openssl"], a_certificate_decides_what_a_client_may_use),
        test(&["openssl"], a_reload_with_a_missing_layout_admits_no_new_certificates),
        test(&["openssl"], sessions_count_towards_a_guests_limit),
        test(&["openssl"], a_certificate_with_many_names_gets_a_slot),
        test(&["openssl"], a_refused_client_is_told_why),
        test(&["openssl"], changed_certificates_are_read_again),
        test(
            &["openssl"],
            an_idle_listener_uses_changed_certificates_for_its_next_caller,
        ),
        test(&["openssl"], a_listener_names_the_file_that_it_cannot_use),
        test(&["openssl"], a_listener_warns_if_its_own_certificate_has_expired),
    ]
}

/// Creates a CA and a certificate for each name, in the host's room.
pub(crate) fn make_certificates(host: &Host, names: &[&str]) {
    let mut script = "cd $ROOM
set -e
make='openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
$make -x509 -subj /CN=ca -addext keyUsage=critical,keyCertSign,cRLSign -keyout ca.key -out ca.pem
$make -x509 -subj /CN=ca -keyout other-ca.key -out other-ca.pem
cp ca.pem trusted.pem
"
    .to_owned();
    for name in names {
        let more = format!(
            "$make -subj /CN={name} -addext subjectAltName=DNS:{name} -keyout {name}.key -out {name}.csr
openssl x509 -req -in {name}.csr -CA ca.pem -CAkey ca.key -copy_extensions copy -out {name}.pem
"
        );
        script.push_str(&more);
    }
    host.run_program("sh", &["-c", &script]).run().code(0);
}

/// The path of a file in the host's room.
pub(crate) fn file(host: &Host, name: &str) -> String {
    host.room().join(name).into_os_string().into_string().expect("a path")
}

pub(crate) fn listener(host: &Host, options: &[&str]) -> (Process, String) {
    let address = addresses(&["listener"]).remove(0);
    let [certificate, key, ca] = ["lib.pem", "lib.key", "ca.pem"].map(|name| file(host, name));
    let files = ["--tls-cert", &certificate, "--tls-key", &key, "--tls-clients", &ca];
    let words = [&["listen", &address], &files[..], options].concat();
    let mut listener = host.zhit(&words).start();
    listener.wait_for_stderr("is a Hit");
    (listener, address)
}

/// A client, and the `openssl` process that encrypts its connection.
pub(crate) struct Encrypted {
    pub(crate) client: Client,
    program: Child,
}

impl Encrypted {
    /// Connects with the named certificate, or without a certificate if `name` is empty.
    pub(crate) fn connect(host: &Host, address: &str, name: &str) -> Self {
        let (ours, theirs) = UnixStream::pair().expect("a pair");
        let theirs = OwnedFd::from(theirs);
        let mut command = Command::new("openssl");
        command
            .current_dir(host.room())
            .args(["s_client", "-quiet", "-verify_return_error", "-verify_hostname", "lib"])
            .args(["-CAfile", "trusted.pem", "-connect", address]);
        if !name.is_empty() {
            command.args(["-cert", &format!("{name}.pem"), "-key", &format!("{name}.key")]);
        }
        let program = command
            .stdin(theirs.try_clone().expect("a copy"))
            .stdout(theirs)
            .stderr(Stdio::null())
            .spawn()
            .expect("openssl starts");
        Self {
            client: Client::on(ours),
            program,
        }
    }
}

impl Drop for Encrypted {
    /// Kills `openssl`, which would otherwise keep the connection open after its input ends.
    fn drop(&mut self) {
        let _ = self.program.kill();
        let _ = self.program.wait();
    }
}

/// Sends one request with the named certificate, and returns the reply.
pub(crate) fn ask(host: &Host, address: &str, name: &str) -> Reply {
    Encrypted::connect(host, address, name).client.ask(b"x")
}

fn a_certificate_decides_what_a_client_may_use() {
    let host = Host::serving(2, &["--builtin", "whoami"]);
    make_certificates(&host, &["lib", "web1", "web2", "web3"]);
    // It makes no difference whether a guest also has a key.
    let key = host
        .zhit(&["keygen", "--out", &file(&host, "web2")])
        .run()
        .code(0)
        .text();
    let guests = format!(
        "  web1: {{pools: [default], hits: 1}}\n  web2: {{key: {}, pools: [other]}}\n",
        key.trim()
    );
    let layout = host.room().join("layout.yaml");
    fs::write(&layout, format!("cluster: default\naccess:\n{guests}")).expect("a layout");
    let (listener, address) = listener(&host, &["--layout", &file(&host, "layout.yaml")]);
    let mut first = Encrypted::connect(&host, &address, "web1");
    assert!(text(first.client.ask(b"x")).ends_with("request 1"));
    // web1 may have only one Hit, so its other clients must wait for the first one.
    let mut impatient = Encrypted::connect(&host, &address, "web1");
    impatient.client.choose("wait=100ms");
    let over = impatient.client.ask(b"x");
    assert_matches!(&over, Reply::Over(over) if over.code == 5 && over.text.contains("hits"));
    let waiting = [(); 3].map(|()| {
        let mut one = Encrypted::connect(&host, &address, "web1");
        one.client.send(b"x");
        one
    });
    assert!(text(first.client.ask(b"x")).ends_with("request 2"));
    drop(first);
    std::thread::scope(|scope| {
        for mut one in waiting {
            scope.spawn(move || assert!(text(one.client.reply()).ends_with("request 1")));
        }
    });
    for (name, why) in [
        ("web2", "web2 may not use pool default"),
        ("web3", "no such entry under access"),
    ] {
        match ask(&host, &address, name) {
            Reply::Over(over) => {
                let names_host = over.text.contains(&format!("the listener on {HOST}:"));
                assert!(over.code == 7 && over.text.contains(why) && names_host, "{over:?}");
            }
            other => panic!("{name} gets {other:?}"),
        }
    }
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

fn a_reload_with_a_missing_layout_admits_no_new_certificates() {
    let host = Host::serving(1, &["--builtin", "whoami"]);
    make_certificates(&host, &["lib", "former"]);
    // This is the user's layout, which zhit finds without a flag.
    let layout = host.room().with_file_name("zhit").join("layout.yaml");
    fs::create_dir_all(layout.parent().expect("a directory")).expect("a directory");
    fs::write(&layout, "cluster: default\n").expect("a layout");
    let (listener, address) = listener(&host, &[]);
    let name = format!("listener {}", listener.pid());
    let outcome = || {
        eventually("the listener's outcome", || {
            let text = host.zhit(&["reload"]).run().text();
            text.lines().find(|line| line.contains(&name)).map(str::to_owned)
        })
    };
    fs::remove_file(&layout).expect("a layout");
    assert!(outcome().contains("refused: its file is missing"));
    let reply = ask(&host, &address, "former");
    assert_matches!(&reply, Reply::Over(over) if over.code == 7);
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

/// Together, the names exceed the maximum length of a label.
fn a_certificate_with_many_names_gets_a_slot() {
    let host = Host::serving(1, &["--builtin", "whoami"]);
    make_certificates(&host, &["lib", "web"]);
    let names: Vec<_> = (0..12).map(|n| format!("DNS:web{n}.shop.example.com")).collect();
    let script = format!(
        "cd $ROOM && openssl req -new -key web.key -subj /CN=web -addext subjectAltName={} |
openssl x509 -req -CA ca.pem -CAkey ca.key -copy_extensions copy -out web.pem",
        names.join(",")
    );
    host.run_program("sh", &["-c", &script]).run().code(0);
    let (listener, address) = listener(&host, &[]);
    assert!(text(ask(&host, &address, "web")).ends_with("request 1"));
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

fn a_refused_client_is_told_why() {
    let host = Host::serving(1, &["--builtin", "whoami"]);
    make_certificates(&host, &["lib", "web", "old", "strange", "first", "sha512"]);
    let script = "cd $ROOM
set -e
openssl x509 -req -in old.csr -CA ca.pem -CAkey ca.key -copy_extensions copy -days -1 -out old.pem
openssl x509 -req -in strange.csr -CA other-ca.pem -CAkey other-ca.key -copy_extensions copy -out strange.pem
openssl x509 -req -in sha512.csr -CA ca.pem -CAkey ca.key -copy_extensions copy -sha512 -out sha512.pem
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -nodes -subj /CN=p521 -CA ca.pem -CAkey ca.key -keyout p521.key -out p521.pem
openssl x509 -req -in first.csr -CA ca.pem -CAkey ca.key -out first.pem";
    host.run_program("sh", &["-c", script]).run().code(0);
    let (listener, address) = listener(&host, &[]);
    assert!(text(ask(&host, &address, "web")).ends_with("request 1"));
    for (name, why) in [
        ("", "no certificate"),
        ("old", "has expired"),
        ("strange", "another CA"),
        ("first", "version 1"),
        ("sha512", "unsupported signature: sign it with SHA-256"),
        ("p521", "its key has an unsupported type"),
    ] {
        match ask(&host, &address, name) {
            Reply::Over(over) => assert!(over.code == 7 && over.text.contains(why), "{name}: {over:?}"),
            other => panic!("{name} gets {other:?}"),
        }
    }
    match Client::connect_to(&address).ask(b"x") {
        Reply::Over(over) => assert!(over.text.contains("needs TLS"), "{over:?}"),
        other => panic!("without TLS, a client gets {other:?}"),
    }
    let mut balanced = Client::connect_to(&address);
    balanced.write_raw(b"PROXY TCP4 10.0.0.1 10.0.0.2 5000 7000\r\n");
    assert!(balanced.over().text.contains("PROXY protocol"));
    assert!(text(ask(&host, &address, "web")).ends_with("request 1"));
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

fn changed_certificates_are_read_again() {
    let host = Host::serving(1, &["--builtin", "whoami"]);
    make_certificates(&host, &["lib", "web"]);
    let (mut listener, address) = listener(&host, &[]);
    assert!(text(ask(&host, &address, "web")).ends_with("request 1"));
    // The new file is unusable at first. Fixing it leaves its modification time unchanged, as `chown` would.
    let run = |script: &str| {
        host.run_program("sh", &["-c", &format!("cd $ROOM && {script}")])
            .run()
            .code(0)
    };
    run("echo damaged > new.pem && touch -r other-ca.pem new.pem && mv new.pem ca.pem");
    eventually("a warning", || {
        assert!(text(ask(&host, &address, "web")).ends_with("request 1"));
        listener.has_said("keeps the old certificates").then_some(())
    });
    run("cp -p other-ca.pem ca.pem");
    eventually("a refusal", || {
        let reply = ask(&host, &address, "web");
        matches!(reply, Reply::Over(over) if over.text.contains("another CA")).then_some(())
    });
    listener.wait_for_stderr("read the certificates again");
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

fn an_idle_listener_uses_changed_certificates_for_its_next_caller() {
    let host = Host::serving(1, &["--builtin", "whoami"]);
    make_certificates(&host, &["lib", "web"]);
    let (listener, address) = listener(&host, &[]);
    fs::rename(host.room().join("other-ca.pem"), host.room().join("ca.pem")).expect("cannot replace the CA");
    let reply = ask(&host, &address, "web");
    assert_matches!(reply, Reply::Over(over) if over.text.contains("another CA"));
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

fn a_listener_names_the_file_that_it_cannot_use() {
    let host = Host::new();
    make_certificates(&host, &["lib"]);
    let script = "cd $ROOM && truncate -s 5M huge.key && openssl ecparam -genkey -noout -name secp521r1 -out p521.key";
    host.run_program("sh", &["-c", script]).run().code(0);
    let address = addresses(&["listener"]).remove(0);
    for (key, why) in [
        ("huge.key", "huge.key: it is larger than 4 MiB"),
        ("p521.key", "p521.key: zhit does not support its type"),
        ("ca.key", "the certificate is for another key"),
    ] {
        let [certificate, key, ca] = ["lib.pem", key, "ca.pem"].map(|name| file(&host, name));
        let files = ["--tls-cert", &certificate, "--tls-key", &key, "--tls-clients", &ca];
        let words = [&["listen", &address], &files[..]].concat();
        host.zhit(&words).run().code(2).says(why);
    }
}

fn a_listener_warns_if_its_own_certificate_has_expired() {
    let host = Host::new();
    make_certificates(&host, &["lib"]);
    let sign =
        "cd $ROOM && openssl x509 -req -in lib.csr -CA ca.pem -CAkey ca.key -copy_extensions copy -out lib.pem -days";
    host.run_program("sh", &["-c", &format!("{sign} -1")]).run().code(0);
    let (mut outdated, _) = listener(&host, &[]);
    outdated.wait_for_stderr("lib.pem has expired, so clients refuse this listener");
    outdated.end_by(Signal::TERM).code(0);
    host.run_program("sh", &["-c", &format!("{sign} 1")]).run().code(0);
    let (valid, _) = listener(&host, &[]);
    let ended = valid.end_by(Signal::TERM).code(0);
    assert!(!ended.stderr.contains("has expired"), "{}", ended.stderr);
}

fn sessions_count_towards_a_guests_limit() {
    let host = Host::serving(4, &["--builtin", "whoami"]);
    make_certificates(&host, &["lib", "web"]);
    let key = host
        .zhit(&["keygen", "--out", &file(&host, "web")])
        .run()
        .code(0)
        .text();
    let layout = format!(
        "cluster: default\naccess: {{web: {{key: {}, pools: [default], hits: 2}}}}",
        key.trim()
    );
    fs::write(host.room().join("layout.yaml"), layout).expect("a layout");
    let (listener, address) = listener(&host, &["--layout", &file(&host, "layout.yaml")]);
    let caller = |options: &str| {
        let mut caller = Encrypted::connect(&host, &address, "web");
        caller.client.choose(options);
        caller
    };
    let [first, second] = [(); 2].map(|()| caller("ttl=1h").client.key());
    // This wait gives the listener time to notice that the first two clients have disconnected.
    let over = caller(&format!("wait={AMPLE}")).client.over();
    assert!(over.code == 5 && over.text.contains("(hits)"), "{over:?}");
    // A guest at its limit can still continue a session. This caller sets no ttl, so it ends the session.
    assert!(text(caller(&format!("hit={first}\nwait=1h")).client.ask(b"x")).ends_with("request 1"));
    caller("ttl=1h").client.key();
    // The listener also learns that another program has ended a session.
    host.client(&["--close", &second]).run().code(0);
    caller("ttl=1h").client.key();
    listener.end_by(Signal::TERM).code(0);
}
