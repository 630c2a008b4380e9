//! TLS for the TCP clients of a listener: its certificate, and who its clients are.
//!
//! In TLS 1.3 the handshake of a client ends before the server has checked its certificate. If the handshake itself refused
//! it, the client would only notice that the connection has ended, as if work had been lost. So the handshake takes any
//! certificate, or none. The listener then checks it, and tells the client why it is refused.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, ServerConfig, ServerConnection,
    SignatureScheme,
};
use tracing::{info, warn};
use webpki::{EndEntityCert, KeyUsage};
use zhit_core::protocol::Moment;
use zhit_core::text::decode;

use crate::listener::guest::Known;
use crate::listener::options::TlsFiles;

/// How often to look whether the files have changed.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The guests of the layout, by name.
pub(super) type Guests = BTreeMap<String, Arc<Known>>;

/// The certificates of a listener.
#[derive(Debug)]
pub(super) struct Certificates {
    files: TlsFiles,
    /// `None`: there is no layout, so every certificate of the CA may use the listener.
    guests: Option<Arc<Guests>>,
    current: Arc<Current>,
    /// When the files were written that `current` comes from.
    written: [Option<SystemTime>; 3],
    look_at: Moment,
}

/// The content of the files.
#[derive(Debug)]
struct Current {
    config: Arc<ServerConfig>,
    clients: Arc<dyn ClientCertVerifier>,
}

/// One encrypted connection.
#[derive(Debug)]
pub(super) struct Encryption {
    connection: ServerConnection,
    /// Whether the client has said that it sends nothing more.
    has_ended: bool,
    guests: Option<Arc<Guests>>,
    current: Arc<Current>,
}

impl Certificates {
    /// Reads the files.
    ///
    /// # Errors
    /// Which file cannot be used, and why.
    pub(super) fn new(files: TlsFiles, guests: Option<Guests>) -> Result<Self, String> {
        Ok(Self {
            written: written(&files),
            current: Arc::new(Current::read(&files)?),
            files,
            guests: guests.map(Arc::new),
            look_at: Moment::ZERO,
        })
    }

    /// Begins the handshake with a client. Reads the files again if they have changed.
    pub(super) fn begin(&mut self, now: Moment) -> Result<Encryption, Error> {
        if now >= self.look_at {
            self.look_at = now + LOOK_EVERY;
            let written = written(&self.files);
            if written != self.written {
                self.written = written;
                match Current::read(&self.files) {
                    Ok(current) => {
                        self.current = Arc::new(current);
                        info!("read the certificates again");
                    }
                    Err(why) => warn!("{why}; using the old certificates"),
                }
            }
        }
        let mut connection = ServerConnection::new(Arc::clone(&self.current.config))?;
        // The bridge limits what it takes from the server.
        connection.set_buffer_limit(None);
        Ok(Encryption {
            connection,
            has_ended: false,
            guests: self.guests.clone(),
            current: Arc::clone(&self.current),
        })
    }
}

fn written(files: &TlsFiles) -> [Option<SystemTime>; 3] {
    [&files.certificate, &files.key, &files.clients].map(|path| fs::metadata(path).ok()?.modified().ok())
}

impl Current {
    #[expect(
        deprecated,
        reason = "its successor needs a minute to compile, for key exchanges that few clients know yet"
    )]
    fn read(files: &TlsFiles) -> Result<Self, String> {
        let provider = Arc::new(ring::default_provider());
        let key = PrivateKeyDer::from_pem_slice(text_of(&files.key)?.as_bytes()).map_err(|error| {
            let path = files.key.display();
            format!("cannot read a private key from {path}: {error}; write it in PEM form, without a password")
        })?;
        let mut clients = RootCertStore::empty();
        for certificate in certificates(&files.clients)? {
            let unusable = |error| format!("cannot use a certificate in {}: {error}", files.clients.display());
            clients.add(certificate).map_err(unusable)?;
        }
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(clients), Arc::clone(&provider));
        let clients = clients.build().map_err(|error| error.to_string())?;
        let own = certificates(&files.certificate)?;
        if let Some(Err(webpki::Error::UnsupportedCertVersion)) = own.first().map(EndEntityCert::try_from) {
            let path = files.certificate.display();
            return Err(format!(
                "the certificate {path} has version 1: sign it again with openssl x509 -req -copy_extensions copy"
            ));
        }
        if let Some(trouble) = own.iter().find_map(trouble_with_time) {
            warn!("the certificate {} {trouble}", files.certificate.display());
        }
        let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_client_cert_verifier(Arc::new(AnyCertificate(provider)))
            .with_single_cert(own, key)
            .map_err(|error| {
                let [certificate, key] = [&files.certificate, &files.key].map(|path| path.display());
                format!("cannot use the certificate {certificate} with the key {key}: {error}")
            })?;
        Ok(Self {
            config: Arc::new(config),
            clients,
        })
    }

    /// Checks the certificate of a client, and returns its names.
    ///
    /// # Errors
    /// Why the client is refused.
    fn names_of(&self, chain: &[CertificateDer<'_>]) -> Result<Vec<String>, String> {
        let (own, others) = chain
            .split_first()
            .ok_or("you have sent no certificate: connect with one that this listener's CA has signed")?;
        let certificate = EndEntityCert::try_from(own).map_err(|error| match error {
            webpki::Error::UnsupportedCertVersion => {
                "your certificate has version 1: make one of version 3, for example with openssl x509 -req -copy_extensions copy"
                    .to_owned()
            }
            error => format!("cannot read your certificate: {error}"),
        })?;
        let checked = self.clients.verify_client_cert(own, others, UnixTime::now());
        checked.map_err(|error| match error {
            // The bad signature is of a CA with the same name.
            Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
                "your certificate was signed by another CA than this listener's".to_owned()
            }
            Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
                "your certificate has expired: use a new one".to_owned()
            }
            Error::InvalidCertificate(CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. }) => {
                "your certificate is not valid yet: check the clocks of both machines".to_owned()
            }
            error => format!("your certificate is refused: {error}"),
        })?;
        Ok(certificate.valid_dns_names().map(str::to_owned).collect())
    }
}

/// Why clients refuse this certificate of a listener today, and what to do.
fn trouble_with_time(certificate: &CertificateDer<'_>) -> Option<&'static str> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    // This looks at the time first. Without a CA it fails in any case.
    let checked = certificate.verify_for_usage(&[], &[], &[], UnixTime::now(), KeyUsage::server_auth(), None, None);
    match checked.err()? {
        webpki::Error::CertExpired { .. } | webpki::Error::InvalidCertValidity => {
            Some("has expired, so clients refuse this listener; replace the file, and new connections use it at once")
        }
        webpki::Error::CertNotValidYet { .. } => {
            Some("is not valid yet, so clients refuse this listener; check the clock of this machine")
        }
        _ => None,
    }
}

/// The text of a file in PEM form.
fn text_of(path: &Path) -> Result<String, String> {
    let bytes = fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    decode(bytes).map_err(|_| {
        let path = path.display();
        format!("{path} is not a text: convert it to PEM form, with openssl x509 or openssl pkey, and -inform DER")
    })
}

/// All certificates of a file: at least one.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let unreadable = |error| format!("cannot read a certificate from {}: {error}", path.display());
    let text = text_of(path)?;
    let all = CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
    let all = all.map_err(unreadable)?;
    if all.is_empty() {
        let path = path.display();
        return Err(format!(
            "there is no certificate in {path}: it begins with -----BEGIN CERTIFICATE-----"
        ));
    }
    Ok(all)
}

impl Encryption {
    /// Reads bytes that have arrived. Returns what the client has sent in them.
    pub(super) fn decrypt(&mut self, mut arrived: &[u8]) -> Result<Bytes, Error> {
        let mut plain = Vec::new();
        while !arrived.is_empty() {
            match self.connection.read_tls(&mut arrived) {
                // After its last record, a client has nothing to say.
                Ok(0) => break,
                Ok(_) => {}
                // There is no room, because the client sends no complete record.
                Err(_) => return Err(Error::General("the client has sent something else than TLS".to_owned())),
            }
            let state = self.connection.process_new_packets()?;
            self.has_ended = state.peer_has_closed();
            let count = state.plaintext_bytes_to_read();
            let start = plain.len();
            plain.resize(start + count, 0);
            // The bytes are there.
            let _ = std::io::Read::read_exact(&mut self.connection.reader(), &mut plain[start..]);
        }
        Ok(plain.into())
    }

    /// Encrypts bytes for the client, and adds what the protocol has to say.
    pub(super) fn encrypt(&mut self, plain: &[u8]) -> Bytes {
        // Writing into memory does not fail.
        let _ = std::io::Write::write_all(&mut self.connection.writer(), plain);
        let mut sent = Vec::new();
        while self.connection.wants_write() && self.connection.write_tls(&mut sent).is_ok() {}
        sent.into()
    }

    /// The last bytes for the client: the connection ends here, and was not cut.
    pub(super) fn finish(&mut self) -> Bytes {
        self.connection.send_close_notify();
        self.encrypt(&[])
    }

    /// Whether the client has ended its stream. Otherwise the connection was cut, perhaps by an attacker.
    pub(super) const fn has_ended(&self) -> bool {
        self.has_ended
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    /// The client, by the name in its certificate; `None`: every client of the CA has the same rights.
    ///
    /// # Errors
    /// Why the client is refused.
    pub(super) fn guest(&self) -> Result<(String, Option<Arc<Known>>), String> {
        let names = self
            .current
            .names_of(self.connection.peer_certificates().unwrap_or_default())?;
        let all = names.join(", ");
        let Some(guests) = &self.guests else {
            return Ok((all, None));
        };
        let Some(guest) = names.iter().find_map(|name| guests.get(name)) else {
            return Err(if names.is_empty() {
                "your certificate has no DNS name (subjectAltName), which must be the name of an entry under access in the layout"
                    .to_owned()
            } else {
                format!("your certificate is for {all}, and the layout has no such entry under access")
            });
        };
        Ok((guest.name().to_owned(), Some(Arc::clone(guest))))
    }
}

/// Takes any certificate in the handshake, and only checks that the client has its key.
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ClientCertVerifier for AnyCertificate {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    /// Clients may choose any of their certificates.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if EndEntityCert::try_from(certificate).is_err() {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls12_signature(
            message,
            certificate,
            signature,
            &self.0.signature_verification_algorithms,
        )
    }

    /// A certificate that cannot be read is refused after the handshake, with an explanation.
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if EndEntityCert::try_from(certificate).is_err() {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls13_signature(
            message,
            certificate,
            signature,
            &self.0.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
