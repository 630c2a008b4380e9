//! The CAs and revocation lists in a listener's `--tls-clients`, which decide whose certificates are valid.

use std::cell::Cell;
use std::path::Path;

use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use webpki::{Cert, EndEntityCert, Error, KeyUsage, VerifiedPath, anchor_from_trusted_cert, spki_for_anchor};

use super::files::{KEY_TYPES, explain_no_certificate, provider};
use super::pem::{self, Block, CERTIFICATE, Flaw, REVOCATION_LIST};
use super::revocation::{Issued, Revocations};
use super::x509::{Certificate, RevocationList, serial_of};

/// How the labels of blocks end that can contain neither a CA nor a list.
const UNRELATED_LABELS: [&str; 4] = ["PRIVATE KEY", "PUBLIC KEY", "PARAMETERS", "CERTIFICATE REQUEST"];

const REVOKED: &str = "your certificate has been revoked: use a new one";

#[derive(Debug)]
pub(super) struct Authorities {
    anchors: Vec<TrustAnchor<'static>>,
    /// For each anchor, the certificates on which it depends.
    chains: Vec<Vec<Issued>>,
    revocations: Revocations,
}

/// A client's valid certificate.
#[derive(Debug)]
pub(super) struct Verified {
    pub(super) names: Vec<String>,
    chain: Vec<Issued>,
}

/// The content of a block.
enum Part {
    Authority(TrustAnchor<'static>, Certificate),
    List(RevocationList),
    Unrelated,
}

impl Part {
    fn of(block: &Block) -> Result<Self, Flaw> {
        let label = block.label.as_str();
        if UNRELATED_LABELS.iter().any(|end| label.ends_with(end)) {
            return Ok(Self::Unrelated);
        }
        let der = CertificateDer::from(block.der()?);
        let why = match (label, Certificate::parse(&der), RevocationList::parse(&der)) {
            (CERTIFICATE, Some(certificate), _) => match anchor_from_trusted_cert(&der) {
                Ok(anchor) => return Ok(Self::Authority(anchor.to_owned(), certificate)),
                Err(error) => format!("this certificate cannot be used ({error}); issue it again"),
            },
            (REVOCATION_LIST, _, Some(list)) if !list.is_indirect => return Ok(Self::List(list)),
            (REVOCATION_LIST, _, Some(_)) => {
                "this revocation list is indirect; use each CA's list of its own certificates".to_owned()
            }
            (_, _, Some(_)) => {
                format!("this revocation list is labelled {label}; write {REVOCATION_LIST} in its BEGIN and END lines")
            }
            (_, Some(_), _) => {
                format!("this certificate is labelled {label}; write {CERTIFICATE} in its BEGIN and END lines")
            }
            (CERTIFICATE | REVOCATION_LIST, ..) => "this block is damaged; copy it again".to_owned(),
            _ => format!(
                "a block of {label} cannot be used; remove it, or convert it with openssl x509 or openssl pkcs7 -print_certs"
            ),
        };
        Err(block.flaw(why))
    }
}

impl Authorities {
    /// Parses the `bytes` of the file at `path`.
    pub(super) fn parse(path: &Path, bytes: &[u8]) -> Result<Self, String> {
        let unusable = |Flaw { line, text }| format!("cannot use {}, line {line}: {text}", path.display());
        let (mut anchors, mut certificates, mut lists, mut list_blocks) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for block in pem::blocks(bytes).map_err(unusable)? {
            match Part::of(&block).map_err(unusable)? {
                Part::Authority(anchor, certificate) => {
                    anchors.push(anchor);
                    certificates.push(certificate);
                }
                Part::List(list) => {
                    lists.push(list);
                    list_blocks.push(block);
                }
                Part::Unrelated => {}
            }
        }
        if anchors.is_empty() {
            return Err(explain_no_certificate(path));
        }
        let algorithms = provider().signature_verification_algorithms.all;
        let revocations = Revocations { lists, algorithms };
        let is_orphan = |list| revocations.is_orphan(list, &certificates);
        if let Some(at) = revocations.lists.iter().position(is_orphan) {
            let why = "no CA in the file has signed this revocation list, although one has its name; copy the list again, or remove it \
                       if its CA is gone";
            return Err(unusable(list_blocks[at].flaw(why)));
        }
        Ok(Self {
            anchors,
            chains: revocations.chains_of(&certificates),
            revocations,
        })
    }

    /// Whether a list names a certificate on which this one depended when it was verified, perhaps with another file.
    pub(super) fn revoke(&self, verified: &Verified) -> bool {
        self.revocations.include_any(&verified.chain)
    }

    /// Checks the certificates that a client has sent.
    ///
    /// # Errors
    /// Why the client is refused.
    pub(super) fn verify(&self, sent: &[CertificateDer<'_>], now: UnixTime) -> Result<Verified, String> {
        // The handshake advertises the supported key types, and a client with any other type sends no certificate.
        let (own, others) = sent.split_first().ok_or_else(|| {
            format!(
                "you sent no certificate, or its key has an unsupported type: use a certificate signed by this listener's CA, \
                with a key of type {KEY_TYPES}"
            )
        })?;
        let certificate = EndEntityCert::try_from(own).map_err(|error| match error {
            Error::UnsupportedCertVersion => {
                "your certificate is X.509 version 1, but version 3 is required: reissue it with openssl x509 -req -copy_extensions copy"
                    .to_owned()
            }
            error => format!("cannot read your certificate: {error}"),
        })?;
        // After a revoked path, webpki tries the others, and may report why one of those has failed.
        let has_revoked_path = Cell::new(false);
        let check = |path: &VerifiedPath<'_>| {
            let is_revoked = self.revocations.include_any(&self.chain_of(path, others));
            has_revoked_path.update(|before| before || is_revoked);
            if is_revoked { Err(Error::CertRevoked) } else { Ok(()) }
        };
        let (algorithms, usage) = (self.revocations.algorithms, KeyUsage::client_auth());
        match certificate.verify_for_usage(algorithms, &self.anchors, others, now, usage, None, Some(&check)) {
            Ok(path) => Ok(Verified {
                names: certificate.valid_dns_names().map(str::to_owned).collect(),
                chain: self.chain_of(&path, others),
            }),
            Err(_) if has_revoked_path.get() => Err(REVOKED.to_owned()),
            Err(error) => Err(explain(&error, certificate.issuer() == certificate.subject())),
        }
    }

    /// The certificates on which a path depends, without a self-signed one.
    fn chain_of<'p>(&self, path: &'p VerifiedPath<'p>, others: &[CertificateDer<'_>]) -> Vec<Issued> {
        let own: &Cert<'_> = path.end_entity();
        let certificates = std::iter::once(own).chain(path.intermediate_certificates());
        let keys = path.intermediate_certificates().map(Cert::subject_public_key_info);
        let sent = certificates
            .zip(keys.chain([spki_for_anchor(path.anchor())]))
            .filter(|(one, key)| one.issuer() != one.subject() || one.subject_public_key_info() != *key)
            .map(|(one, key)| Issued {
                issuer: one.issuer().to_vec(),
                serial: serial_of(one.serial()),
                issuer_key: Some(key),
            });
        // Two certificates of one CA make equal anchors.
        let mut anchors = self.anchors.iter().zip(&self.chains);
        let above = anchors.find(|(anchor, _)| std::ptr::addr_eq(*anchor, path.anchor()));
        let mut chain: Vec<_> = sent
            .chain(above.into_iter().flat_map(|(_, chain)| chain.clone()))
            .collect();
        // Where the file lacks a CA above the anchor, the client may have sent it.
        for other in others {
            if let Some(top) = chain.last().filter(|top| top.issuer_key.is_none())
                && let Some(next) = Certificate::parse(other)
                && next.subject == top.issuer
                && next.subject != next.issuer
            {
                chain.push(Issued {
                    issuer: next.issuer,
                    serial: next.serial,
                    issuer_key: None,
                });
            }
        }
        chain
    }
}

/// Tells a client why its certificate is not valid.
fn explain(error: &Error, is_self_signed: bool) -> String {
    match error {
        // By default, `openssl req -x509` marks a certificate as a CA's.
        Error::CaUsedAsEndEntity => {
            let kind = if is_self_signed {
                "self-signed and marked"
            } else {
                "marked"
            };
            format!(
                "your certificate is {kind} as a CA: use one with basicConstraints=CA:FALSE, signed by this listener's CA"
            )
        }
        Error::UnknownIssuer if is_self_signed => {
            "your certificate is self-signed: use one signed by this listener's CA".to_owned()
        }
        // A bad signature means that the certificate was issued by a different CA with the same name.
        Error::UnknownIssuer | Error::InvalidSignatureForPublicKey => {
            "your certificate was signed by another CA than this listener's".to_owned()
        }
        Error::CertExpired { .. } | Error::InvalidCertValidity => {
            "your certificate has expired: use a new one".to_owned()
        }
        Error::CertNotValidYet { .. } => {
            "your certificate is not valid yet: check the clocks of both machines".to_owned()
        }
        Error::UnsupportedSignatureAlgorithmContext(_) | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            format!(
                "your certificate has an unsupported signature: sign it with SHA-256 or SHA-384, by a CA whose key is {KEY_TYPES}"
            )
        }
        Error::RequiredEkuNotFoundContext(_) => {
            "your certificate is not meant for clients: use one whose extendedKeyUsage has clientAuth".to_owned()
        }
        error => format!("your certificate is refused: {error}"),
    }
}
