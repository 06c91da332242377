//! From a method and a path to the handler.

use std::sync::atomic::Ordering;

use futures_util::future::BoxFuture;
use http::Method;
use kelson_kinds::versions;

use super::{component_status, create, delete, get, list, patch, unsafe_delete, update, watch};
use crate::registry::Subresource;
use crate::request::ApiRequest;
use crate::request::path::is_dots;
use crate::reviews;
use crate::status::{Answer, ApiResult, StatusError};
use crate::subresources::{binding, connect, eviction, log, proxy, scale, token};

/// Whether a request may stay open for long, so that neither the limits nor the timeout count it.
pub(crate) fn is_long_running(request: &ApiRequest<'_>) -> bool {
    match request.target.subresource {
        None => request.verb == "watch",
        Some(sub) => sub.is_stream(),
    }
}

/// Refuses a request that admission would see while one of its webhooks, policies, quotas or limit ranges cannot be
/// decoded. Admitting it would ignore that restriction.
fn check_restrictions(request: &ApiRequest<'_>) -> ApiResult<()> {
    let core = &request.cluster.core;
    let target = &request.target;
    let connects = target.subresource.is_some_and(|sub| sub.is_stream() && sub != Subresource::Log);
    if target.resource().unstored || (matches!(request.verb, "get" | "list" | "watch") && !connects) {
        return Ok(());
    }
    core.admission.iter().try_for_each(|served| served.storage.cache.check_known(""))?;
    let is_limited = !target.namespace.is_empty() && matches!(target.subresource, None | Some(Subresource::Resize));
    if matches!(request.verb, "create" | "update" | "patch") && is_limited {
        core.resource_quotas.storage.cache.check_known(&target.namespace)?;
        core.limit_ranges.storage.cache.check_known(&target.namespace)?;
    }
    Ok(())
}

/// Warns the clients that add data to a nearly full store. Heartbeats and Events would only fill their senders' logs.
fn warn_of_store_usage(request: &ApiRequest<'_>) {
    if request.internal || !matches!(request.verb, "create" | "update" | "patch") {
        return;
    }
    let Some(usage) = request.cluster.stores.main.store.usage().filter(|usage| usage.is_high()) else { return };
    let resource = request.target.resource();
    let is_routine = resource.unstored || resource.strategy.expires || resource.is("coordination.k8s.io", "leases");
    if !is_routine && matches!(request.target.subresource, None | Some(Subresource::Scale)) {
        request.notes.warn(format!(
            "the cluster's store uses {}% of its quota of {} MiB; delete objects or raise the store's quota",
            usage.percent(),
            usage.quota_bytes >> 20
        ));
    }
}

/// [`run`] for a request that another one causes. The future is boxed because it is a part of itself.
pub(crate) fn run_nested<'a>(request: &'a ApiRequest<'a>) -> BoxFuture<'a, Answer> {
    Box::pin(run(request))
}

/// Runs the verb that method and path ask for. Each handler is boxed, so that a request pays only for the size of its
/// own future.
pub(crate) async fn run(request: &ApiRequest<'_>) -> Answer {
    let target = &request.target;
    let method = &request.parts.method;
    if is_dots(&target.name) {
        let name = &target.name;
        return Err(StatusError::bad_request(format!("Name parameter invalid: {name:?}: may not be '{name}'")));
    }
    let lacks_namespace = target.resource().namespaced && target.namespace.is_empty();
    if target.resource().codec.is_some() && lacks_namespace && !matches!(request.verb, "list" | "watch") {
        return Err(StatusError::no_such_path());
    }
    if target.served.resource.strategy.beta.is_none_or(|beta| versions::since(beta.deprecated)) {
        request.notes.warn_all(target.served.resource.deprecation_warning.clone());
    }
    warn_of_store_usage(request);
    if target.served.needs_webhook() {
        let warning = target.served.conversion_warning().await;
        request.notes.skips_conversion.store(warning.is_some(), Ordering::Relaxed);
        request.notes.warn_all(warning);
    }
    if method == Method::HEAD && target.subresource != Some(Subresource::Proxy) {
        return Err(StatusError::method_not_allowed());
    }
    // An unsafe deletion skips admission, and is the way to remove a restriction that cannot be decoded.
    check_restrictions(request).or_else(|error| if unsafe_delete::is_asked(request) { Ok(()) } else { Err(error) })?;
    if let Some(subresource) = target.subresource {
        if !subresource.allows(method) {
            return Err(StatusError::method_not_allowed());
        }
        return match (subresource, method) {
            (Subresource::Scale, _) => Box::pin(scale::answer(request)).await,
            (Subresource::Binding, _) => Box::pin(binding::create(request)).await,
            (Subresource::Eviction, _) => Box::pin(eviction::create(request)).await,
            (Subresource::Log, _) => Box::pin(log::get(request)).await,
            (Subresource::Token, _) => Box::pin(token::create(request)).await,
            (Subresource::Attach | Subresource::Exec | Subresource::PortForward, _) => {
                Box::pin(connect::connect(request, subresource)).await
            }
            (Subresource::Proxy, _) => Box::pin(proxy::proxy(request)).await,
            (_, &Method::GET) => Box::pin(get::get(request)).await,
            (_, &Method::PATCH) => Box::pin(patch::patch(request)).await,
            _ => Box::pin(update::replace(request)).await,
        };
    }
    let verb = match (method, target.name.is_empty()) {
        (&Method::POST, _) => "create",
        (&Method::DELETE, true) => "deletecollection",
        _ if target.resource().unstored => request.verb,
        _ => "get",
    };
    if !target.served.resource.allows(verb) {
        return Err(StatusError::method_not_allowed());
    }
    let is_in_scope = !target.resource().namespaced || !target.namespace.is_empty();
    match (method, target.name.is_empty()) {
        (&Method::GET, _) if request.verb == "watch" => Box::pin(watch::watch(request, None)).await,
        _ if request.verb == "watch" => Err(StatusError::method_not_allowed()),
        (&Method::GET, _) if target.resource().unstored => Box::pin(component_status::read(request)).await,
        (&Method::GET, true) => Box::pin(list::list(request)).await,
        (&Method::GET, false) => Box::pin(get::get(request)).await,
        (&Method::POST, true) if target.served.resource.unstored && is_in_scope => {
            Box::pin(reviews::create(request)).await
        }
        (&Method::POST, true) if is_in_scope => Box::pin(create::create(request)).await,
        (&Method::PUT, false) => Box::pin(update::replace(request)).await,
        (&Method::PATCH, false) => Box::pin(patch::patch(request)).await,
        (&Method::DELETE, false) => Box::pin(delete::delete(request)).await,
        (&Method::DELETE, true) if is_in_scope => Box::pin(delete::delete_collection(request)).await,
        _ => Err(StatusError::method_not_allowed()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size<'a, F>(_handler: impl FnOnce(&'a ApiRequest<'a>) -> F) -> usize {
        size_of::<F>()
    }

    /// A future is copied when it is boxed, and the allocator is slow for large blocks.
    #[test]
    fn the_futures_of_frequent_requests_are_small() {
        let sizes = [
            size(run),
            size(create::create),
            size(|request| create::insert(request, kelson_tree::Value::Null)),
            size(binding::create),
            size(patch::patch),
            size(update::replace),
            size(delete::delete),
        ];
        assert!(sizes.iter().all(|size| *size <= 4096), "{sizes:?}");
    }
}
