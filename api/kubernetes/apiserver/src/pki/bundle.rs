//! Lists of CA certificates in PEM.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

/// The certificates of a bundle. Damaged blocks are skipped.
pub(crate) fn certificates(bundle: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(bundle.as_bytes()).flatten().collect()
}

/// Whether two bundles, PEM, have a certificate in common.
pub fn bundles_overlap(one: &str, other: &str) -> bool {
    let other = certificates(other);
    certificates(one).iter().any(|certificate| other.contains(certificate))
}

/// A certificate as a PEM block.
pub(crate) fn encode(certificate: &CertificateDer<'_>) -> String {
    // 48 bytes fill a line of 64 characters.
    let lines: String = certificate.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}
