//! How the guests of a TLS listener lose their access.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use rustix::process::Signal;
use rustls::{ClientConnection, StreamOwned};
use support::cluster::addresses;
use support::host::{Process, eventually};
use zhit_core::frame;

use super::copies::{HEAD, Machine};
use super::membership::{is_echoed_over_tls, listen};
use super::{LONG, start_in_room};
use crate::sockets::tls::Tls;

/// The entry of the test certificate.
const WEB: &str = "web: {pools: [default]}";

/// A host with an echo, and the certificates for a listener.
struct Site {
    alpha: Machine,
    entry: String,
    address: String,
    tls: Tls,
}

impl Site {
    fn new(guests: &str) -> Self {
        let alpha = Machine::new("alpha");
        let at = addresses(&["alpha", "tls"]);
        let mut site = Self {
            entry: alpha.entry("alpha", &at[0]),
            address: at[1].clone(),
            tls: Tls::new(&alpha.host.room()).unwrap(),
            alpha,
        };
        site.alpha.receive(&site.layout(guests));
        site.alpha.host.start_worker(&[]);
        site.alpha.host.wait_for_slots(4);
        site
    }

    fn layout(&self, guests: &str) -> String {
        let pools = "pools: {default: {handler: [cat], slots: 4}, other: {handler: [cat]}}";
        format!("{HEAD}{}access: {{{guests}}}\n{pools}\n", self.entry)
    }

    /// The arguments of a TLS listener.
    fn arguments(&self, flags: &str) -> String {
        format!("{} {} {flags}", self.address, self.tls.listener_flags.join(" "))
    }

    fn wait_for_listener(&self) {
        self.alpha.host.wait_for("the listener", |pong| {
            pong.state.iter().any(|state| !state.listeners.is_empty())
        });
    }

    /// Connects, and sends these options unless they are empty.
    fn connect(&self, options: &str) -> Hit {
        let mut stream = StreamOwned::new(self.tls.client(), TcpStream::connect(&self.address).unwrap());
        if !options.is_empty() {
            stream.write_all(&frame::options(options)).unwrap();
        }
        Hit(stream)
    }

    fn open_hit(&self) -> Hit {
        let mut hit = self.connect("");
        assert!(hit.is_served());
        hit
    }

    fn admits(&self) -> bool {
        is_echoed_over_tls(&self.tls, &self.address)
    }

    /// Installs a layout with these guests, and returns the JSON of a successful reload.
    fn reload(&self, guests: &str) -> String {
        self.alpha.receive(&self.layout(guests));
        let reload = format!("zhit reload --all --layout-only --strict --json --wait {LONG}");
        self.alpha.sh(&reload).code(0).text()
    }

    fn stop(self, listener: Process) {
        listener.end_by(Signal::TERM).code(0);
        self.alpha.host.stop();
    }
}

struct Hit(StreamOwned<ClientConnection, TcpStream>);

impl Hit {
    /// Sends a request. Returns the kind of the frame that ends its reply, and the text of the session's key or of the
    /// failure.
    fn ask(&mut self) -> std::io::Result<(u8, String)> {
        self.0.write_all(b"E\0\0\0\x01x")?;
        let mut text = String::new();
        loop {
            let mut head = [0; 5];
            self.0.read_exact(&mut head)?;
            let [kind, length @ ..] = head;
            let mut body = vec![0; u32::from_be_bytes(length) as usize];
            self.0.read_exact(&mut body)?;
            if !b"DE".contains(&kind) {
                text = String::from_utf8_lossy(&body).into_owned();
            }
            if !b"DK".contains(&kind) {
                return Ok((kind, text));
            }
        }
    }

    /// Sends a request, and returns whether its whole reply arrives.
    fn is_served(&mut self) -> bool {
        matches!(self.ask(), Ok((b'E', _)))
    }
}

/// The listener does not follow its file, so that only the reload can have closed the connection.
#[test]
fn a_reload_ends_the_open_hits_of_a_guest_that_loses_its_entry_or_its_pool() {
    let site = Site::new(WEB);
    let listener = listen(&site.alpha, &site.arguments("--no-follow-layout"));
    site.wait_for_listener();
    for (guests, is_kept) in [
        ("web: {pools: [default, other], hits: 1}", true),
        ("web: {pools: [other]}", false),
        ("ann: {pools: [default]}", false),
    ] {
        site.reload(WEB);
        let mut hit = site.open_hit();
        site.reload(guests);
        assert_eq!(hit.is_served(), is_kept, "{guests}");
        drop(hit);
        site.alpha.host.wait_for_slots(4);
    }
    site.stop(listener);
}

#[test]
fn a_resumed_session_is_checked_against_its_own_pool() {
    const BOTH: &str = "web: {pools: [default, other]}";
    const OTHER: &str = "web: {pools: [other]}";
    let mut site = Site::new(BOTH);
    site.alpha.host.start_worker(&["--pool", "other", "--slots", "1"]);
    let listener = listen(&site.alpha, &site.arguments("--no-follow-layout"));
    site.wait_for_listener();
    let [key, other_key] = ["default", "other"].map(|pool| {
        let open = format!("zhit client --pool {pool} --wait {LONG} --ttl 1h --open");
        site.alpha.sh(&open).code(0).text().trim().to_owned()
    });
    let resume = |key: &str, options: &str| site.connect(&format!("hit={key}\nwait=1h\n{options}"));

    site.reload(OTHER);
    // Without `ttl`, a caller that is admitted ends the session.
    for options in ["pool=other\nttl=1h", "pool=other", "ttl=1h"] {
        let (kind, text) = resume(&key, options).ask().unwrap();
        let is_refused = kind == b'X' && text.contains("may not use pool default");
        assert!(is_refused, "{options:?}: {} {text}", char::from(kind));
    }
    assert!(resume(&other_key, "ttl=1h").is_served());

    site.reload(BOTH);
    let mut revoked = resume(&key, "pool=other\nttl=1h");
    let mut kept = resume(&other_key, "ttl=1h");
    assert!(revoked.is_served() && kept.is_served());
    site.reload(OTHER);
    assert!(!revoked.is_served() && kept.is_served());
    drop(kept);

    site.reload(BOTH);
    assert!(site.connect(&format!("hit={other_key}\nwait=1h")).is_served());
    site.alpha.host.wait_for_slots(5);
    site.stop(listener);
}

#[test]
fn a_reload_ends_the_idle_sessions_that_a_revoked_guest_has_used_last() {
    let site = Site::new(WEB);
    let listener = listen(&site.alpha, &site.arguments("--no-follow-layout"));
    site.wait_for_listener();
    let [idle, taken_over] = [(); 2].map(|()| site.connect("ttl=1h").ask().unwrap().1);
    let resume = |key: &str| site.alpha.sh(&format!("zhit client --wait {LONG} --hit {key} x"));
    resume(&taken_over).code(0);
    site.reload("web: {pools: [default], hits: 9}");
    assert!(site.connect(&format!("hit={idle}\nttl=1h\nwait=1h")).is_served());
    site.reload("");
    site.alpha
        .host
        .wait_for("one session has ended", |pong| pong.workers[0].busy == 1);
    resume(&idle).code(6);
    resume(&taken_over).code(0);
    site.alpha.sh(&format!("zhit client --close {taken_over}")).code(0);
    site.stop(listener);
}

#[test]
fn a_reload_of_one_host_fails_if_a_listener_keeps_the_guest_in_another_file() {
    let site = Site::new(WEB);
    fs::write(site.alpha.host.room().join("own.yaml"), site.layout(WEB)).unwrap();
    let listener = listen(&site.alpha, &site.arguments("--layout own.yaml"));
    site.wait_for_listener();
    site.alpha.receive(&site.layout(""));
    site.alpha
        .sh(&format!("zhit reload --layout-only --wait {LONG}"))
        .code(3)
        .says("may still work on alpha");
    site.stop(listener);
}

#[test]
fn a_reload_fails_while_a_listener_cannot_use_its_ca_file() {
    let site = Site::new(WEB);
    let listener = listen(&site.alpha, &site.arguments(""));
    site.wait_for_listener();
    let [file, own] = ["tls-clients", "tls-cert"].map(|name| site.alpha.host.room().join(name));
    let authority = fs::read_to_string(&file).unwrap();
    let damaged = format!("{authority}-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n");
    let reload = format!("zhit reload --layout-only --wait {LONG}");
    for (text, cause) in [(damaged.as_str(), "is damaged"), ("", "no certificate")] {
        fs::write(&file, text).unwrap();
        let report = site.alpha.sh(&reload).code(3).text();
        assert!(report.contains("refused") && report.contains(cause), "{report}");
        assert!(site.admits());
    }
    // A renewal that is under way revokes nothing.
    fs::write(&file, authority).unwrap();
    fs::write(own, "").unwrap();
    site.alpha.sh(&reload).code(0);
    assert!(site.admits());
    site.stop(listener);
}

#[test(wide("real time"))]
fn a_hosts_listener_follows_only_the_guests_of_a_valid_file() {
    let site = Site::new(WEB);
    let listener = listen(&site.alpha, &site.arguments(""));
    let mut hit = site.open_hit();
    let other_cluster = site.layout("").replacen("default", "other", 1);
    for (index, file) in [Some("hosts: ["), Some(""), Some(other_cluster.as_str()), None]
        .into_iter()
        .enumerate()
    {
        match file {
            Some(text) => site.alpha.receive(text),
            None => fs::remove_file(&site.alpha.layout).unwrap(),
        }
        eventually("the warning", || {
            (listener.times_said("ignoring the changed layout") > index).then_some(())
        });
        assert!(hit.is_served() && site.admits(), "{file:?}");
    }
    let beta = Machine::new("beta").entry("beta", &addresses(&["beta"])[0]);
    site.alpha
        .receive(&site.layout("").replace("access:", &format!("{beta}access:")));
    eventually("the revocation", || (!hit.is_served()).then_some(()));
    assert!(!site.admits());
    assert!(listener.has_said("follows its layout file: the guests have changed\n"));
    site.alpha.receive(&site.layout(WEB));
    eventually("the admission", || site.admits().then_some(()));
    site.stop(listener);
}

/// No reload reaches a machine that isn't a host.
#[test(wide("real time"))]
fn a_gateway_revokes_the_guests_that_its_file_loses() {
    let gateway = Machine::new("gateway");
    let own = format!("gateway: {{key: {}, pools: [default]}}", gateway.key);
    let both = format!("{own}, {WEB}");
    let site = Site::new(&both);
    gateway.receive(&site.layout(&both));
    let listener = listen(&gateway, &site.arguments(""));
    let mut hit = site.open_hit();
    gateway.receive(&site.layout(&own));
    eventually("the revocation", || (!hit.is_served()).then_some(()));
    assert!(!site.admits());
    site.alpha.host.wait_for_slots(4);
    site.stop(listener);
}

#[test]
fn a_private_pool_whose_listener_follows_has_revoked_its_guests_when_the_reload_ends() {
    // Only an operator may use a pool that the layout lacks.
    let site = Site::new(&format!("web: {{key: {}, operator: true}}", Machine::new("web").key));
    let command = format!("serve --listen {}", site.arguments("--per-request -- cat"));
    let mut serve = start_in_room(&site.alpha.host, &command);
    serve.wait_for_stderr("ready on");
    site.wait_for_listener();
    let mut hit = site.open_hit();
    let report = site.reload("");
    assert!(report.contains(r#""old_keys":[]"#), "{report}");
    assert!(!hit.is_served() && !site.admits());
    // Only the listener has taken part.
    let all = site
        .alpha
        .sh(&format!("zhit reload --all --json --wait {LONG}"))
        .code(0);
    let all = all.says("skipped the private pool").text();
    assert!(all.contains(r#""old_keys":[]"#), "{all}");
    site.stop(serve);
}
