//! What the server does for single kinds beyond their strategy, because it needs the request, the catalog or the store.
//!
//! The rules that need none of these are in `kelson_kinds::kinds`, and most kinds have no file here. Handlers name no
//! kind: they call [`hooks`], and the functions that this module re-exports, which do nothing for other kinds.

mod certificate_signing_request;
mod config_data;
pub(crate) mod custom_resource_definition;
mod event;
mod hooks;
mod job;
mod namespace;
mod pod;
pub(crate) mod priority_class;
mod rbac;
pub(crate) mod service;
mod validating_admission_policy;

pub(crate) use config_data::{check_empty_data, note_empty_data};
pub(crate) use event::check_event;
pub(crate) use hooks::{DeletionStep, GraceInputs, KindHooks};
pub(crate) use service::allocation::{claim, is_service, release};

use crate::admission;
use crate::registry::Resource;
use crate::request::ApiRequest;

/// Waits until a write has changed what it configures: served resources, admission, or what users may do. Returns at
/// once for other resources.
pub(crate) async fn wait_applied(request: &ApiRequest<'_>, revision: i64) {
    if let Some(wait) = hooks(request.resource()).wait_applied {
        wait(request, revision).await;
    }
    if admission::is_configured_by(request)
        && let Err(error) = request.cache().wait_for(&*request.cluster.store, revision).await
    {
        tracing::warn!(message = error.message(), "a change of admission is not in effect yet");
    }
}

/// The hooks of a resource.
pub(crate) fn hooks(resource: &Resource) -> &'static KindHooks {
    match (resource.group.as_str(), resource.plural.as_str()) {
        ("", "pods") => &pod::HOOKS,
        ("", "namespaces") => &namespace::HOOKS,
        ("admissionregistration.k8s.io", "validatingadmissionpolicies") => &validating_admission_policy::HOOKS,
        ("apiextensions.k8s.io", "customresourcedefinitions") => &custom_resource_definition::HOOKS,
        ("batch", "jobs") => &job::HOOKS,
        ("certificates.k8s.io", "certificatesigningrequests") => &certificate_signing_request::HOOKS,
        ("rbac.authorization.k8s.io", _) => &rbac::HOOKS,
        ("scheduling.k8s.io", "priorityclasses") => &priority_class::HOOKS,
        _ => &KindHooks::NONE,
    }
}
