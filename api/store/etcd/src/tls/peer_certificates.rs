//! Identity of a TLS client.

use std::sync::Arc;

use kelson_common::tls::common_name;
use rustls::pki_types::CertificateDer;

/// The verified certificates of a client. Requests have them as an extension if the client presented any.
#[derive(Clone, Debug)]
pub struct PeerCertificates {
    found: Arc<Found>,
}

#[derive(Debug)]
struct Found {
    chain: Vec<CertificateDer<'static>>,
    common_name: Option<String>,
}

impl PeerCertificates {
    /// `chain`: a verified chain, starting with the client's certificate. It is parsed once per connection.
    pub(crate) fn new(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let chain: Vec<_> = chain.iter().map(|certificate| certificate.clone().into_owned()).collect();
        let common_name = common_name(chain.first()?);
        Some(PeerCertificates { found: Arc::new(Found { chain, common_name }) })
    }

    /// The chain in DER, starting with the client's certificate.
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.found.chain
    }

    /// Common name of the client's certificate; `None` if it is missing or empty.
    pub fn common_name(&self) -> Option<&str> {
        self.found.common_name.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(names: &[&str]) -> CertificateDer<'static> {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut wanted = rcgen::CertificateParams::new(Vec::<String>::new()).unwrap();
        wanted.distinguished_name = rcgen::DistinguishedName::new();
        for name in names {
            wanted.distinguished_name.push(rcgen::DnType::CommonName, *name);
        }
        wanted.self_signed(&key).unwrap().der().clone()
    }

    #[test]
    fn the_common_name_is_the_clients_own() {
        let peer = PeerCertificates::new(&[certificate(&["alice"]), certificate(&["authority"])]).unwrap();
        assert_eq!((peer.common_name(), peer.chain().len()), (Some("alice"), 2));
        assert_eq!(PeerCertificates::new(&[certificate(&[])]).unwrap().common_name(), None);
        assert!(PeerCertificates::new(&[]).is_none());
    }
}
