//! The CAs that the operating system trusts.

use std::path::PathBuf;

/// Files in which Linux distributions keep them, PEM.
const FILES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The file with the system's CA certificates. `None` if the system has none.
pub fn system_authorities() -> Option<PathBuf> {
    FILES.iter().map(PathBuf::from).find(|path| path.exists())
}
