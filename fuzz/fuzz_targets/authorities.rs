//! A listener's `--tls-clients`: any bytes are either usable or give an error message.
#![no_main]

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use libfuzzer_sys::fuzz_target;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType, IsCa, KeyIdMethod,
    KeyPair, RevocationReason, RevokedCertParams, date_time_ymd,
};
use zhit::listener::check_tls_clients;
use zhit_fuzz::{join, seed, split};

fn block(label: &str, der: &[u8]) -> String {
    format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        STANDARD.encode(der)
    )
}

fn seeds() -> Result<Vec<Vec<u8>>, rcgen::Error> {
    let authority = |name: &str, serial: u64| {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(serial.into());
        params
    };
    let root = CertifiedIssuer::self_signed(authority("root", 1), KeyPair::generate()?)?;
    let issuing = authority("issuing", 2).signed_by(&KeyPair::generate()?, &root)?;
    let entry = RevokedCertParams {
        serial_number: 2.into(),
        revocation_time: date_time_ymd(2026, 1, 1),
        reason_code: Some(RevocationReason::KeyCompromise),
        invalidity_date: None,
    };
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2026, 1, 1),
        next_update: date_time_ymd(2126, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![entry],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let list = list.signed_by(&root)?;
    let file = format!("# Our CAs\n{}{}{}", root.pem(), issuing.pem(), list.pem()?);
    let wide = format!("\u{feff}{file}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let pairs = [root.der(), issuing.der()]
        .into_iter()
        .filter_map(|one| join(one, list.der()));
    Ok(pairs.chain([file.into_bytes(), wide]).collect())
}

fuzz_target!(
    init: seed("authorities", seeds().expect("cannot create the certificates")),
    |input: &[u8]| {
        // The fuzzer would hardly find its way through base64, so the input also counts as a certificate and a list.
        let blocks = split(input).map(|(certificate, list)| block("CERTIFICATE", certificate) + &block("X509 CRL", list));
        for bytes in [input].into_iter().chain(blocks.as_ref().map(String::as_bytes)) {
            if let Err(error) = check_tls_clients(Path::new("clients.pem"), bytes) {
                assert!(error.contains("clients.pem"), "{error}");
            }
        }
    }
);
