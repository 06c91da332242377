//! Keeps the [enrollments](crate::auth::enrollment) of nodes in step with their Nodes and certificate requests.
//!
//! It runs after all other checks, because it writes. Each write is harmless if the request fails after it.

use kelson_objects::tree::certificates::CertificateSigningRequest;
use kelson_objects::tree::{List, Object};
use kelson_tree::Value;
use serde::Deserialize;

use super::attributes::{Attributes, Operation};
use super::signing;
use crate::auth::enrollment::{Enrollment, NAMESPACE, Reader, Source};
use crate::auth::node::node_name;
use crate::auth::user::User;
use crate::cluster::{ClusterState, system_fields};
use crate::object::metadata_text;
use crate::status::{ApiResult, StatusError};

const KUBELET_CLIENT: &str = "kubernetes.io/kube-apiserver-client-kubelet";
/// Annotation of a join token's Secret: the only node that it is for. Such a token may replace that node's machine.
const TOKEN_NODE: &str = "kelson.dev/node";
/// Label of the Nodes that `kelson node join` runs.
const REAL_LABEL: &str = "kelson.dev/containers";

/// For a deletion `object` is the present one.
///
/// # Errors
/// 403 for a write on behalf of a credential that has ended.
pub async fn admit(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    let is_node = attributes.resource().is("", "nodes");
    match (is_node, attributes.operation) {
        (true, Operation::Create) => check_registration(attributes, object).await,
        (true, Operation::Delete) if !attributes.dry_run => tie_to_node(attributes.request.cluster, object).await,
        (false, Operation::Create) => enroll(attributes, object).await,
        (false, Operation::Update) => check_requester(attributes, object).await,
        _ => Ok(()),
    }
}

/// A kubelet creates its Node only while it joins. Its request may have been authenticated before a deletion.
async fn check_registration(attributes: &Attributes<'_>, node: &Value) -> ApiResult<()> {
    let cluster = attributes.request.cluster;
    let source = Source::of(attributes.request.user).filter(|source| source.can_end(cluster));
    let Some(Source::Node { name, enrollment }) = source else { return Ok(()) };

    let reader = Reader::stored(cluster);
    if reader.node_uid(&name).await?.is_some() {
        return Err(StatusError::already_exists(attributes.resource(), &name));
    }
    if reader.admits(&name, &enrollment, None).await? {
        return Ok(());
    }
    Err(attributes.forbidden(node, format!("the node {name} was deleted; join again with a new token")))
}

/// Makes the enrollment end with this Node, and not return to its join token.
async fn tie_to_node(cluster: &ClusterState, node: &Value) -> ApiResult<()> {
    let name = metadata_text(node, "name");
    let record = Reader::stored(cluster).enrollment(name).await?;
    if record.is_none_or(|record| record.node_uid.is_some()) {
        return Ok(());
    }

    let tie = |secret: &mut Value| {
        let mut record = Enrollment::of(&Deserialize::deserialize(&secret["metadata"]).unwrap_or_default());
        record.node_uid.get_or_insert_with(|| metadata_text(node, "uid").into());
        record.write_to(secret, name);
    };
    cluster.change(&cluster.core.secrets.storage.resource, NAMESPACE, &Enrollment::secret_name(name), &tie).await
}

/// Records the enrollment of a machine that requests a node's certificate with a join token. Its ID is the UID of the
/// request, which the signer writes into the certificate.
async fn enroll(attributes: &Attributes<'_>, request: &Value) -> ApiResult<()> {
    let cluster = attributes.request.cluster;
    let Some(Source::JoinToken(token)) = Source::of(attributes.request.user) else { return Ok(()) };
    let spec = CertificateSigningRequest::of(request).spec();
    let subject = signing::common_name(spec.request()).unwrap_or_default();
    let Some(name) = node_name(&subject).filter(|_| spec.signer_name() == KUBELET_CLIENT) else {
        return Ok(());
    };

    let reader = Reader::stored(cluster);
    let token = reader.join_token(&token).await?.ok_or_else(StatusError::unauthorized)?;
    let node = reader.metadata(&cluster.core.nodes, name).await?;
    let refusal = match (token.annotations.get(TOKEN_NODE), &node) {
        (Some(own), _) => (own != name).then(|| format!("this join token is for the node {own}")),
        // A real node without a record has joined with an earlier release.
        (None, Some(node)) if !node.labels.contains_key(REAL_LABEL) || reader.is_enrolled(name).await? => {
            Some(format!("the node {name} exists; choose another --name, or run `kubectl delete node {name}`"))
        }
        (None, _) => None,
    };
    if let Some(why) = refusal {
        return Err(attributes.forbidden(request, why));
    }

    // A kubelet that repeats a named request waits for the stored one.
    let stored = reader.metadata(&attributes.request.target.served, metadata_text(request, "name")).await?;
    if attributes.dry_run || stored.is_some() {
        return Ok(());
    }

    let mut record = Enrollment::default();
    record.id = metadata_text(request, "uid").into();
    record.node_uid = node.map(|node| node.uid.to_string());
    record.set_join_token(&token);
    write(cluster, name, &record).await
}

async fn write(cluster: &ClusterState, node: &str, record: &Enrollment) -> ApiResult<()> {
    let secrets = &cluster.core.secrets.storage.resource;
    let name = Enrollment::secret_name(node);
    let mut secret = record.secret(node);
    system_fields::fill(secrets, NAMESPACE, &mut secret)?;
    if cluster.write_new(secrets, secrets.key(NAMESPACE, &name).into(), &secret).await?.is_some() {
        return Ok(());
    }

    // With the new UID, a deletion that the garbage collector has planned for the earlier record fails.
    cluster.change(secrets, NAMESPACE, &name, &|stored| stored.clone_from(&secret)).await
}

/// A certificate request is neither approved nor signed after the credential that made it has ended.
async fn check_requester(attributes: &Attributes<'_>, request: &Value) -> ApiResult<()> {
    let progress = |request: &Value| {
        let status = CertificateSigningRequest::of(request).status();
        let is_approved = status.conditions().iter().any(|condition| condition.r#type() == "Approved");
        (is_approved, !status.certificate().is_empty())
    };
    if attributes.old.is_none_or(|old| progress(old) == progress(request)) {
        return Ok(());
    }

    let spec = CertificateSigningRequest::of(request).spec();
    let strings = |list: &List<String>| list.iter().map(String::from).collect::<Vec<_>>();
    let extra = spec.extra().iter().map(|(key, values)| (key.into(), strings(values))).collect();
    let requester =
        User { name: spec.username().into(), uid: spec.uid().into(), groups: strings(spec.groups()), extra };
    match Source::of(&requester) {
        Some(source) if source.has_ended(attributes.request.cluster).await? => {
            let why = format!("the credential of {} has ended; deny or delete the request", requester.name);
            Err(attributes.forbidden(request, why))
        }
        _ => Ok(()),
    }
}
