//! Chooses the serving certificate by the name that a client asks for (SNI).

use std::collections::HashMap;
use std::sync::Arc;

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

/// Certificates by host name, and one for all other names.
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

impl ResolvesServerCert for ServerNames {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        hello.server_name().and_then(|name| self.find(name)).unwrap_or(&self.default).resolve(hello)
    }
}
