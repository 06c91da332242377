//! Where kubelets are, and the API server's credentials for them.

use std::sync::Arc;

use kelson_common::tls::{Verifier, load_certificate};
use kelson_tree::Value;

use super::{Address, Server, Trust};
use crate::Error;
use crate::object::list_at;
use crate::pki::Identity;

/// The kubelet's usual port, for nodes that do not say.
const KUBELET_PORT: u16 = 10_250;

/// The gateway's identity towards kubelets, and the authority that signs their serving certificates.
#[derive(Clone, Debug)]
pub struct KubeletClient {
    /// With an empty certificate, kubelets are called anonymously.
    pub identity: Identity,
    /// CA certificate of the kubelets' serving certificates, PEM. Empty: any certificate is accepted, as by a
    /// kube-apiserver without `--kubelet-certificate-authority`.
    pub authority: String,
}

impl KubeletClient {
    /// Fails early if the identity is of no use.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let failed = |error: kelson_common::tls::TlsError| Error::Certificate(error.to_string());
        let certificate = self.identity.certificate.as_bytes();
        let key = self.identity.key.as_bytes();
        if !certificate.is_empty() || !key.is_empty() {
            load_certificate("certificate", certificate, "key", key).map_err(failed)?;
        }
        if !self.authority.is_empty() {
            Verifier::new("authority", self.authority.as_bytes()).map_err(failed)?;
        }
        Ok(())
    }

    /// The kubelet of `node` at an address.
    pub(crate) fn server(&self, node: &str, host: String, port: u16) -> Server {
        let authority = bytes::Bytes::copy_from_slice(self.authority.as_bytes());
        Server {
            address: Address::Host(host, port),
            trust: match self.authority.is_empty() {
                true => Trust::Any,
                false => Trust::Kubelet { authority, node: node.to_string() },
            },
            identity: (!self.identity.certificate.is_empty()).then(|| Arc::new(self.identity.clone())),
            // Streams need connections of their own.
            http2: false,
        }
    }
}

/// Host and port of a node's kubelet; `None` if the node reports no address of these types.
pub(crate) fn kubelet_address(node: &Value, types: &[String]) -> Option<(String, u16)> {
    let address = types.iter().find_map(|kind| {
        let found = list_at(node, "/status/addresses").iter().find(|address| address["type"] == *kind);
        found.and_then(|address| address["address"].as_str())
    })?;
    let port = node.pointer("/status/daemonEndpoints/kubeletEndpoint/Port").and_then(Value::as_u64);
    let port = port.and_then(|port| u16::try_from(port).ok()).filter(|port| *port > 0);
    Some((address.to_string(), port.unwrap_or(KUBELET_PORT)))
}
