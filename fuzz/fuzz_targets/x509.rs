//! Any bytes as a host name, a certificate, its intermediates and the trusted CA, separated by `----`. Without a host
//! name the certificate is that of a client.
//!
//! The signature of the CA is not checked, so its names, constraints and usages can change freely. So can all of a
//! certificate that is its own CA.
#![no_main]

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kelson_common::tls::{
    CertificateContents, CertificateRequest, PublicKey, Subject, SubjectAltNames, Verifier, common_name,
    revoked_serials,
};
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use x509_parser::prelude::{FromDer as _, X509Certificate};

const SEPARATOR: &[u8] = b"----";

/// Seconds since 1970 at which the certificates of the corpus are valid.
const NOW: u64 = 1_906_502_400;

fn split(mut data: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while let Some(at) = data.windows(SEPARATOR.len()).position(|window| window == SEPARATOR) {
        parts.push(&data[..at]);
        data = &data[at + SEPARATOR.len()..];
    }
    parts.push(data);
    parts
}

/// Passes the bytes to every other reader of DER.
fn read(der: &[u8]) {
    let certificate = CertificateDer::from(der);
    let _ = common_name(&certificate);
    let _ = SubjectAltNames::of(&certificate);
    let _ = Subject::of(&certificate).map(|subject| subject.to_signed());
    let _ = CertificateContents::parse(der);
    let _ = PublicKey::parse(der).map(|key| key.has_signed(b"message", der));
    let _ = CertificateRequest::from_der(der).map(|request| (request.check_signature(), request.signed_names()));
    let _ = revoked_serials("the list", der);
}

fn is_accepted(host: &str, leaf: &[u8], intermediates: &[&[u8]], authority: &[u8]) -> bool {
    let pem =
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", BASE64_STANDARD.encode(authority));
    let Ok(verifier) = Verifier::new("the CA", pem.as_bytes()) else { return false };
    let leaf = CertificateDer::from(leaf);
    let intermediates: Vec<CertificateDer<'_>> = intermediates.iter().map(|der| CertificateDer::from(*der)).collect();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW));
    match ServerName::try_from(host) {
        Ok(name) => verifier.verify_server_cert(&leaf, &intermediates, &name, &[], now).is_ok(),
        Err(_) => verifier.verify_client_cert(&leaf, &intermediates, now).is_ok(),
    }
}

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let parts = split(data);
    let [host, leaf, issuers @ ..] = &parts[..] else { return };
    let host = String::from_utf8_lossy(host);
    let (authority, intermediates) = issuers.split_last().unwrap_or((leaf, &[]));
    read(leaf);
    if !is_accepted(&host, leaf, intermediates, authority) {
        return;
    }

    let (_, parsed) = X509Certificate::from_der(leaf).expect("an accepted certificate is well-formed");
    let validity = parsed.validity().not_before.timestamp()..=parsed.validity().not_after.timestamp();
    assert!(validity.contains(&NOW.cast_signed()), "an accepted certificate is valid now");
    if leaf == authority {
        return;
    }

    // The signature is the end of a certificate.
    let mut forged = leaf.to_vec();
    *forged.last_mut().expect("a signature") ^= 1;
    assert!(forged == *authority || !is_accepted(&host, &forged, intermediates, authority), "a forged signature");

    let (_, trusted) = X509Certificate::from_der(authority).expect("a trusted certificate is well-formed");
    let key = &trusted.public_key().subject_public_key.data;
    let key_end = key.as_ptr().addr() - authority.as_ptr().addr() + key.len();
    let mut other = authority.to_vec();
    // An RSA key ends with its exponent of five bytes.
    other[key_end - 1 - key.len().min(16) / 2] ^= 1;
    assert!(other == *leaf || !is_accepted(&host, leaf, intermediates, &other), "a CA with another key");
});
