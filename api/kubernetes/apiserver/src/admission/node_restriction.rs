//! NodeRestriction: kubelets write only what concerns their own node. The node authorizer has allowed the kind of
//! request before; what counts here is the object.

use std::collections::BTreeSet;

use kelson_kinds::features::{self, Feature};
use kelson_kinds::versions;
use kelson_objects::tree::Object;
use kelson_objects::tree::authentication::TokenRequest;
use kelson_objects::tree::certificates::CertificateSigningRequest;
use kelson_objects::tree::core::{Node, Pod};
use kelson_objects::tree::resource::ResourceSlice;
use kelson_tree::Value;

use super::{Attributes, Operation, token_audiences};
use crate::auth::enrollment;
use crate::auth::node::{node_of, refers_to_anything};
use crate::auth::{self, Decision};
use crate::object::metadata_text;
use crate::registry::{Served, Subresource};
use crate::status::{ApiResult, StatusError};

const MIRROR: &str = "kubernetes.io/config.mirror";
/// Labels of Kubernetes that kubelets set on their node.
const KUBELET_LABELS: [&str; 11] = [
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "beta.kubernetes.io/os",
    "failure-domain.beta.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "kubernetes.io/arch",
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "node.kubernetes.io/instance-type",
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
];
/// Domains in which kubelets may set any label.
const KUBELET_DOMAINS: [&str; 2] = ["kubelet.kubernetes.io", "node.kubernetes.io"];
const RESTRICTED_DOMAIN: &str = "node-restriction.kubernetes.io";
/// Signers of certificates for nodes.
const NODE_SIGNERS: [&str; 2] = ["kubernetes.io/kubelet-serving", "kubernetes.io/kube-apiserver-client-kubelet"];

/// Checks a write of a kubelet; others pass at once. `object` is what is written, or the present object of a deletion.
///
/// # Errors
/// 403 for what concerns another node.
pub fn check(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let Some(node) = node_of(attributes.request.user) else { return Ok(()) };
    let refuse = |why: String| Err(attributes.forbidden(object, why));
    if node.is_empty() {
        return refuse(format!("could not determine node from user {:?}", attributes.request.user.name));
    }
    let resource = attributes.resource();
    let answer = match (resource.group.as_str(), resource.plural.as_str(), attributes.subresource) {
        ("", "pods", None) => pod(attributes, node, Pod::of(object))?,
        ("", "pods", Some(Subresource::Status)) => pod_status(attributes, node, Pod::of(object)),
        ("", "pods", Some(Subresource::Eviction)) => eviction(attributes, node)?,
        ("", "pods", Some(other)) => {
            Err(format!("unexpected pod subresource {:?}, only 'status' and 'eviction' are allowed", other.name()))
        }
        ("", "nodes", _) => own_node(attributes, node, object),
        ("", "persistentvolumeclaims", Some(Subresource::Status)) => claim_status(attributes, node, object),
        ("", "persistentvolumeclaims", _) => Err("may only update PVC status".into()),
        ("", "serviceaccounts", Some(Subresource::Token)) => token(attributes, node, TokenRequest::of(object))?,
        ("coordination.k8s.io", "leases", _) if attributes.namespace != "kube-node-lease" => {
            Err("can only access leases in the \"kube-node-lease\" system namespace".into())
        }
        ("coordination.k8s.io", "leases", _) if name(attributes, object) != node => {
            Err("can only access node lease with the same name as the requesting node".into())
        }
        ("storage.k8s.io", "csinodes", _) if name(attributes, object) != node => {
            Err("can only access CSINode with the same name as the requesting node".into())
        }
        ("resource.k8s.io", "resourceslices", _) => slice(attributes, node, ResourceSlice::of(object)),
        ("certificates.k8s.io", "certificatesigningrequests", None) => {
            signing_request(attributes, node, CertificateSigningRequest::of(object))
        }
        ("certificates.k8s.io", "podcertificaterequests", _) => pod_certificate(attributes, node, &object["spec"])?,
        _ => Ok(()),
    };
    answer.or_else(refuse)
}

/// `Err` says why a write is refused.
type Answer = Result<(), String>;

fn name<'a>(attributes: &'a Attributes<'_>, object: &'a Value) -> &'a str {
    if attributes.operation == Operation::Create { metadata_text(object, "name") } else { &attributes.name }
}

/// An object as the cache has it.
///
/// # Errors
/// 404 if it does not exist.
fn cached(served: &Served, namespace: &str, name: &str) -> ApiResult<Value> {
    served.storage.object(namespace, name).ok_or_else(|| StatusError::not_found(&served.resource, name))
}

/// Kubelets create mirror pods of their static pods, and delete pods that have ended.
fn pod(attributes: &Attributes<'_>, node: &str, pod: &Pod) -> ApiResult<Answer> {
    let on_node = pod.spec().node_name() == node;
    match attributes.operation {
        Operation::Delete if on_node => Ok(Ok(())),
        Operation::Delete => Ok(Err(format!("node {node:?} can only delete pods with spec.nodeName set to itself"))),
        Operation::Create => mirror_pod(attributes, node, pod, on_node),
        other => Ok(Err(format!(
            "unexpected operation {:?}, node {node:?} can only create and delete mirror pods",
            other.name()
        ))),
    }
}

fn mirror_pod(attributes: &Attributes<'_>, node: &str, pod: &Pod, on_node: bool) -> ApiResult<Answer> {
    if !pod.metadata().annotations().contains_key(MIRROR) {
        return Ok(Err(format!("pod does not have {MIRROR:?} annotation, node {node:?} can only create mirror pods")));
    }
    if !on_node {
        return Ok(Err(format!("node {node:?} can only create pods with spec.nodeName set to itself")));
    }
    let owner = match pod.metadata().owner_references().as_slice() {
        [owner] => owner,
        [] => return Ok(Err(format!("node {node:?} can only create pods with an owner reference set to itself"))),
        _ => {
            let why = format!("node {node:?} can only create pods with a single owner reference set to itself");
            return Ok(Err(why));
        }
    };
    if owner.api_version() != "v1" || owner.kind() != "Node" || owner.name() != node {
        return Ok(Err(format!("node {node:?} can only create pods with an owner reference set to itself")));
    }
    if owner.controller() != Some(true) {
        return Ok(Err(format!("node {node:?} can only create pods with a controller owner reference set to itself")));
    }
    if owner.block_owner_deletion() == Some(true) {
        return Ok(Err(format!("node {node:?} must not set blockOwnerDeletion on an owner reference")));
    }
    let current = cached(&attributes.request.cluster.core.nodes, "", node)?;
    let uid = metadata_text(&current, "uid");
    let given = owner.uid();
    if uid != given {
        return Ok(Err(format!("node {node} UID mismatch: expected {given} got {uid}")));
    }
    Ok(match refers_to_anything(pod.json()) {
        Some(kind) => Err(format!("node {node:?} can not create pods that reference {kind}")),
        None => Ok(()),
    })
}

fn pod_status(attributes: &Attributes<'_>, node: &str, pod: &Pod) -> Answer {
    let Some(old) = attributes.old.map(Pod::of) else {
        return Err(format!("unexpected operation {:?}", attributes.operation.name()));
    };
    if old.spec().node_name() != node {
        return Err(format!("node {node:?} can only update pod status for pods with spec.nodeName set to itself"));
    }
    if !same(old.metadata().labels(), pod.metadata().labels()) {
        return Err(format!("node {node:?} cannot update labels through pod status"));
    }
    if !same(old.status().resource_claim_statuses(), pod.status().resource_claim_statuses()) {
        return Err(format!("node {node:?} cannot update resource claim statues"));
    }
    if !same(old.status().extended_resource_claim_status(), pod.status().extended_resource_claim_status()) {
        return Err(format!("node {node:?} cannot update extended resource claim status"));
    }
    Ok(())
}

/// Whether two members are equal; absent, null and empty ones are the same.
fn same<T: Object>(one: &T, other: &T) -> bool {
    let is_empty = |value: &Value| match value {
        Value::Null => true,
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
        _ => false,
    };
    one.json() == other.json() || (is_empty(one.json()) && is_empty(other.json()))
}

fn eviction(attributes: &Attributes<'_>, node: &str) -> ApiResult<Answer> {
    let pod = Pod::from(cached(&attributes.request.cluster.core.pods, &attributes.namespace, &attributes.name)?);
    let on_node = pod.spec().node_name() == node;
    let why = || format!("node {node} can only evict pods with spec.nodeName set to itself");
    Ok(if on_node { Ok(()) } else { Err(why()) })
}

fn own_node(attributes: &Attributes<'_>, node: &str, object: &Value) -> Answer {
    let requested = name(attributes, object);
    if requested != node {
        return Err(format!("node {node:?} is not allowed to modify node {requested:?}"));
    }
    let new = Node::of(object);
    let source = new.spec().config_source();
    match (attributes.operation, attributes.old.map(Node::of)) {
        (Operation::Create, _) => {
            if source.is_present() {
                return Err(format!("node {node:?} is not allowed to create pods with a non-nil configSource"));
            }
            let forbidden = forbidden_labels(new, &Node::default());
            if !forbidden.is_empty() {
                return Err(format!("node {node:?} is not allowed to set the following labels: {forbidden}"));
            }
        }
        (Operation::Update, Some(old)) => {
            if source.is_present() && source != old.spec().config_source() {
                return Err(format!(
                    "node {node:?} is not allowed to update configSource to a new non-nil configSource"
                ));
            }
            if !same(new.spec().taints(), old.spec().taints()) {
                return Err(format!("node {node:?} is not allowed to modify taints"));
            }
            if !same(new.metadata().owner_references(), old.metadata().owner_references()) {
                return Err(format!("node {node:?} is not allowed to modify ownerReferences"));
            }
            let forbidden = forbidden_labels(new, old);
            if !forbidden.is_empty() {
                return Err(format!("is not allowed to modify labels: {forbidden}"));
            }
        }
        _ => {}
    }
    Ok(())
}

/// The changed labels that a kubelet may not change: with them it could draw pods to its node.
fn forbidden_labels(new: &Node, old: &Node) -> String {
    let new = new.metadata().labels();
    let old = old.metadata().labels();
    let changed = new.keys().chain(old.keys()).filter(|label| new.get(label) != old.get(label));
    let forbidden: BTreeSet<&str> = changed.filter(|label| is_forbidden(label)).collect();
    Vec::from_iter(forbidden).join(", ")
}

fn is_forbidden(label: &str) -> bool {
    let domain = label.split_once('/').map_or("", |(domain, _)| domain);
    let within = |parent: &str| domain.strip_suffix(parent).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    let is_kubelets = KUBELET_LABELS.contains(&label) || KUBELET_DOMAINS.iter().any(|domain| within(domain));
    within(RESTRICTED_DOMAIN) || ((within("kubernetes.io") || within("k8s.io")) && !is_kubelets)
}

/// A kubelet reports the growth of a volume in its claim.
fn claim_status(attributes: &Attributes<'_>, node: &str, claim: &Value) -> Answer {
    let Some(old) = attributes.old else {
        return Err(format!("unexpected operation {:?}", attributes.operation.name()));
    };
    let rest = |claim: &Value| {
        let mut claim = claim.clone();
        for (part, fields) in [
            ("metadata", &["resourceVersion", "managedFields"][..]),
            ("status", &["capacity", "conditions", "allocatedResources", "allocatedResourceStatuses"]),
        ] {
            if let Some(part) = claim.get_mut(part).and_then(Value::as_object_mut) {
                part.retain(|field, _| !fields.contains(&field.as_str()));
            }
        }
        claim
    };
    if rest(old) == rest(claim) {
        return Ok(());
    }
    Err(format!("node {node:?} is not allowed to update fields other than status.quantity and status.conditions"))
}

/// A kubelet asks for certificates of the pods of its node only, with their true names and uids.
///
/// # Errors
/// For an object that is absent or has another uid. The caches may be behind, so that is no refusal.
fn pod_certificate(attributes: &Attributes<'_>, node: &str, spec: &Value) -> ApiResult<Answer> {
    let core = &attributes.request.cluster.core;
    let namespace = &*attributes.namespace;
    let text = |field: &str| spec[field].as_str().unwrap_or_default();
    if attributes.operation != Operation::Create {
        return Ok(Err(format!("unexpected operation {}", attributes.operation.name())));
    }
    let named = text("nodeName");
    let account = text("serviceAccountName");
    if named != node {
        return Ok(Err(format!(
            "PodCertificateRequest.Spec.NodeName={named:?}, which is not the requesting node {node:?}"
        )));
    }
    let path = format!("{namespace}/{}", text("podName"));
    let find = |served: &Served, name: &str, uid: &str| {
        let found = cached(served, namespace, name)?;
        let kind = &served.resource.singular;
        let actual = metadata_text(&found, "uid");
        if actual != uid {
            let names = format!("PodCertificateRequest for pod {path:?} names {kind} UID {uid:?}");
            return Err(StatusError::plain(format!("{names}, inconsistent with the running {kind} ({actual:?})")));
        }
        Ok(found)
    };
    find(&core.nodes, node, text("nodeUID"))?;
    let pod = Pod::from(find(&core.pods, text("podName"), text("podUID"))?);
    if pod.spec().node_name() != node {
        return Ok(Err(format!("pod {path:?} is not running on node {node:?} named in the PodCertificateRequest")));
    }
    if pod.metadata().annotations().contains_key(MIRROR) {
        return Ok(Err(format!("pod {path:?} is a mirror pod")));
    }
    let actual = pod.spec().service_account_name();
    if actual != account {
        return Ok(Err(format!(
            "PodCertificateRequest for pod {path:?} contains serviceAccountName ({account:?}) that differs from running \
             pod ({actual:?})"
        )));
    }
    find(&core.service_accounts, account, text("serviceAccountUID"))?;
    Ok(pod_signer(attributes, &pod, text("signerName")))
}

/// A kubelet gets tokens for the pods of its node only. Kelson's nodes also get one for kube-proxy, which the handler
/// binds to the node.
fn token(attributes: &Attributes<'_>, node: &str, request: &TokenRequest) -> ApiResult<Answer> {
    let reference = request.spec().bound_object_ref();
    let is_for_proxy = enrollment::is_proxy_account(&attributes.namespace, &attributes.request.target.name);
    if is_for_proxy && !reference.is_present() && enrollment::is_enabled(attributes.request.cluster) {
        return Ok(Ok(()));
    }

    if reference.api_version() != "v1" || reference.kind() != "Pod" || reference.name().is_empty() {
        return Ok(Err("node requested token not bound to a pod".into()));
    }
    let given = reference.uid();
    if given.is_empty() {
        return Ok(Err("node requested token with a pod binding without a uid".into()));
    }
    let pod = Pod::from(cached(&attributes.request.cluster.core.pods, &attributes.namespace, reference.name())?);
    if pod.metadata().uid() != given {
        return Ok(Err(format!(
            "the UID in the bound object reference ({given}) does not match the UID in record. The object might have \
             been deleted and then recreated"
        )));
    }
    if pod.spec().node_name() != node {
        return Ok(Err("node requested token bound to a pod scheduled on a different node".into()));
    }
    let is_restricted = features::enabled(Feature::ServiceAccountNodeAudienceRestriction);
    Ok(if is_restricted { audience(attributes, &pod, request) } else { Ok(()) })
}

/// The audience of a token must be one that the pod asks for, unless the node has a right of its own.
fn audience(attributes: &Attributes<'_>, pod: &Pod, request: &TokenRequest) -> Answer {
    let audiences = request.spec().audiences();
    if audiences.len() > 1 {
        return Err("node may only request 0 or 1 audiences".into());
    }
    let audience = audiences.first().unwrap_or_default();
    let is_used = token_audiences::pod_uses(attributes.request.cluster, pod.json(), audience);
    if is_used.map_err(|why| format!("error validating audience {audience:?}: {why}"))? {
        return Ok(());
    }
    let resource = auth::ResourceAttributes {
        version: "v1",
        resource: audience,
        namespace: &attributes.namespace,
        name: &attributes.name,
        ..auth::ResourceAttributes::default()
    };
    if attributes.request.authorize("request-serviceaccounts-token-audience", resource) == Decision::Allow {
        return Ok(());
    }

    let user = &attributes.request.user.name;
    if versions::since(37) {
        return Err(format!("{user} is not authorized to request tokens for audience {audience:?}"));
    }
    Err(format!(
        "audience {audience:?} not found in pod spec volume, {user} is not authorized to request tokens for this audience"
    ))
}

/// The signer of a pod's certificate must be one that the pod asks for, unless the node has a right of its own.
fn pod_signer(attributes: &Attributes<'_>, pod: &Pod, signer: &str) -> Answer {
    let mut sources = pod.spec().volumes().iter().flat_map(|volume| volume.projected().sources().iter());
    if sources.any(|source| source.json()["podCertificate"]["signerName"] == signer) {
        return Ok(());
    }

    let resource = auth::ResourceAttributes {
        resource: &signer.replace('/', ":"),
        name: pod.spec().service_account_name(),
        ..attributes.request.target.attributes()
    };
    if attributes.request.authorize("request-serviceaccounts-podcertificate-signer", resource) == Decision::Allow {
        return Ok(());
    }
    let name = format!("{}/{}", attributes.namespace, pod.metadata().name());
    Err(format!("pod {name:?} does not mount a podCertificate projected volume for signer {signer:?}"))
}

fn slice(attributes: &Attributes<'_>, node: &str, slice: &ResourceSlice) -> Answer {
    let verb = match attributes.operation {
        Operation::Create => "create",
        Operation::Delete => "delete",
        _ => return Ok(()),
    };
    if slice.spec().node_name() == Some(node) {
        return Ok(());
    }
    Err(format!("can only {verb} ResourceSlice with the same NodeName as the requesting node"))
}

fn signing_request(attributes: &Attributes<'_>, node: &str, request: &CertificateSigningRequest) -> Answer {
    let signer = request.spec().signer_name();
    if attributes.operation != Operation::Create || !NODE_SIGNERS.contains(&signer) {
        return Ok(());
    }
    let name = super::signing::common_name(request.spec().request());
    let name = name.map_err(|error| format!("unable to parse csr: {error}"))?;
    if name == format!("system:node:{node}") {
        return Ok(());
    }
    Err(format!("can only create a node CSR with CN=system:node:{node}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubelets_set_only_their_own_labels() {
        for (label, forbidden) in [
            ("team", false),
            ("acme.io/zone", false),
            ("kubernetes.io/hostname", false),
            ("topology.kubernetes.io/zone", false),
            ("node.kubernetes.io/anything", false),
            ("a.kubelet.kubernetes.io/b", false),
            ("kubernetes.io/other", true),
            ("node-role.kubernetes.io/control-plane", true),
            ("node-restriction.kubernetes.io/a", true),
            ("a.node-restriction.kubernetes.io/a", true),
            ("k8s.io/a", true),
            ("myk8s.io/a", false),
        ] {
            assert_eq!(is_forbidden(label), forbidden, "{label}");
        }
    }
}
