//! The client of a connection. Its certificate can expire, become valid or lose its CA while the connection is open.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kelson_generic::metrics::{Metric, Registry};
use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::auth::enrollment::UID_PREFIX;
use crate::auth::node::node_of;
use crate::auth::{Authenticator, CertificateCheck, ClientCertificate, ConnectionIdentity};
use crate::pki::ServerTls;

/// Longest time for which a verification holds. It bounds the use of a certificate after its authority has expired.
const MAX_AGE: Duration = Duration::from_secs(60);

static EXPIRATION: Metric = Metric::histogram(
    "apiserver_client_certificate_expiration_seconds",
    &[],
    &[
        0.0,
        1800.0,
        3600.0,
        7200.0,
        21_600.0,
        43_200.0,
        86_400.0,
        172_800.0,
        345_600.0,
        604_800.0,
        2_592_000.0,
        7_776_000.0,
        15_552_000.0,
        31_104_000.0,
    ],
    "Remaining life of the certificates that clients use, observed at each verification.",
);

/// The certificates of a connection, with the result of their last verification.
pub(super) struct Client {
    chain: Vec<CertificateDer<'static>>,
    peer: Option<SocketAddr>,
    tls: ServerTls,
    /// Whether the user gets the uid that its certificate has.
    reads_uid: bool,
    /// The identity, the time until which it holds, and the generation of the CAs for which it holds.
    verified: Mutex<(Arc<ConnectionIdentity>, SystemTime, u64)>,
}

impl Client {
    pub fn new(
        chain: Vec<CertificateDer<'static>>,
        peer: Option<SocketAddr>,
        tls: ServerTls,
        reads_uid: bool,
    ) -> Client {
        Client { chain, peer, tls, reads_uid, verified: Mutex::new((Arc::default(), SystemTime::UNIX_EPOCH, 0)) }
    }

    /// The identity for a request that arrives now.
    pub fn identity(&self, authenticator: &Authenticator, registry: &Registry) -> Arc<ConnectionIdentity> {
        let now = SystemTime::now();
        let mut verified = self.verified.lock();
        let generation = self.tls.generation();
        if now >= verified.1 || generation != verified.2 {
            let mut certificate = self.tls.client(&self.chain);
            let is_proxy = authenticator.is_proxy(&self.chain);
            if let (ClientCertificate::User(user), false) = (&mut certificate, self.reads_uid)
                && !user.uid.starts_with(UID_PREFIX)
            {
                Arc::make_mut(user).uid.clear();
            }
            // The second change is the end of the first certificate.
            if let (ClientCertificate::User(_), Some(end)) = (&certificate, self.validity_changes().nth(1)) {
                registry.observe(&EXPIRATION, &[], end.duration_since(now).unwrap_or_default().as_secs_f64());
            }
            let until = self.validity_changes().filter(|change| *change > now).fold(now + MAX_AGE, SystemTime::min);
            let is_node = matches!(&certificate, ClientCertificate::User(user) if node_of(user).is_some());
            let check = is_node.then(|| self.check());
            *verified =
                (Arc::new(ConnectionIdentity { certificate, is_proxy, peer: self.peer, check }), until, generation);
        }
        verified.0.clone()
    }

    fn check(&self) -> CertificateCheck {
        let tls = self.tls.clone();
        let chain = self.chain.clone();
        CertificateCheck::new(move || matches!(tls.client(&chain), ClientCertificate::User(_)))
    }

    /// The times at which a certificate of the chain becomes valid or invalid.
    fn validity_changes(&self) -> impl Iterator<Item = SystemTime> {
        let certificates = self.chain.iter().filter_map(|der| X509Certificate::from_der(der).ok());
        let seconds = certificates.flat_map(|(_, certificate)| {
            let validity = certificate.validity();
            // The last second belongs to the period.
            [validity.not_before.timestamp(), validity.not_after.timestamp() + 1]
        });
        seconds.filter_map(|seconds| Some(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds.try_into().ok()?)))
    }
}
