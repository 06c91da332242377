//! TLS on both sides: what the gateway serves with, and how it calls kubelets.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use arc_swap::ArcSwap;
use kelson_common::tls::{Subject, Verifier, cipher_suites, common_name, load_certificate};
use kelson_wire::kube::timestamp;
use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::{ServerConfig, version};
use rustls_pki_types::{CertificateDer, UnixTime};
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::authority::{bad, der, hosts_of};
use super::handshake::{Clients, Handshake, ServerNames};
use super::key_exchange::SERVER_GROUPS;
use super::{Authority, Identity};
use crate::auth::ClientCertificate;
use crate::{Error, User};

/// What the gateway serves with. Clones share replaced certificates.
#[derive(Clone)]
pub struct ServerTls {
    pub(crate) config: Arc<ServerConfig>,
    handshake: Arc<Handshake>,
    clients: Arc<ArcSwap<Verifier>>,
    /// Counts the replacements of CAs.
    generation: Arc<AtomicU64>,
    /// Of the certificate for clients that ask for no other name.
    validity: Arc<ArcSwap<Option<Range<SystemTime>>>>,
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
        Ok(common_name(&der).into_iter().chain(hosts_of(&certificate)).collect())
    }
}

fn validity_of(identity: &Identity) -> Option<Range<SystemTime>> {
    let der = der(&identity.certificate).ok()?;
    let (_, certificate) = X509Certificate::from_der(&der).ok()?;
    let start = timestamp::from_unix(certificate.validity().not_before.timestamp(), 0)?;
    let end = timestamp::from_unix(certificate.validity().not_after.timestamp(), 0)?;
    Some(start..end)
}

impl Authority {
    /// Serves with `identity`, and accepts client certificates that this authority signed.
    ///
    /// # Errors
    /// If certificate and key do not go together.
    pub fn server_tls(&self, identity: &Identity) -> Result<ServerTls, Error> {
        ServerTls::new(identity, self.certificate())
    }
}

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
        ServerTls::with_groups(identity, clients, options, &[])
    }

    /// [`ServerTls::with`] for some key exchange groups only, by their numbers in TLS. An empty list selects all.
    ///
    /// # Errors
    /// As there, and if none of the groups is supported.
    pub fn with_groups(
        identity: &Identity,
        clients: &str,
        options: &TlsOptions,
        groups: &[u16],
    ) -> Result<ServerTls, Error> {
        let cipher_suites = cipher_suites(&options.cipher_suites).map_err(bad("the list of cipher suites"))?;
        let has_tls12 = !options.is_tls13_only && cipher_suites.iter().any(|suite| suite.tls13().is_none());
        let versions = if has_tls12 { rustls::ALL_VERSIONS } else { &[&version::TLS13] };
        let mut provider = CryptoProvider { cipher_suites, ..kelson_common::tls::crypto_provider() };
        provider.kx_groups.extend(SERVER_GROUPS);
        provider.kx_groups.retain(|group| groups.is_empty() || groups.contains(&u16::from(group.name())));
        if provider.kx_groups.is_empty() {
            let why = "none of the key exchange groups is supported: add 23 (P-256), 24 (P-384), 25 (P-521), \
                       29 (X25519) or 4588 (X25519MLKEM768)";
            return Err(Error::Certificate(why.into()));
        }
        let handshake = Arc::new(Handshake::new(by_name(identity, &options.named)?));
        let clients = verifier(clients)?;
        handshake.name_authorities(Clients::Users, &clients);
        let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(versions)?
            .with_client_cert_verifier(handshake.clone())
            .with_cert_resolver(handshake.clone());
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        if !options.is_http1_only {
            config.alpn_protocols.insert(0, b"h2".to_vec());
        }
        let clients = Arc::new(ArcSwap::from_pointee(clients));
        let validity = Arc::new(ArcSwap::from_pointee(validity_of(identity)));
        Ok(ServerTls { config: Arc::new(config), handshake, clients, generation: Arc::default(), validity })
    }

    /// A clone for a port without HTTP/2. It shares replaced certificates and CAs.
    #[must_use]
    pub fn for_http1(&self) -> ServerTls {
        let mut config = ServerConfig::clone(&self.config);
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        ServerTls { config: Arc::new(config), ..self.clone() }
    }

    /// When the serving certificate is valid.
    pub(crate) fn validity(&self) -> Option<Range<SystemTime>> {
        self.validity.load_full().as_ref().clone()
    }

    /// Serves new connections with other certificates: `identity`, and `named` as in [`TlsOptions`].
    ///
    /// # Errors
    /// If a certificate and its key do not go together. Nothing is replaced then.
    pub fn replace_certificates(&self, identity: &Identity, named: &[NamedIdentity]) -> Result<(), Error> {
        self.handshake.certificates.store(Arc::new(by_name(identity, named)?));
        self.validity.store(Arc::new(validity_of(identity)));
        Ok(())
    }

    /// Names the CAs of proxies, PEM, in handshakes. Some clients present only a certificate of a named CA.
    ///
    /// # Errors
    /// If `bundle` has no certificate.
    pub fn name_proxy_ca(&self, bundle: &str) -> Result<(), Error> {
        self.handshake.name_authorities(Clients::Proxies, &verifier(bundle)?);
        self.generation.fetch_add(1, Ordering::Release);
        Ok(())
    }

    /// Makes the handshake of a server other than the gateway. Returns the stream, and the user of a trusted client
    /// certificate.
    ///
    /// # Errors
    /// If the handshake fails.
    pub async fn accept(
        &self,
        stream: tokio::net::TcpStream,
    ) -> std::io::Result<(tokio_rustls::server::TlsStream<tokio::net::TcpStream>, Option<Arc<User>>)> {
        let stream = tokio_rustls::TlsAcceptor::from(self.config.clone()).accept(stream).await?;
        let user = match self.client(stream.get_ref().1.peer_certificates().unwrap_or_default()) {
            ClientCertificate::User(user) => Some(user),
            ClientCertificate::None | ClientCertificate::Refused => None,
        };
        Ok((stream, user))
    }

    pub(crate) fn replace_clients(&self, clients: Verifier) {
        self.handshake.name_authorities(Clients::Users, &clients);
        self.clients.store(Arc::new(clients));
        self.generation.fetch_add(1, Ordering::Release);
    }

    /// A number that changes after a CA was replaced. Verifications from before then no longer hold.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// The user that a connection's certificate names.
    pub(crate) fn client(&self, chain: &[CertificateDer<'_>]) -> ClientCertificate {
        let [end_entity, intermediates @ ..] = chain else { return ClientCertificate::None };
        if self.clients.load().verify_client_cert(end_entity, intermediates, UnixTime::now()).is_err() {
            return ClientCertificate::Refused;
        }
        let Ok(subject) = Subject::of(end_entity) else { return ClientCertificate::Refused };
        if subject.common_name().is_empty() {
            return ClientCertificate::None;
        }
        let uid = match subject.uids().collect::<Vec<_>>()[..] {
            [] => String::new(),
            [uid] if !uid.is_empty() => uid.into(),
            _ => return ClientCertificate::Refused,
        };
        let name = subject.common_name().into();
        let groups = subject.organizations().map(String::from).collect();
        let credential = format!("X509SHA256={}", hex::encode(Sha256::digest(end_entity)));
        let extra = BTreeMap::from([("authentication.kubernetes.io/credential-id".into(), vec![credential])]);
        ClientCertificate::User(Arc::new(User { name, uid, groups, extra }.authenticated()))
    }
}

fn by_name(identity: &Identity, named: &[NamedIdentity]) -> Result<ServerNames, Error> {
    let mut certificates = ServerNames::new(load(identity)?);
    for named in named {
        let certificate = load(&named.identity)?;
        named.names()?.iter().for_each(|name| certificates.add(name, &certificate));
    }
    Ok(certificates)
}

pub(crate) fn verifier(authority: &str) -> Result<Verifier, Error> {
    Verifier::new("authority", authority.as_bytes()).map_err(|error| Error::Certificate(error.to_string()))
}

pub(crate) fn load(identity: &Identity) -> Result<Arc<SingleCertAndKey>, Error> {
    load_certificate("certificate", identity.certificate.as_bytes(), "key", identity.key.as_bytes())
        .map_err(|error| Error::Certificate(error.to_string()))
}
