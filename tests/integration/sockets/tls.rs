//! A TLS listener, and test certificates for it and its clients.

use std::error::Error;
use std::fs::{self, Permissions};
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustix::process::Signal;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use support::cluster::addresses;
use support::host::Host;
use support::site::server;

const LISTENER: &str = "listener";

pub(crate) struct Tls {
    pub(crate) listener_flags: Vec<String>,
    client: Arc<ClientConfig>,
    /// The configuration of a client that trusts the listener but has no certificate of its own.
    stranger: Arc<ClientConfig>,
}

impl Tls {
    /// Generates the certificates, and writes the listener's files to `dir`.
    pub(crate) fn new(dir: &Path) -> Result<Self, Box<dyn Error>> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "CA of the tests");
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let sign = |name: &str| {
            let key = KeyPair::generate()?;
            let certificate = CertificateParams::new([name.to_owned()])?.signed_by(&key, &ca)?;
            Ok::<_, rcgen::Error>((certificate, key))
        };
        let (certificate, key) = sign(LISTENER)?;
        let files = [
            ("tls-cert", certificate.pem()),
            ("tls-key", key.serialize_pem()),
            ("tls-clients", ca.pem()),
        ];
        let mut listener_flags = Vec::new();
        for (flag, text) in files {
            let path = dir.join(flag);
            fs::write(&path, text)?;
            fs::set_permissions(&path, Permissions::from_mode(0o600))?;
            listener_flags.push(format!("--{flag}={}", path.display()));
        }
        let mut roots = RootCertStore::empty();
        roots.add(ca.der().clone())?;
        let (certificate, key) = sign("web")?;
        #[expect(deprecated, reason = "the listener uses ring, too")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let trusting = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let stranger = Arc::new(trusting.clone().with_no_client_auth());
        let client = trusting.with_client_auth_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::Pkcs8(key.serialize_der().into()),
        )?;
        let client = Arc::new(client);
        Ok(Self {
            listener_flags,
            client,
            stranger,
        })
    }

    pub(crate) fn client(&self) -> ClientConnection {
        connection(&self.client)
    }
}

fn connection(config: &Arc<ClientConfig>) -> ClientConnection {
    let name = LISTENER.try_into().expect("invalid name");
    ClientConnection::new(config.clone(), name).expect("cannot create a TLS client")
}

#[test]
fn a_listener_with_tls_serves_only_clients_with_a_certificate() {
    let host = Host::serving(1, &["--server", "--", server()]);
    let tls = Tls::new(&host.room()).expect("certificates");
    let address = addresses(&["listener"]).remove(0);
    let mut flags = vec!["listen", &address];
    flags.extend(tls.listener_flags.iter().map(String::as_str));
    let mut listener = host.zhit(&flags).start();
    listener.wait_for_stderr("is a Hit");
    let ask = |config| -> io::Result<[u8; 12]> {
        let mut stream = StreamOwned::new(connection(config), TcpStream::connect(&address)?);
        stream.write_all(b"E\0\0\0\x03___")?;
        let mut reply = [0; 12];
        stream.read_exact(&mut reply).map(|()| reply)
    };
    let refusal = ask(&tls.stranger).expect("a refusal");
    assert_eq!((refusal[0], refusal[8]), (b'X', 7), "type and code");
    assert_eq!(&ask(&tls.client).expect("a reply"), b"E\0\0\0\x073 bytes");
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test(wide("real time"))]
fn handshakes_that_time_out_are_logged_at_a_limited_rate() {
    const SILENT_CALLERS: usize = 200;
    let host = Host::serving(1, &["--server", "--", server()]);
    let tls = Tls::new(&host.room()).expect("certificates");
    let address = addresses(&["listener"]).remove(0);
    let mut flags = vec!["listen", &address];
    flags.extend(tls.listener_flags.iter().map(String::as_str));
    let mut listener = host.zhit(&flags).start();
    listener.wait_for_stderr("is a Hit");
    let connect = || TcpStream::connect(&address).expect("a connection");
    let mut stalled = connect();
    tls.client().write_tls(&mut stalled).expect("the first message");
    listener.wait_for_stderr("the TLS handshake timed out after 10s: the caller stopped halfway");
    let silent: Vec<TcpStream> = (0..SILENT_CALLERS).map(|_| connect()).collect();
    for mut caller in silent {
        assert_eq!(caller.read(&mut [0]).expect("the end"), 0);
    }
    let log = listener.end_by(Signal::TERM).code(0).stderr;
    let lines = log.matches("timed out after 10s: the caller sent nothing").count();
    assert!((1..SILENT_CALLERS).contains(&lines), "{log}");
    host.stop();
}
