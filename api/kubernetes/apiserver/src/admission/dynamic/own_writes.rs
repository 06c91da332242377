//! The writes with which the API server keeps its books: IPAddresses, and the status of quotas and disruption budgets.
//!
//! kube-apiserver sends them to itself, so webhooks and policies can change and refuse them. Here they take that way
//! only if a hook has a rule for them, and otherwise go straight to the store.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, StatusCode};
use kelson_tree::Value;
use kelson_wire::store::{Object, Written};

use super::phases::{is_concerned, is_idle};
use crate::admission::{Attributes, Operation};
use crate::object::{metadata_mut, metadata_text};
use crate::registry::{Served, Subresource};
use crate::request::route::Target;
use crate::request::{ApiRequest, OwnWrite};
use crate::status::{ApiResult, StatusError};

/// The result of a guarded write.
pub enum Guarded {
    Stored,
    /// The key has another revision, and this object.
    Changed(Option<Object>),
    /// By a webhook or policy, or because one has failed.
    Refused(StatusError),
}

impl From<Written> for Guarded {
    fn from(written: Written) -> Guarded {
        match written {
            Written::Done { .. } => Guarded::Stored,
            Written::Conflict { current, .. } => Guarded::Changed(current),
        }
    }
}

/// Creates an object if `revision` is 0. Otherwise writes its status, if the stored object has that revision.
///
/// # Errors
/// Those of the store.
pub async fn write_own(
    cause: &ApiRequest<'_>,
    served: &Arc<Served>,
    object: &Value,
    revision: i64,
) -> ApiResult<Guarded> {
    let store = &cause.cluster.store;
    let [namespace, name] = ["namespace", "name"].map(|field| metadata_text(object, field));
    let key = Bytes::from(served.storage.resource.key(namespace, name));
    let put = || async { Ok(store.try_put(key.clone(), object.to_string().into(), revision, 0).await?.into()) };
    if is_idle(cause) {
        return put().await;
    }

    let mut sent = object.clone();
    let (method, operation, name, subresource) = match revision {
        0 => (Method::POST, Operation::Create, "", None),
        _ => {
            metadata_mut(&mut sent)?.insert("resourceVersion".into(), revision.to_string().into());
            (Method::PUT, Operation::Update, name, Some(Subresource::Status))
        }
    };
    let write = OwnWrite::new(method, &sent)?;
    let (served, namespace, name) = (served.clone(), namespace.to_owned(), name.to_owned());
    let request = write.request(cause, Target { served, namespace, name, subresource, proxy_path: String::new() });
    if !is_concerned(&Attributes::new(&request, operation, false)) {
        return put().await;
    }
    let Err(error) = (cause.dispatch)(&request).await else { return Ok(Guarded::Stored) };
    if !matches!(error.code(), StatusCode::CONFLICT | StatusCode::NOT_FOUND) {
        return Ok(Guarded::Refused(error));
    }
    // A hook can refuse with these codes, too.
    let current = store.get(key.clone()).await?.object;
    let is_unchanged = current.as_ref().map_or(0, |object| object.mod_revision) == revision;
    Ok(if is_unchanged && error.reason() != "AlreadyExists" {
        Guarded::Refused(error)
    } else {
        Guarded::Changed(current)
    })
}
