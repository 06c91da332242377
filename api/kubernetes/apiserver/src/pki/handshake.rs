//! What a server presents and asks for in a handshake. Both can be replaced while it serves.

use std::collections::HashMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use kelson_common::tls::Verifier;
use parking_lot::Mutex;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{DigitallySignedStruct, DistinguishedName, SignatureScheme};
use rustls_pki_types::{CertificateDer, UnixTime};

/// Certificates by the host name that a client asks for (SNI), and one for all other names.
#[derive(Debug)]
pub(super) struct ServerNames {
    default: Arc<SingleCertAndKey>,
    /// Names in lower case. `*` can stand for the first label.
    named: HashMap<String, Arc<SingleCertAndKey>>,
}

impl ServerNames {
    pub fn new(default: Arc<SingleCertAndKey>) -> ServerNames {
        ServerNames { default, named: HashMap::new() }
    }

    /// Adds a certificate for a name that has none yet.
    pub fn add(&mut self, name: &str, certificate: &Arc<SingleCertAndKey>) {
        self.named.entry(name.to_ascii_lowercase()).or_insert_with(|| certificate.clone());
    }

    fn find(&self, name: &str) -> Option<&Arc<SingleCertAndKey>> {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        self.named.get(&name).or_else(|| self.named.get(&format!("*.{}", name.split_once('.')?.1)))
    }
}

/// The kinds of clients with a CA of their own.
#[derive(Clone, Copy)]
pub(super) enum Clients {
    Users,
    Proxies,
}

/// Serving certificates, and the names of the CAs from which clients choose their certificate.
///
/// Every client certificate is accepted here, so that an unknown client gets 401 over HTTP, as from kube-apiserver, and
/// not a broken connection. The handshake proves that the client has the key; the issuer is checked afterwards.
#[derive(Debug)]
pub(super) struct Handshake {
    pub certificates: ArcSwap<ServerNames>,
    signatures: Verifier,
    hints: Mutex<Hints>,
}

#[derive(Debug, Default)]
struct Hints {
    /// By [`Clients`].
    by_kind: [Vec<DistinguishedName>; 2],
    all: &'static [DistinguishedName],
}

impl Handshake {
    pub fn new(certificates: ServerNames) -> Handshake {
        let certificates = ArcSwap::from_pointee(certificates);
        let signatures = Verifier::accept_any().deferred();
        Handshake { certificates, signatures, hints: Mutex::default() }
    }

    /// Names the CAs of a verifier to clients, in place of the earlier ones of that kind.
    pub fn name_authorities(&self, kind: Clients, verifier: &Verifier) {
        let mut hints = self.hints.lock();
        hints.by_kind[kind as usize] = verifier.root_hint_subjects().to_vec();
        let all = hints.by_kind.concat();
        if !all.iter().map(DistinguishedName::as_ref).eq(hints.all.iter().map(DistinguishedName::as_ref)) {
            // rustls borrows the list without a guard. Each change of the names keeps about 100 bytes for each CA.
            hints.all = all.leak();
        }
    }
}

impl ResolvesServerCert for Handshake {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let names = self.certificates.load();
        hello.server_name().and_then(|name| names.find(name)).unwrap_or(&names.default).resolve(hello)
    }
}

impl ClientCertVerifier for Handshake {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.hints.lock().all
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.signatures.verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.signatures.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.signatures.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signatures.supported_verify_schemes()
    }
}
