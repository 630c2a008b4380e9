//! The fields of certificates and revocation lists that decide what is revoked (RFC 5280, sections 4.1 and 5.1).
//!
//! webpki keeps a list's signature and a trust anchor's serial number to itself, and refuses many lists that CAs issue.

use std::collections::BTreeSet;

use der::asn1::{AnyRef, BitStringRef};
use der::{Decode as _, Reader as _, SliceReader};
use rustls::pki_types::{SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use webpki::RawPublicKeyEntity;

/// The signature algorithms that can be checked.
pub(super) type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

pub(super) type Key = SubjectPublicKeyInfoDer<'static>;

/// The tags that tell optional fields apart.
const INTEGER: u8 = 0x02;
const SEQUENCE: u8 = 0x30;
const DATES: [u8; 2] = [0x17, 0x18];
const VERSION: u8 = 0xa0;

/// The id of the extension with which an entry of a list belongs to another CA.
const CERTIFICATE_ISSUER: &[u8] = b"\x06\x03\x55\x1d\x1d";

/// Some bytes and their signature.
#[derive(Debug)]
pub(super) struct Signed {
    body: Vec<u8>,
    algorithm: Vec<u8>,
    signature: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct Certificate {
    pub(super) signed: Signed,
    pub(super) serial: Vec<u8>,
    pub(super) issuer: Vec<u8>,
    pub(super) subject: Vec<u8>,
    pub(super) key: Key,
}

#[derive(Debug)]
pub(super) struct RevocationList {
    pub(super) signed: Signed,
    pub(super) issuer: Vec<u8>,
    pub(super) serials: BTreeSet<Vec<u8>>,
    /// Whether some of its entries are about the certificates of other issuers.
    pub(super) is_indirect: bool,
}

impl Signed {
    fn parse(der: &[u8]) -> Option<Self> {
        let [body, algorithm, signature] = fields(der)?[..] else {
            return None;
        };
        Some(Self {
            body: body.to_vec(),
            algorithm: content(algorithm)?.to_vec(),
            signature: BitStringRef::from_der(signature).ok()?.raw_bytes().to_vec(),
        })
    }

    /// Whether this key made the signature, or `None` if its algorithm cannot be checked.
    pub(super) fn is_by(&self, key: &Key, algorithms: Algorithms) -> Option<bool> {
        let key = RawPublicKeyEntity::try_from(key).ok()?;
        let fitting = algorithms
            .iter()
            .filter(|one| *one.signature_alg_id() == *self.algorithm);
        let results = fitting.map(|&one| key.verify_signature(one, &self.body, &self.signature).is_ok());
        results.max()
    }
}

impl Certificate {
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let signed = Signed::parse(der)?;
        let all = fields(&signed.body)?;
        let [serial @ [INTEGER, ..], _, issuer, [SEQUENCE, ..], subject, key, ..] = *without_first(&all, &[VERSION])
        else {
            return None;
        };
        Some(Self {
            serial: serial_of(content(serial)?),
            issuer: content(issuer)?.to_vec(),
            subject: content(subject)?.to_vec(),
            key: key.to_vec().into(),
            signed,
        })
    }
}

impl RevocationList {
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let signed = Signed::parse(der)?;
        let all = fields(&signed.body)?;
        let [_, issuer, [tag, ..], rest @ ..] = without_first(&all, &[INTEGER]) else {
            return None;
        };
        if !DATES.contains(tag) {
            return None;
        }
        let entries = match without_first(rest, &DATES) {
            [entries @ [SEQUENCE, ..], ..] => fields(entries)?,
            _ => Vec::new(),
        };
        let mut serials = BTreeSet::new();
        let mut is_indirect = false;
        for entry in entries {
            let [serial @ [INTEGER, ..], _, ref extensions @ ..] = fields(entry)?[..] else {
                return None;
            };
            serials.insert(serial_of(content(serial)?));
            for extension in extensions.first().map_or(Some(Vec::new()), |all| fields(all))? {
                is_indirect |= content(extension)?.starts_with(CERTIFICATE_ISSUER);
            }
        }
        Some(Self {
            issuer: content(issuer)?.to_vec(),
            serials,
            is_indirect,
            signed,
        })
    }
}

/// A serial number in the form in which it is compared. CAs differ in whether they write a leading zero.
pub(super) fn serial_of(integer: &[u8]) -> Vec<u8> {
    integer.iter().copied().skip_while(|&byte| byte == 0).collect()
}

/// A value without its tag and length.
fn content(der: &[u8]) -> Option<&[u8]> {
    AnyRef::from_der(der).ok().map(AnyRef::value)
}

/// The values in a sequence, each with its tag and length.
fn fields(der: &[u8]) -> Option<Vec<&[u8]>> {
    let mut reader = SliceReader::new(content(der).filter(|_| der[0] == SEQUENCE)?).ok()?;
    std::iter::from_fn(|| (!reader.is_finished()).then(|| reader.tlv_bytes().ok())).collect()
}

/// Skips an optional field, which has one of these tags.
fn without_first<'a, 'b>(fields: &'a [&'b [u8]], tags: &[u8]) -> &'a [&'b [u8]] {
    match fields {
        [[tag, ..], rest @ ..] if tags.contains(tag) => rest,
        _ => fields,
    }
}
