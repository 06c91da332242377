//! `/kubernetes/<uid>/...`: what the API servers of a cluster ask the region, and the public keys of its issuer.

use std::sync::Arc;

use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::request::{Reply, Request};
use super::workload_identity;
use crate::cluster::kubernetes::{Node, failed};
use crate::cluster::{Cluster, node_guard};
use crate::error::{ArmError, ArmResult};
use crate::login::ClusterKey;
use crate::rbac::{self, Action};
use crate::region::{Region, now};

/// Whether a path has the key of a cluster's admission webhook.
pub fn is_admission(region: &Region, path: &str) -> bool {
    match path.split('/').collect::<Vec<_>>()[..] {
        ["", "kubernetes", uid, "admission", key] => region.login.is_cluster_key(ClusterKey::Admission, uid, key),
        _ => false,
    }
}

/// Responds to a path below that of the cluster with this uid.
pub async fn route(region: &Arc<Region>, request: &Request, uid: &str, path: &[&str]) -> ArmResult<Reply> {
    // The message has no path: that may hold a key.
    let unknown = || ArmError::new(404, "NotFound", "No such cluster, or no such service of it.");
    let (_, cluster) = region.clusters.list("").into_iter().find(|(_, one)| one.uid == uid).ok_or_else(unknown)?;
    let kubernetes = || {
        let stopped = || ArmError::new(503, "ServiceUnavailable", "The control plane of the cluster is not running.");
        region.kubernetes(&cluster)?.ok_or_else(stopped)
    };
    let bearer = request.header("authorization").and_then(|header| header.strip_prefix("Bearer ")).unwrap_or_default();
    let document = match (&request.method, path) {
        (&Method::GET, [".well-known", "openid-configuration"] | ["openid", "v1", "jwks"]) if cluster.has_issuer() => {
            region.wake(&cluster.key()).await?;
            kubernetes()?.client.get_path(&format!("/{}", path.join("/")), &[]).await.map_err(failed)?
        }
        (&Method::POST, ["admission", _]) if is_admission(region, &request.path()) => {
            let review = request.json()?;
            match review["request"]["kind"]["kind"].as_str() {
                Some("Node") => admit_node(region, &cluster, &review["request"])?,
                _ => workload_identity::admit(region, &kubernetes()?, &review).await?,
            }
        }
        (&Method::POST, ["reviews"]) if region.login.is_cluster_key(ClusterKey::Reviews, uid, bearer) => {
            let review = request.json()?;
            let status = match review["kind"].as_str() {
                Some("TokenReview") => review_token(region, &cluster, &review["spec"]),
                _ => json!({"allowed": is_allowed(region, &cluster, &review["spec"])}),
            };
            json!({"apiVersion": review["apiVersion"], "kind": review["kind"], "status": status})
        }
        _ => return Err(unknown()),
    };
    Ok(Reply::ok(document))
}

/// The review of a change of a Node. Nodes that are no VMs of the cluster can change in any way.
fn admit_node(region: &Region, cluster: &Cluster, request: &Value) -> ArmResult<Value> {
    let decode = |field: &str| {
        let invalid = |error| ArmError::bad("InvalidRequestContent", format!("request.{field} is no Node: {error}."));
        Node::deserialize(&request[field]).map_err(invalid)
    };
    let old = decode("oldObject")?;
    let new = decode("object")?;

    let spec = region.vm(cluster, &old.metadata.name).and_then(|vm| region.node_spec(cluster, &vm));
    let refusal = spec.and_then(|spec| node_guard::refusal(&old, &new, cluster.pool(&spec.pool)?, &spec.labels));
    let response = match refusal {
        Some(message) => json!({"uid": request["uid"], "allowed": false, "status": {"code": 403, "message": message}}),
        None => json!({"uid": request["uid"], "allowed": true}),
    };
    Ok(json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}))
}

/// A user of a cluster with Entra ID login.
pub struct EntraUser {
    /// The user's principal name, or the object id of an application.
    pub name: String,
    /// Object ids.
    pub groups: Vec<String>,
}

/// The user of a token for clusters.
pub fn user_of(region: &Region, token: &str) -> Option<EntraUser> {
    let object = region.login.authenticate_for_cluster(token, now() / 1000)?;
    let identity = region.identity();
    let groups = region.groups_of(&object);
    Some(EntraUser { name: if object == identity.user_object() { identity.user.clone() } else { object }, groups })
}

fn review_token(region: &Region, cluster: &Cluster, spec: &Value) -> Value {
    match user_of(region, spec["token"].as_str().unwrap_or_default()).filter(|_| cluster.has_entra()) {
        Some(user) => json!({"authenticated": true, "user": {"username": user.name, "groups": user.groups}}),
        None => json!({"authenticated": false}),
    }
}

/// Whether an administrators' group or a role assignment allows a request. Kubernetes RBAC has decided before.
fn is_allowed(region: &Region, cluster: &Cluster, spec: &Value) -> bool {
    let groups = spec["groups"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let mut principals: Vec<String> = groups.map(str::to_lowercase).collect();
    if cluster.has_entra() && cluster.admin_groups().any(|group| principals.contains(&group.to_lowercase())) {
        return true;
    }
    let user = spec["user"].as_str().unwrap_or_default();
    let identity = region.identity();
    principals.push(if user == identity.user { identity.user_object() } else { user.to_lowercase() });
    let attributes = spec.get("resourceAttributes").filter(|found| found.is_object());
    let attributes = attributes.unwrap_or(&spec["nonResourceAttributes"]);
    let scope = match attributes["namespace"].as_str().unwrap_or_default() {
        "" => cluster.id(),
        namespace => format!("{}/namespaces/{namespace}", cluster.id()),
    };
    let name = rbac::kubernetes_action(attributes);
    let [group, kind] = ["group", "resource"].map(|key| attributes[key].as_str().unwrap_or_default());
    let general =
        json!({"resource": "customresources", "verb": attributes["verb"], "subresource": attributes["subresource"]});
    let general = rbac::kubernetes_action(&general);
    let action = match rbac::is_custom_group(group) {
        true => Action::CustomResource { name: &name, general: &general, group, kind },
        false => Action::Data(&name),
    };
    cluster.has_azure_rbac() && region.is_assigned(&principals, action, &scope.to_lowercase())
}
