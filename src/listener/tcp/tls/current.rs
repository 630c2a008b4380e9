//! Reads the certificates of a listener, and checks those of its clients.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, Error, RootCertStore, ServerConfig};
use tracing::warn;
use webpki::{EndEntityCert, KeyUsage};
use zhit_core::text::decode;

use super::any_certificate::AnyCertificate;
use super::revocation_lists::RevocationLists;
use crate::layout::TlsFiles;
use crate::os::read_limited;

/// The maximum size of a PEM file, in MiB. A bundle of all public CAs is under 1 MiB.
const PEM_MIB_MAX: usize = 4;

/// The keys that ring supports.
const KEY_TYPES: &str = "P-256, P-384, Ed25519, or RSA with 2048 to 4096 bits";

/// The TLS configuration loaded from the files.
#[derive(Debug)]
pub(super) struct LoadedConfig {
    pub(super) config: Arc<ServerConfig>,
    /// When the listener's own certificate expires, in seconds since 1970.
    pub(super) expires_at: Option<u64>,
    clients: Arc<dyn ClientCertVerifier>,
    revoked: RevocationLists,
}

impl LoadedConfig {
    #[expect(
        deprecated,
        reason = "its successor needs a minute to compile, for key exchanges that few clients know yet"
    )]
    pub(super) fn read(files: &TlsFiles) -> Result<Self, String> {
        let provider = Arc::new(ring::default_provider());
        let key = PrivateKeyDer::from_pem_slice(text_of(&files.key)?.as_bytes()).map_err(|error| {
            let path = files.key.display();
            format!("cannot read a private key from {path}: {error}; write it in PEM form, without a password")
        })?;
        if provider.key_provider.load_private_key(key.clone_key()).is_err() {
            return Err(format!(
                "cannot use the key {}: zhit does not support its type or form; use {KEY_TYPES}. An EC key from Java's keytool lacks its \
                public part: add it with openssl ec -in OLD -out NEW",
                files.key.display()
            ));
        }
        let mut clients = RootCertStore::empty();
        for certificate in certificates(&files.clients)? {
            let unusable = |error| format!("cannot use a certificate in {}: {error}", files.clients.display());
            clients.add(certificate).map_err(unusable)?;
        }
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(clients), Arc::clone(&provider));
        let revoked = RevocationLists::parse(&files.clients, &text_of(&files.clients)?, &clients)?;
        let clients = clients.build().map_err(|error| error.to_string())?;
        let own = certificates(&files.certificate)?;
        if let Some(Err(webpki::Error::UnsupportedCertVersion)) = own.first().map(EndEntityCert::try_from) {
            let path = files.certificate.display();
            return Err(format!(
                "the certificate {path} is X.509 version 1: reissue it with openssl x509 -req -copy_extensions copy"
            ));
        }
        let trouble = own.iter().find_map(trouble_with_time);
        let expires_at = own.first().and_then(expiry_of);
        let config = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_client_cert_verifier(Arc::new(AnyCertificate(provider)))
            .with_single_cert(own, key)
            .map_err(|error| {
                let [certificate, key] = [&files.certificate, &files.key].map(|path| path.display());
                let why = match error {
                    Error::InconsistentKeys(_) => "the certificate is for another key; replace both files".to_owned(),
                    error => error.to_string(),
                };
                format!("cannot use the certificate {certificate} with the key {key}: {why}")
            })?;
        if let Some(trouble) = trouble {
            warn!("the certificate {} {trouble}", files.certificate.display());
        }
        Ok(Self {
            config: Arc::new(config),
            expires_at,
            clients,
            revoked,
        })
    }

    /// Checks the certificate of a client, and returns its names.
    ///
    /// # Errors
    /// Why the client is refused.
    pub(super) fn names_of(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<Vec<String>, String> {
        // The handshake advertises the supported key types, and a client with any other type sends no certificate.
        let (own, others) = chain.split_first().ok_or_else(|| {
            format!(
                "you sent no certificate, or its key has an unsupported type: use a certificate signed by this listener's CA, \
                with a key of type {KEY_TYPES}"
            )
        })?;
        let certificate = EndEntityCert::try_from(own).map_err(|error| match error {
            webpki::Error::UnsupportedCertVersion => {
                "your certificate is X.509 version 1, but version 3 is required: reissue it with openssl x509 -req -copy_extensions copy"
                    .to_owned()
            }
            error => format!("cannot read your certificate: {error}"),
        })?;
        let checked = self.clients.verify_client_cert(own, others, now);
        let is_self_signed = certificate.issuer() == certificate.subject();
        checked.map_err(|error| match error {
            // By default, `openssl req -x509` marks a certificate as a CA's.
            Error::InvalidCertificate(CertificateError::Other(cause))
                if matches!(cause.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)) =>
            {
                let kind = if is_self_signed { "self-signed and marked" } else { "marked" };
                format!(
                    "your certificate is {kind} as a CA: use one with basicConstraints=CA:FALSE, signed by this listener's CA"
                )
            }
            Error::InvalidCertificate(CertificateError::UnknownIssuer) if is_self_signed => {
                "your certificate is self-signed: use one signed by this listener's CA".to_owned()
            }
            // A bad signature means that the certificate was issued by a different CA with the same name.
            Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
                "your certificate was signed by another CA than this listener's".to_owned()
            }
            Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
                "your certificate has expired: use a new one".to_owned()
            }
            Error::InvalidCertificate(CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. }) => {
                "your certificate is not valid yet: check the clocks of both machines".to_owned()
            }
            Error::InvalidCertificate(
                CertificateError::UnsupportedSignatureAlgorithmContext { .. }
                | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
            ) => format!(
                "your certificate has an unsupported signature: sign it with SHA-256 or SHA-384, by a CA whose key is {KEY_TYPES}"
            ),
            error => format!("your certificate is refused: {error}"),
        })?;
        self.revoked.check(own, others, now)?;
        Ok(certificate.valid_dns_names().map(str::to_owned).collect())
    }
}

/// Explains a failed handshake. The handshake checks only the key of a client's certificate.
pub(in crate::listener::tcp) fn explain(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(_) => {
            format!("the client's key has an unsupported type, or does not belong to its certificate; use {KEY_TYPES}")
        }
        error => error.to_string(),
    }
}

/// When a certificate expires, in seconds since 1970. webpki reveals the date only in the error for a later time.
fn expiry_of(certificate: &CertificateDer<'_>) -> Option<u64> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let end_of_time = UnixTime::since_unix_epoch(Duration::MAX);
    let checked = certificate.verify_for_usage(&[], &[], &[], end_of_time, KeyUsage::server_auth(), None, None);
    match checked.err()? {
        webpki::Error::CertExpired { not_after, .. } => Some(not_after.as_secs()),
        _ => None,
    }
}

/// If the listener's certificate is outside its validity period, explains the problem and the fix.
fn trouble_with_time(certificate: &CertificateDer<'_>) -> Option<&'static str> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    // Without a CA this always fails, but it checks the validity period first.
    let checked = certificate.verify_for_usage(&[], &[], &[], UnixTime::now(), KeyUsage::server_auth(), None, None);
    match checked.err()? {
        webpki::Error::CertExpired { .. } | webpki::Error::InvalidCertValidity => Some(
            "has expired, so clients refuse this listener; replace the file, and new connections will use it immediately",
        ),
        webpki::Error::CertNotValidYet { .. } => {
            Some("is not valid yet, so clients refuse this listener; check the clock of this machine")
        }
        _ => None,
    }
}

/// The text of a file in PEM form.
fn text_of(path: &Path) -> Result<String, String> {
    let bytes = read_limited(path, PEM_MIB_MAX, "certificates or a key")
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    decode(bytes).map_err(|_| {
        let path = path.display();
        format!("{path} is not a text file: convert it to PEM form, with openssl x509 or openssl pkey, and -inform DER")
    })
}

/// Whether this file has a revocation list, even a damaged one.
pub(super) fn has_revocation_list(path: &Path) -> bool {
    text_of(path).is_ok_and(|text| text.contains("-----BEGIN X509 CRL-----"))
}

/// Reads all certificates in a file, and fails if there are none.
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
