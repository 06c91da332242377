//! Plugins about the namespace of an object: NamespaceAutoProvision, NamespaceLifecycle and NamespaceExists.

use bytes::Bytes;
use http::{Request, StatusCode, header};
use serde_json::{Value, json};

use super::{Attributes, Operation, Plugin};
use crate::auth::User;
use crate::json_scan;
use crate::request::ApiRequest;
use crate::request::notes::Notes;
use crate::request::query::Query;
use crate::request::route::Target;
use crate::status::{ApiResult, StatusError};

/// Namespaces that cannot be deleted.
const PROTECTED: [&str; 3] = ["default", "kube-system", "kube-public"];

/// Reads the namespace from the store if the cache does not have it yet, so that no plugin misses its labels.
///
/// # Errors
/// Those of the store.
pub async fn load(attributes: &mut Attributes<'_>) -> ApiResult<()> {
    if attributes.resource().namespaced && attributes.namespace_text().is_empty() {
        let cluster = attributes.request.cluster;
        if let Some(text) = cluster.read_stored(&cluster.core.namespaces, "", &attributes.namespace).await? {
            attributes.set_namespace_text(text);
        }
    }
    Ok(())
}

/// NamespaceAutoProvision and NamespaceLifecycle for a new object, after [`load`]. Objects that have outlived their
/// namespace can still be updated, so that their finalizers can be removed.
///
/// # Errors
/// 404 if the namespace does not exist, 403 if it is being deleted or cannot be created.
pub async fn admit(attributes: &mut Attributes<'_>, object: &Value) -> ApiResult<()> {
    let plugins = attributes.request.admission.plugins;
    if plugins.has(Plugin::NamespaceAutoProvision) && !attributes.dry_run && attributes.namespace_text().is_empty() {
        // Boxed, so that the futures of all other requests stay small.
        Box::pin(provision(attributes.request)).await.map_err(|error| attributes.forbidden(object, error.message()))?;
        load(attributes).await?;
    }
    if !plugins.has(Plugin::NamespaceLifecycle) {
        return Ok(());
    }
    check_exists(attributes)?;
    if !is_terminating(attributes.namespace_text()) {
        return Ok(());
    }
    let namespace = &attributes.namespace;
    let why = format!("unable to create new content in namespace {namespace} because it is being terminated");
    let cause = format!("namespace {namespace} is being terminated");
    Err(attributes.forbidden(object, why).with_cause("NamespaceTerminating", cause, "metadata.namespace"))
}

/// Creates the namespace of a request as the API server's own user. The creation goes through admission again.
async fn provision(request: &ApiRequest<'_>) -> ApiResult<()> {
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": request.target.namespace}});
    let post = Request::post("/api/v1/namespaces").header(header::CONTENT_TYPE, "application/json");
    let (parts, body) = post.body(Bytes::from(namespace.to_string())).map_err(StatusError::internal)?.into_parts();
    let user = User::api_server();
    let served = request.cluster.core.namespaces.clone();
    let target =
        Target { served, namespace: String::new(), name: String::new(), subresource: None, proxy_path: String::new() };
    let query = Query::default();
    let notes = Notes::default();
    let creation = ApiRequest {
        user: &user,
        verb: "create",
        target,
        query,
        parts: &parts,
        body: &body,
        notes: &notes,
        ..*request
    };
    match (request.dispatch)(&creation).await {
        Err(error) if error.code() != StatusCode::CONFLICT => Err(error),
        _ => Ok(()),
    }
}

/// Checks that the namespace of an object exists, after [`load`].
///
/// # Errors
/// 404 if it does not.
pub fn check_exists(attributes: &Attributes<'_>) -> ApiResult<()> {
    if attributes.operation == Operation::Connect || !is_content(attributes) || !attributes.namespace_text().is_empty()
    {
        return Ok(());
    }
    Err(StatusError::not_found(&attributes.request.cluster.core.namespaces.resource, &attributes.namespace))
}

/// Whether the object belongs to a namespace. Access may be reviewed for any namespace: a refusal would reveal which
/// ones exist.
pub fn is_content(attributes: &Attributes<'_>) -> bool {
    attributes.resource().namespaced && !attributes.resource().unstored
}

/// NamespaceLifecycle for a deletion.
///
/// # Errors
/// 403 for the namespaces that every cluster has.
pub fn check_deletion(attributes: &Attributes<'_>) -> ApiResult<()> {
    if attributes.resource().is("", "namespaces") && PROTECTED.contains(&&*attributes.name) {
        let why = "this namespace may not be deleted";
        return Err(StatusError::forbidden(attributes.resource(), &attributes.name, why));
    }
    Ok(())
}

/// Whether the cache has the namespace of a request, and it is not being deleted.
pub fn is_active(request: &ApiRequest<'_>) -> bool {
    let namespaces = &request.cluster.core.namespaces.storage;
    let entry = namespaces.cache.get(namespaces.resource.key("", &request.target.namespace).as_bytes());
    entry.is_some_and(|entry| !is_terminating(&entry.object_bytes()))
}

fn is_terminating(namespace: &[u8]) -> bool {
    json_scan::path(namespace, &["metadata", "deletionTimestamp"]).is_some_and(|range| &namespace[range] != b"null")
}
