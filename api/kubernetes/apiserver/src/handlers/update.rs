//! Replacing an object, or its status.

use std::borrow::Cow;

use http::StatusCode;
use kelson_kinds::versions::since;
use kelson_tree::Value;

use super::guaranteed_update::conditional_update;
use super::metadata_repair::deduplicate_owners;
use super::prepare_update::{check_name, uid_mismatch};
use super::{create, decode, encode};
use crate::cluster::CurrentObject;
use crate::field_manager::{self, FieldManager};
use crate::object::metadata_text;
use crate::request::ApiRequest;
use crate::status::{Answer, ApiResult, FailureClass};

/// `PUT` of an object or of its status or finalizers.
pub async fn replace(request: &ApiRequest<'_>) -> Answer {
    decode::check_options(request)?;
    let target = &request.target;
    let mut value = decode_replacement(request).await?;
    check_name(request, &value)?;
    deduplicate_owners(request, &mut value);
    let version = metadata_text(&value, "resourceVersion").to_owned();
    let is_conditional = !matches!(version.as_str(), "" | "0");
    let mut body = Some(value);
    let mut change = |current: &CurrentObject| {
        let mut new = if is_conditional { body.take() } else { body.clone() }.unwrap_or_default();
        record(request, current, &*served_view(request, current)?, &mut new)?;
        Ok(new)
    };
    let outcome =
        conditional_update(request, target.subresource, is_conditional.then_some(&*version), &mut change).await;
    let may_create = target.resource().strategy.create_on_update && target.subresource.is_none();
    match (outcome, body) {
        (Ok(outcome), _) => encode::written(request, StatusCode::OK, &outcome).await,
        // 1.33 compares the uid with that of an absent object for all kinds.
        (Err(error), Some(value)) if (may_create || !since(34)) && error.code() == StatusCode::NOT_FOUND => {
            match metadata_text(&value, "uid") {
                "" if may_create => Box::pin(create::insert(request, value)).await,
                "" => Err(error),
                uid => Err(uid_mismatch(request, uid, "")),
            }
        }
        (Err(error), _) => Err(error),
    }
}

/// The object in the body. It may repeat an empty time that an earlier release has stored.
async fn decode_replacement(request: &ApiRequest<'_>) -> ApiResult<Value> {
    let target = &request.target;
    match decode::decode(request) {
        Err(refusal) if refusal.class() == Some(FailureClass::EmptyTime) => {
            let stored = request.cluster.load(target.resource(), &target.namespace, &target.name).await;
            decode::decode_over(request, &*served_view(request, &stored.map_err(|_| refusal)?)?)
        }
        decoded => decoded,
    }
}

/// The current object in the version of the request.
pub(super) fn served_view<'v>(request: &ApiRequest<'_>, current: &'v CurrentObject) -> ApiResult<Cow<'v, Value>> {
    let served = &request.target.served;
    let mut value = Cow::Borrowed(&current.value);
    if !served.is_stored() {
        served.to_served(value.to_mut())?;
    }
    Ok(value)
}

/// Gives a changed object its defaults and its `managedFields`, and converts it to the stored version. Defaults count
/// as changes by the request's manager; those of admission belong to no manager.
pub(super) fn record(
    request: &ApiRequest<'_>,
    current: &CurrentObject,
    live: &Value,
    new: &mut Value,
) -> ApiResult<()> {
    let served = &request.target.served;
    // A conversion there and back can add values, which must not be stored.
    let mut copy = decode::has_defaults_of_storage(served).then(|| new.clone());
    let compared = copy.as_mut().unwrap_or(new);
    decode::add_defaults(served, compared)?;
    FieldManager::of(request).update(Some(live), compared);
    if let Some(mut copy) = copy {
        field_manager::put_entries(new, field_manager::take_entries(&mut copy));
    }
    decode::check_skipped_conversion(request, Some(&current.object.value[..]), new)?;
    decode::to_storage(served, new)
}
