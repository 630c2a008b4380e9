//! Shared code for reading a listener's certificate, key and CA file.

use std::path::Path;

use rustls::crypto::{CryptoProvider, ring};

use crate::os::read_limited;

/// The maximum size of a PEM file, in MiB. A bundle of all public CAs is under 1 MiB.
const PEM_MIB_MAX: usize = 4;

/// The keys that ring supports.
pub(super) const KEY_TYPES: &str = "P-256, P-384, Ed25519, or RSA with 2048 to 4096 bits";

#[expect(
    deprecated,
    reason = "its successor needs a minute to compile, for key exchanges that few clients know yet"
)]
pub(super) fn provider() -> CryptoProvider {
    ring::default_provider()
}

pub(super) fn read(path: &Path) -> Result<Vec<u8>, String> {
    read_limited(path, PEM_MIB_MAX, "certificates or a key")
        .map_err(|error| format!("cannot read {}: {error}", path.display()))
}

pub(super) fn explain_no_certificate(path: &Path) -> String {
    let path = path.display();
    format!("there is no certificate in {path}: it begins with -----BEGIN CERTIFICATE-----")
}
