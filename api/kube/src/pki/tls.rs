//! TLS on both sides: what the gateway serves with, and how it calls kubelets.

use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_wire::tls::{Verifier, cipher_suites, load_certificate};
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::{ServerConfig, version};
use rustls_pki_types::{CertificateDer, UnixTime};
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::server_names::ServerNames;
use super::{Authority, Identity, bad, der, hosts_of, subject_of};
use crate::Error;
use crate::User;
use crate::auth::ClientCertificate;

/// What the gateway serves with.
#[derive(Clone)]
pub struct ServerTls {
    pub(crate) config: Arc<ServerConfig>,
    clients: Arc<Verifier>,
}

/// What a server offers to clients. The default is TLS 1.2 and 1.3 with all suites, HTTP/2 and HTTP/1.1.
#[derive(Clone, Debug, Default)]
pub struct TlsOptions {
    pub is_tls13_only: bool,
    /// Suites of TLS 1.2 by their names in Go. An empty list selects all.
    pub cipher_suites: Vec<String>,
    pub is_http1_only: bool,
    /// Certificates for clients that ask for one of their names. Of two with the same name the first one counts.
    pub named: Vec<NamedIdentity>,
}

/// A serving certificate for some host names.
#[derive(Clone, Debug)]
pub struct NamedIdentity {
    pub identity: Identity,
    /// `*` can stand for the first label. An empty list stands for the names in the certificate.
    pub names: Vec<String>,
}

impl NamedIdentity {
    fn names(&self) -> Result<Vec<String>, Error> {
        if !self.names.is_empty() {
            return Ok(self.names.clone());
        }
        let der = der(&self.identity.certificate)?;
        let (_, certificate) = X509Certificate::from_der(&der).map_err(bad("a certificate"))?;
        Ok([subject_of(&certificate).0].into_iter().chain(hosts_of(&certificate)).collect())
    }
}

impl Authority {
    /// Serves with `identity`, and accepts client certificates that this authority signed.
    ///
    /// # Errors
    /// If certificate and key do not go together.
    pub fn server_tls(&self, identity: &Identity) -> Result<ServerTls, Error> {
        ServerTls::new(identity, &self.certificate)
    }
}

/// Object identifier of the user's uid in the subject of a client certificate.
const USER_UID: &str = "1.3.6.1.4.1.57683.2";

impl ServerTls {
    /// Serves with `identity`, and accepts client certificates of the authorities in `clients`, which is PEM.
    ///
    /// # Errors
    /// If certificate and key do not go together, or `clients` has no certificate.
    pub fn new(identity: &Identity, clients: &str) -> Result<ServerTls, Error> {
        ServerTls::with(identity, clients, &TlsOptions::default())
    }

    /// [`ServerTls::new`] with options.
    ///
    /// # Errors
    /// As there, and for an unknown cipher suite.
    pub fn with(identity: &Identity, clients: &str, options: &TlsOptions) -> Result<ServerTls, Error> {
        let verifier = || verifier(clients);
        let cipher_suites = cipher_suites(&options.cipher_suites).map_err(bad("the list of cipher suites"))?;
        let has_tls12 = !options.is_tls13_only && cipher_suites.iter().any(|suite| suite.tls13().is_none());
        let versions = if has_tls12 { rustls::ALL_VERSIONS } else { &[&version::TLS13] };
        let provider = CryptoProvider { cipher_suites, ..ring::default_provider() };
        let mut certificates = ServerNames::new(load(identity)?);
        for named in &options.named {
            let certificate = load(&named.identity)?;
            named.names()?.iter().for_each(|name| certificates.add(name, &certificate));
        }
        // An unknown client gets 401 over HTTP, as from kube-apiserver, and not a broken connection. The handshake
        // proves that the client has the key; `ServerTls::client` checks the issuer afterwards.
        let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(versions)?
            .with_client_cert_verifier(Arc::new(verifier()?.deferred()))
            .with_cert_resolver(Arc::new(certificates));
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        if !options.is_http1_only {
            config.alpn_protocols.insert(0, b"h2".to_vec());
        }
        Ok(ServerTls { config: Arc::new(config), clients: Arc::new(verifier()?) })
    }

    /// The user that a connection's certificate names.
    pub(crate) fn client(&self, chain: &[CertificateDer<'_>]) -> ClientCertificate {
        let [end_entity, intermediates @ ..] = chain else { return ClientCertificate::None };
        if self.clients.verify_client_cert(end_entity, intermediates, UnixTime::now()).is_err() {
            return ClientCertificate::Refused;
        }
        let Ok((_, certificate)) = X509Certificate::from_der(end_entity) else { return ClientCertificate::Refused };
        let (name, mut groups) = subject_of(&certificate);
        if name.is_empty() {
            return ClientCertificate::None;
        }
        groups.retain(|group| group != "system:unauthenticated");
        groups.push("system:authenticated".into());
        let mut uids =
            certificate.subject().iter_attributes().filter(|part| part.attr_type().to_id_string() == USER_UID);
        let uid = uids.next().and_then(|uid| uid.as_str().ok()).unwrap_or("").to_string();
        let credential = format!("X509SHA256={}", hex::encode(Sha256::digest(end_entity)));
        let extra = BTreeMap::from([("authentication.kubernetes.io/credential-id".into(), vec![credential])]);
        ClientCertificate::User(Arc::new(User { name, uid, groups, extra }))
    }
}

fn verifier(authority: &str) -> Result<Verifier, Error> {
    Verifier::new("authority", authority.as_bytes()).map_err(|error| Error::Certificate(error.to_string()))
}

fn load(identity: &Identity) -> Result<Arc<SingleCertAndKey>, Error> {
    load_certificate("certificate", identity.certificate.as_bytes(), "key", identity.key.as_bytes())
        .map_err(|error| Error::Certificate(error.to_string()))
}
