//! Verifies certificates: signed by a CA, not revoked, and with an allowed name.

use std::collections::HashSet;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, SignatureScheme};
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::algorithms::supported_algorithms;
use super::error::TlsError;
use super::local_certificate::certificates;
use super::pem;
use super::x509::{Certificate, Purpose, common_name, verify, verify_handshake, verify_name};

/// Names that a certificate must have, in addition to a valid signature.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Allowed {
    /// Any name.
    #[default]
    All,
    /// One of these common names.
    CommonNames(Vec<String>),
    /// One of these host names or IP addresses.
    Hostnames(Vec<String>),
}

impl Allowed {
    fn check(&self, certificate: &Certificate) -> Result<(), rustls::Error> {
        let is_allowed = match self {
            Allowed::All => true,
            Allowed::CommonNames(names) => common_name(&certificate.der).is_some_and(|name| names.contains(&name)),
            Allowed::Hostnames(hosts) => hosts.iter().any(|host| {
                ServerName::try_from(host.as_str()).is_ok_and(|name| verify_name(certificate, &name).is_ok())
            }),
        };
        if is_allowed {
            return Ok(());
        }
        Err(rustls::Error::General(format!(
            "client certificate authentication failed: \"{}\" has none of the allowed names ({self})",
            certificate.name
        )))
    }
}

impl std::fmt::Display for Allowed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Allowed::All => f.write_str("any"),
            Allowed::CommonNames(names) => write!(f, "common names {}", names.join(", ")),
            Allowed::Hostnames(hosts) => write!(f, "host names {}", hosts.join(", ")),
        }
    }
}

/// Verifies certificates of clients and of servers.
#[derive(Debug)]
pub struct Verifier {
    /// Accepts any certificate with a valid handshake signature.
    accepts_any: bool,
    /// Whether clients must present a certificate.
    is_mandatory: bool,
    authorities: Vec<Certificate>,
    /// Subjects of the CA certificates, which help clients to select a certificate.
    hints: Vec<DistinguishedName>,
    revoked: HashSet<Vec<u8>>,
    allowed: Allowed,
    /// Common name of a server certificate that need not be valid for the server's host name.
    server_common_name: Option<String>,
}

impl Verifier {
    /// Accepts certificates of the CAs in a PEM file. `what` names the file in errors.
    ///
    /// # Errors
    /// The file contains no usable CA certificate.
    pub fn new(what: &str, pem: &[u8]) -> Result<Verifier, TlsError> {
        let mut authorities = Vec::new();
        let mut refused = None;
        for der in certificates(what, pem)? {
            match Certificate::parse(&der) {
                Ok(certificate) => authorities.push(certificate),
                Err(why) => {
                    // A system's list of CAs may contain unusable certificates.
                    tracing::warn!(file = what, error = why, "ignoring an authority's certificate");
                    refused = Some(why);
                }
            }
        }
        if let (true, Some(why)) = (authorities.is_empty(), refused) {
            return Err(TlsError::new(what, &why));
        }
        let hints = authorities.iter().map(|authority| authority.subject().to_vec().into()).collect();
        Ok(Verifier { accepts_any: false, authorities, hints, ..Verifier::accept_any() })
    }

    /// Accepts any certificate, for servers with generated certificates. The connection is encrypted but not
    /// authenticated.
    pub fn accept_any() -> Verifier {
        Verifier {
            accepts_any: true,
            is_mandatory: true,
            authorities: Vec::new(),
            hints: Vec::new(),
            revoked: HashSet::new(),
            allowed: Allowed::All,
            server_common_name: None,
        }
    }

    /// Accepts clients without a certificate and with any certificate. Clients still learn the names of the CAs, so
    /// that they can select a certificate. The caller verifies the certificate after the handshake.
    #[must_use]
    pub fn deferred(self) -> Verifier {
        Verifier { accepts_any: true, is_mandatory: false, ..self }
    }

    /// Also accepts server certificates with this common name that are not valid for the server's host name.
    #[must_use]
    pub fn or_common_name(self, name: String) -> Verifier {
        Verifier { server_common_name: Some(name), ..self }
    }

    /// Refuses certificates with these serial numbers.
    #[must_use]
    pub fn revoked(self, revoked: HashSet<Vec<u8>>) -> Verifier {
        Verifier { revoked, ..self }
    }

    /// Refuses certificates without one of these names.
    #[must_use]
    pub fn allowed(self, allowed: Allowed) -> Verifier {
        Verifier { allowed, ..self }
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<Certificate, rustls::Error> {
        let leaf = parse(leaf)?;
        let sent = sent.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        verify(&leaf, &sent, &self.authorities, purpose, now)?;
        if std::iter::once(&leaf).chain(&sent).any(|certificate| self.revoked.contains(&certificate.serial)) {
            return Err(CertificateError::Revoked.into());
        }
        self.allowed.check(&leaf)?;
        Ok(leaf)
    }
}

fn parse(der: &CertificateDer<'_>) -> Result<Certificate, rustls::Error> {
    Certificate::parse(der).map_err(rustls::Error::General)
}

/// Serial numbers in a revocation list, which is DER or PEM. As in etcd, they apply to the certificates of every
/// issuer.
///
/// # Errors
/// The list is malformed. `what` names the file.
pub fn revoked_serials(what: &str, content: &[u8]) -> Result<HashSet<Vec<u8>>, TlsError> {
    let unwrapped = pem::blocks(content).into_iter().find(|block| block.label == "X509 CRL");
    let der = unwrapped.as_ref().map_or(content, |block| &block.der);
    let (_, list) = CertificateRevocationList::from_der(der).map_err(|error| TlsError::new(what, &error))?;
    Ok(list.iter_revoked_certificates().map(|revoked| revoked.serial().to_bytes_be()).collect())
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        if !self.accepts_any {
            self.verify(end_entity, intermediates, Purpose::Client, now)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_handshake(message, &parse(certificate)?, signature, false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_handshake(message, &parse(certificate)?, signature, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        supported_algorithms().supported_schemes()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if !self.accepts_any {
            let leaf = self.verify(end_entity, intermediates, Purpose::Server, now)?;
            let has_common_name =
                || self.server_common_name.is_some() && common_name(&leaf.der) == self.server_common_name;
            verify_name(&leaf, server_name).or_else(|error| if has_common_name() { Ok(()) } else { Err(error) })?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        ClientCertVerifier::verify_tls12_signature(self, message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        ClientCertVerifier::verify_tls13_signature(self, message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        supported_algorithms().supported_schemes()
    }
}
