//! Certificates for a listener and its clients.

use std::error::Error;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, ClientConnection, RootCertStore};

const LISTENER: &str = "listener";

pub(super) struct Tls {
    pub(super) listener_flags: Vec<String>,
    client: Arc<ClientConfig>,
}

impl Tls {
    /// Writes the listener's files into this directory.
    pub(super) fn new(dir: &Path) -> Result<Self, Box<dyn Error>> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "CA of the storm");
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
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(
                vec![certificate.der().clone()],
                PrivateKeyDer::Pkcs8(key.serialize_der().into()),
            )?;
        let client = Arc::new(client);
        Ok(Self { listener_flags, client })
    }

    pub(super) fn client(&self) -> ClientConnection {
        let name = LISTENER.try_into().expect("invalid name");
        ClientConnection::new(self.client.clone(), name).expect("cannot create a TLS client")
    }
}
