//! The kubeconfig that clients get for a cluster.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_wire::kube::Kubeconfig;

use super::Cluster;
use crate::login::CLUSTER_AUDIENCE;

/// A kubeconfig with one context. Users of administrators are called `clusterAdmin_...`: the Azure CLI adds `-admin` to
/// the name of their context.
pub fn kubeconfig(cluster: &Cluster, credentials: &Kubeconfig, role: &str) -> String {
    let key = kelson_common::tls::kubeconfig_key(&String::from_utf8_lossy(&credentials.client_key));
    let certificate = STANDARD.encode(&credentials.client_certificate);
    let start = without_secrets(cluster, credentials, role);
    format!("{start}    client-certificate-data: {certificate}\n    client-key-data: {}\n", STANDARD.encode(key))
}

/// A kubeconfig whose user gets tokens from `kubelogin`. Its login method is that of the Azure CLI, because the others
/// turn to Microsoft's public login service unless they get more flags.
pub fn entra_kubeconfig(cluster: &Cluster, credentials: &Kubeconfig, role: &str) -> String {
    format!(
        "{}    exec:
      apiVersion: client.authentication.k8s.io/v1beta1
      command: kubelogin
      args: [get-token, --login, azurecli, --server-id, {CLUSTER_AUDIENCE}]
      installHint: Install kubelogin, and log in to the region with the Azure CLI.
      provideClusterInfo: false
",
        without_secrets(cluster, credentials, role)
    )
}

/// All lines up to the fields of the user.
fn without_secrets(cluster: &Cluster, credentials: &Kubeconfig, role: &str) -> String {
    let user = format!("{role}_{}_{}", cluster.group, cluster.name);
    // JSON texts are YAML texts, whatever characters the names have.
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    format!(
        "apiVersion: v1
kind: Config
clusters:
- cluster:
    certificate-authority-data: {}
    server: {}
  name: {name}
contexts:
- context:
    cluster: {name}
    user: {user}
  name: {name}
current-context: {name}
preferences: {{}}
users:
- name: {user}
  user:
",
        STANDARD.encode(&credentials.certificate_authority),
        quoted(&credentials.server),
        name = quoted(&cluster.name),
        user = quoted(&user),
    )
}
