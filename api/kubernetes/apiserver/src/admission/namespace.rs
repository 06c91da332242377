//! Plugins about the namespace of an object: NamespaceAutoProvision, NamespaceLifecycle and NamespaceExists.

use http::{Method, StatusCode};
use kelson_tree::{Value, json};

use super::Attributes;
use crate::json_scan;
use crate::request::route::Target;
use crate::request::{ApiRequest, OwnWrite};
use crate::status::{ApiResult, StatusError};

/// Namespaces that cannot be deleted.
const PROTECTED: [&str; 3] = ["default", "kube-system", "kube-public"];

/// Reads the namespace from the store if the cache does not have it yet, so that no plugin misses its labels.
///
/// # Errors
/// Those of the store.
pub async fn load(attributes: &Attributes<'_>) -> ApiResult<()> {
    if attributes.resource().namespaced && attributes.namespace_text().is_empty() {
        let cluster = attributes.request.cluster;
        if let Some(text) = cluster.read_stored(&cluster.core.namespaces, "", &attributes.namespace).await? {
            attributes.set_namespace_text(text);
        }
    }
    Ok(())
}

/// Whether the object belongs to a namespace. Access may be reviewed for any namespace: a refusal would reveal which
/// ones exist.
fn is_content(attributes: &Attributes<'_>) -> bool {
    attributes.resource().namespaced && !attributes.resource().unstored
}

/// Whether the namespace of an object does not exist, or before [`load`] is not in the cache.
pub fn is_missing(attributes: &Attributes<'_>) -> bool {
    is_content(attributes) && attributes.namespace_text().is_empty()
}

/// The refusal of an object whose namespace [`is_missing`].
pub fn not_found(attributes: &Attributes<'_>) -> StatusError {
    StatusError::not_found(&attributes.request.cluster.core.namespaces.resource, &attributes.namespace)
}

/// Whether NamespaceLifecycle accepts a new object.
pub fn takes_content(attributes: &Attributes<'_>) -> bool {
    let is_active = |text: &[u8]| !text.is_empty() && !is_terminating(text);
    !is_content(attributes) || is_active(attributes.namespace_text())
}

/// NamespaceLifecycle for a new object, unless its namespace [`takes_content`].
///
/// # Errors
/// 404 if the namespace does not exist, 403 if it is being deleted.
pub fn refuse_content(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    if is_missing(attributes) {
        return Err(not_found(attributes));
    }

    let namespace = &attributes.namespace;
    let why = format!("unable to create new content in namespace {namespace} because it is being terminated");
    let cause = format!("namespace {namespace} is being terminated");
    Err(attributes.forbidden(object, why).with_cause("NamespaceTerminating", cause, "metadata.namespace"))
}

/// NamespaceAutoProvision for a new object whose namespace [`is_missing`].
///
/// # Errors
/// 403 if the namespace cannot be created.
pub async fn provision(attributes: &Attributes<'_>, object: &Value) -> ApiResult<()> {
    create(attributes.request).await.map_err(|error| attributes.forbidden(object, error.message()))?;
    load(attributes).await
}

/// Creates the namespace of a request as the API server's own user. The creation goes through admission again.
async fn create(request: &ApiRequest<'_>) -> ApiResult<()> {
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": request.target.namespace}});
    let served = request.cluster.core.namespaces.clone();
    let target =
        Target { served, namespace: String::new(), name: String::new(), subresource: None, proxy_path: String::new() };
    let write = OwnWrite::new(Method::POST, &namespace)?;
    let creation = write.request(request, target);
    match (request.dispatch)(&creation).await {
        Err(error) if error.code() != StatusCode::CONFLICT => Err(error),
        _ => Ok(()),
    }
}

/// NamespaceLifecycle for the deletion of a namespace.
///
/// # Errors
/// 403 for the namespaces that every cluster has.
pub fn check_deletion(attributes: &Attributes<'_>, _: &Value) -> ApiResult<()> {
    if PROTECTED.contains(&&*attributes.name) {
        let why = "this namespace may not be deleted";
        return Err(StatusError::forbidden(attributes.resource(), &attributes.name, why));
    }
    Ok(())
}

fn is_terminating(namespace: &[u8]) -> bool {
    json_scan::path(namespace, &["metadata", "deletionTimestamp"]).is_some_and(|range| &namespace[range] != b"null")
}
