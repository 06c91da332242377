//! `use-service-account-credentials`: each controller acts as its own service account.

use std::time::Duration;

use anyhow::Result;
use kelson_wire::kube::{ApiError, Client, Gvr, Https, Kubeconfig};
use serde::de::IgnoredAny;
use serde_json::json;

use crate::keys::ClusterKeys;
use crate::options::ServerOptions;

/// Name of the role and its binding.
const APPROVER: &str = "kelson:kubelet-serving-approver";
const RBAC: &str = "rbac.authorization.k8s.io";
const BINDINGS: Gvr = Gvr { resource: "clusterrolebindings", kind: "ClusterRoleBinding", ..Gvr::CLUSTER_ROLES };
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Calls without an identity to this server's port, where the API server checks the tokens of the accounts.
pub fn connect(options: &ServerOptions, keys: &ClusterKeys) -> Result<Https> {
    let certificate_authority = keys.bundle(|set| &set.cluster).into();
    let config = Kubeconfig { server: options.local_url(), certificate_authority, ..Kubeconfig::default() };
    Https::new(&config).map_err(anyhow::Error::from_boxed)
}

/// Lets the certificate controller approve the serving certificates of kubelets, which Kubernetes' role does not.
pub async fn allow_approvals(admin: &Client) {
    while let Err(error) = create_role(admin).await {
        tracing::warn!("serving certificates of kubelets may wait for the role {APPROVER}: {error}");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn create_role(admin: &Client) -> Result<(), ApiError> {
    let role = json!({
        "apiVersion": format!("{RBAC}/v1"), "kind": "ClusterRole", "metadata": {"name": APPROVER},
        "rules": [{
            "apiGroups": ["certificates.k8s.io"], "resources": ["signers"], "verbs": ["approve"],
            "resourceNames": ["kubernetes.io/kubelet-serving"],
        }],
    });
    let binding = json!({
        "apiVersion": format!("{RBAC}/v1"), "kind": "ClusterRoleBinding", "metadata": {"name": APPROVER},
        "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": APPROVER},
        "subjects": [{"kind": "ServiceAccount", "namespace": "kube-system", "name": "certificate-controller"}],
    });
    for (kind, object) in [(Gvr::CLUSTER_ROLES, role), (BINDINGS, binding)] {
        match admin.create::<IgnoredAny>(&kind, "", &object).await {
            Err(error) if !error.is_already_exists() => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
