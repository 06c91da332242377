//! Reading one object.

use http::StatusCode;

use super::{corrupt_object, encode};
use crate::cache::Entry;
use crate::request::ApiRequest;
use crate::request::query::resource_version;
use crate::status::{Answer, StatusError};

const CONTROLLER_MANAGER: &str = "system:kube-controller-manager";

/// `GET` of an object: from the store, or with a resource version from the cache.
pub async fn get(request: &ApiRequest<'_>) -> Answer {
    let target = &request.target;
    if request.query.flag("export") {
        return Err(StatusError::bad_request("the export parameter, deprecated since v1.14, is no longer supported"));
    }
    let missing = || StatusError::not_found(target.resource(), &target.name);
    let key = target.key();
    if let Some(version) = resource_version(request.query.get("resourceVersion"))? {
        request.cache().wait_for(&*request.cluster.store, version).await?;
        request.cache().check_decodable(&key)?;
        let entry = request.cache().get(&key).ok_or_else(missing)?;
        return encode::entry(request, StatusCode::OK, &entry);
    }

    let object = match request.cluster.store.get(key).await {
        Ok(got) => got.object.ok_or_else(missing)?,
        Err(error) => return Err(corrupt_object::failed_get(request, error).await),
    };
    // The quota controller counts next, and must find each object that this version is charged for.
    if target.resource().is("", "resourcequotas") && (request.internal || request.user.name == CONTROLLER_MANAGER) {
        Box::pin(request.admission.open_charges.closed(&target.namespace)).await;
    }
    let entry = Entry::new(target.resource(), &object).ok_or_else(|| corrupt_object::undecodable(request, &object))?;
    encode::entry(request, StatusCode::OK, &entry)
}
