//! The credentials of one client or server, and the file in which kubectl gets them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_common::tls::kubeconfig_key;

/// A certificate with its key, both PEM.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Identity {
    pub certificate: String,
    pub key: String,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The key stays out of logs.
        formatter.debug_struct("Identity").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// A kubeconfig with one context, `kelson`; certificates and key are embedded. `server` is the gateway's URL,
/// `authority` its CA certificate in PEM.
pub fn kubeconfig(server: &str, authority: &str, identity: &Identity) -> String {
    let encode = |text: &str| STANDARD.encode(text);
    format!(
        "apiVersion: v1
kind: Config
clusters:
- cluster:
    certificate-authority-data: {}
    server: {server}
  name: kelson
contexts:
- context:
    cluster: kelson
    user: kelson-admin
  name: kelson
current-context: kelson
preferences: {{}}
users:
- name: kelson-admin
  user:
    client-certificate-data: {}
    client-key-data: {}
",
        encode(authority),
        encode(&identity.certificate),
        encode(&kubeconfig_key(&identity.key))
    )
}
