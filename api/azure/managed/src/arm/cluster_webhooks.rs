//! `/kubernetes/<uid>/...`: what the API servers of a cluster ask the region, and the public keys of its issuer.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use kelson_objects::authentication::TokenReviewSpec;
use kelson_objects::authorization::{ResourceAttributes, SubjectAccessReviewSpec};
use kelson_objects::core::Pod;
use kelson_objects::{Object, json_object};
use serde::Deserialize;
use serde_json::{Value, json};

use super::request::{Reply, Request};
use super::workload_identity;
use crate::cluster::kubernetes::{Node, failed};
use crate::cluster::{Cluster, ClusterRecord, node_guard};
use crate::error::{ArmError, ArmResult};
use crate::login::ClusterKey;
use crate::rbac::{self, Action};
use crate::region::{Region, now};

/// An AdmissionReview with its `request`, or a TokenReview or a SubjectAccessReview with its `spec`.
#[json_object]
struct Review {
    api_version: Value,
    kind: Value,
    request: AdmissionRequest,
    spec: Value,
}

#[json_object]
struct AdmissionRequest {
    uid: Value,
    kind: GroupVersionKind,
    namespace: String,
    object: Value,
    old_object: Value,
}

#[json_object]
struct GroupVersionKind {
    kind: String,
}

/// The cluster with this uid.
pub fn cluster_of(region: &Region, uid: &str) -> ArmResult<Arc<Cluster>> {
    region.clusters.list("").into_iter().map(|(_, one)| one).find(|one| one.uid == uid).ok_or_else(unknown)
}

/// The message has no path: that may hold a key.
pub fn unknown() -> ArmError {
    ArmError::new(404, "NotFound", "No such cluster, or no such service of it.")
}

/// Whether a path has the key of a cluster's admission webhook.
pub fn is_admission(region: &Region, path: &str) -> bool {
    match path.split('/').collect::<Vec<_>>()[..] {
        ["", "kubernetes", uid, "admission", key] | ["", "kubernetes", uid, "admission", key, "placement"] => {
            region.login.is_cluster_key(ClusterKey::Admission, uid, key)
        }
        _ => false,
    }
}

/// Responds to a path below that of the cluster with this uid.
pub async fn route(region: &Arc<Region>, request: &Request, uid: &str, path: &[&str]) -> ArmResult<Reply> {
    let cluster = cluster_of(region, uid)?;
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
        (&Method::POST, ["admission", _, rest @ ..]) if is_admission(region, &request.path()) => {
            let review = Review::from(request.json()?);
            let request = review.request();
            let response = if request.kind().kind() == "Node" {
                admit_node(region, &cluster, request)?
            } else {
                let pod = Pod::of(request.object());
                let patch = if rest.is_empty() {
                    workload_identity::patch(region, &kubernetes()?, request.namespace(), pod).await?
                } else {
                    let placement = cluster.test_profile().and_then(|profile| profile.placement).ok_or_else(unknown)?;
                    STANDARD.encode(placement.patch(request.namespace(), pod).to_string())
                };
                json!({"uid": request.uid(), "allowed": true, "patchType": "JSONPatch", "patch": patch})
            };
            json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response})
        }
        (&Method::POST, ["reviews"]) if region.login.is_cluster_key(ClusterKey::Reviews, uid, bearer) => {
            let review = Review::from(request.json()?);
            let status = match review.kind().as_str() {
                Some("TokenReview") => review_token(region, &cluster, TokenReviewSpec::of(review.spec())),
                _ => json!({"allowed": is_allowed(region, &cluster, SubjectAccessReviewSpec::of(review.spec()))}),
            };
            json!({"apiVersion": review.api_version(), "kind": review.kind(), "status": status})
        }
        _ => return Err(unknown()),
    };
    Ok(Reply::ok(document))
}

/// The review of a change of a Node. Nodes that are no VMs of the cluster, or of a test cluster, can change freely.
fn admit_node(region: &Region, cluster: &Cluster, request: &AdmissionRequest) -> ArmResult<Value> {
    let decode = |field: &str, node: &Value| {
        let invalid =
            |error| ArmError::bad("InvalidRequestContent", format!("request.{field} is not a Node: {error}."));
        Node::deserialize(node).map_err(invalid)
    };
    let old = decode("oldObject", request.old_object())?;
    let new = decode("object", request.object())?;

    let vm = region.vm(cluster, &old.metadata.name).filter(|_| !cluster.is_for_tests());
    let spec = vm.and_then(|vm| region.node_spec(cluster, &vm));
    let refusal =
        spec.and_then(|spec| node_guard::refusal(cluster, &old, &new, cluster.pool(&spec.pool)?, &spec.labels));
    Ok(match refusal {
        Some(message) => json!({"uid": request.uid(), "allowed": false, "status": {"code": 403, "message": message}}),
        None => json!({"uid": request.uid(), "allowed": true}),
    })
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
    let name = match region.accounts.get(&object) {
        Some(user) if user.is_user => user.login.clone(),
        _ if object == identity.user_object() => identity.user.clone(),
        _ => object,
    };
    Some(EntraUser { name, groups })
}

fn review_token(region: &Region, cluster: &Cluster, spec: &TokenReviewSpec) -> Value {
    match user_of(region, spec.token()).filter(|_| cluster.has_entra()) {
        Some(user) => json!({"authenticated": true, "user": {"username": user.name, "groups": user.groups}}),
        None => json!({"authenticated": false}),
    }
}

/// Whether an administrators' group or a role assignment allows a request. Kubernetes RBAC has decided before.
fn is_allowed(region: &Region, cluster: &Cluster, spec: &SubjectAccessReviewSpec) -> bool {
    if !cluster.has_rbac() {
        return spec.groups().iter().any(|group| group == "system:authenticated");
    }

    let mut principals: Vec<String> = spec.groups().iter().map(str::to_lowercase).collect();
    if cluster.has_entra() && cluster.admin_groups().any(|group| principals.contains(&group.to_lowercase())) {
        return true;
    }
    let identity = region.identity();
    principals.push(if spec.user() == identity.user { identity.user_object() } else { spec.user().to_lowercase() });
    principals
        .extend(super::accounts::all(region, true).find(|user| user.login == spec.user()).map(|user| user.id.clone()));

    let attributes = Some(spec.resource_attributes().json()).filter(|found| found.is_object());
    let attributes = ResourceAttributes::of(attributes.unwrap_or(spec.non_resource_attributes().json()));
    let scope = match attributes.namespace() {
        "" => cluster.id(),
        namespace => format!("{}/namespaces/{namespace}", cluster.id()),
    };
    let name = rbac::kubernetes_action(attributes.json());
    let group = attributes.group();
    let general =
        json!({"resource": "customresources", "verb": attributes.verb(), "subresource": attributes.subresource()});
    let general = rbac::kubernetes_action(&general);
    let action = match rbac::is_custom_group(group) {
        true => Action::CustomResource { name: &name, general: &general, group, kind: attributes.resource() },
        false => Action::Data(&name),
    };
    cluster.has_azure_rbac() && region.is_assigned(&principals, action, &scope.to_lowercase())
}
