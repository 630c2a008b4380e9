//! The certificate revocation lists in a listener's `--tls-clients`.
//!
//! A list only ever keeps certificates out: an outdated one still applies, and a CA needs none.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientCertVerifierBuilder, VerifierBuilderError};
use rustls::{CertRevocationListError as ListError, CertificateError, Error};

/// One verifier for each list. A verifier reads only an issuer's first list, so it would miss one that was appended.
#[derive(Debug)]
pub(super) struct RevocationLists(Vec<Arc<dyn ClientCertVerifier>>);

impl RevocationLists {
    /// Parses the lists in the `text` of the file at `path`. `authorities` has the CAs of that file.
    pub(super) fn parse(path: &Path, text: &str, authorities: &ClientCertVerifierBuilder) -> Result<Self, String> {
        let unusable = |why: String| format!("cannot use a revocation list in {}: {why}", path.display());
        let mut verifiers = Vec::new();
        for list in CertificateRevocationListDer::pem_slice_iter(text.as_bytes()) {
            let list = list.map_err(|error| unusable(format!("{error}; copy it again")))?;
            let builder = authorities.clone().with_crls([list]).allow_unknown_revocation_status();
            verifiers.push(builder.build().map_err(|error| unusable(explain(&error)))?);
        }
        Ok(Self(verifiers))
    }

    /// Checks that no list names a certificate of this chain, which must otherwise be valid.
    ///
    /// # Errors
    /// Why the client is refused.
    pub(super) fn check(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), String> {
        for verifier in &self.0 {
            match verifier.verify_client_cert(own, others, now) {
                Err(Error::InvalidCertificate(CertificateError::Revoked)) => {
                    return Err("your certificate has been revoked: use a new one".to_owned());
                }
                Err(Error::InvalidCertRevocationList(error)) if !is_from_namesake(&error) => {
                    return Err(format!(
                        "this listener cannot check your certificate against its CA's revocation list ({error:?}): its operator must \
                         sign the list with SHA-256, by a CA that has the key usage cRLSign"
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Whether the list was signed by another CA with the issuer's name, as is common while a CA is being replaced.
const fn is_from_namesake(error: &ListError) -> bool {
    matches!(
        error,
        ListError::BadSignature | ListError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
    )
}

fn explain(error: &VerifierBuilderError) -> String {
    match error {
        // Version 1 has no version field, so it looks like damage.
        VerifierBuilderError::InvalidCrl(ListError::ParseError | ListError::UnsupportedCrlVersion) => {
            "it is damaged, or not version 2; set crlnumber in the configuration of openssl ca, and generate it again"
                .to_owned()
        }
        error => format!("{error}; use a complete list that the CA itself has signed"),
    }
}
