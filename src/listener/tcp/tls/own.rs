//! The listener's own certificate and key.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::{Error, ServerConfig};
use tracing::warn;
use webpki::{EndEntityCert, KeyUsage};
use zhit_core::text::decode;

use super::any_certificate::AnyCertificate;
use super::files::{KEY_TYPES, explain_no_certificate, provider, read};
use crate::layout::TlsFiles;

#[derive(Debug)]
pub(super) struct OwnCertificate {
    pub(super) config: Arc<ServerConfig>,
    /// When it expires, in seconds since 1970.
    pub(super) expires_at: Option<u64>,
}

impl OwnCertificate {
    pub(super) fn read(files: &TlsFiles) -> Result<Self, String> {
        let provider = Arc::new(provider());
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
        })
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
    decode(read(path)?).map_err(|_| {
        let path = path.display();
        format!("{path} is not a text file: convert it to PEM form, with openssl x509 or openssl pkey, and -inform DER")
    })
}

/// Reads all certificates in a file, and fails if there are none.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text_of(path)?.as_bytes()).collect();
    let all = all.map_err(|error| format!("cannot read a certificate from {}: {error}", path.display()))?;
    if all.is_empty() {
        return Err(explain_no_certificate(path));
    }
    Ok(all)
}
