//! What the server does for single kinds beyond their strategy, because it needs the request, the catalog or the store.
//!
//! The rules that need none of these are in `kelson_schema::kinds`, and most kinds have no file here. Handlers name no
//! kind: they call [`hooks`], and the functions that this module re-exports, which do nothing for other kinds.

mod certificate_signing_request;
pub(crate) mod custom_resource_definition;
mod event;
pub(crate) mod flat_writes;
mod hooks;
mod job;
mod namespace;
mod pod;
mod rbac;
pub(crate) mod service;
mod validating_admission_policy;

pub(crate) use event::check_event;
pub(crate) use hooks::{DeletionStep, GraceInputs, KindHooks};
pub(crate) use pod::repeated;
pub(crate) use service::allocation::{claim, is_service, release};

use crate::registry::Resource;

/// Whether the deletion of an object reads more than its metadata, its allocations and its grace period.
pub(crate) fn is_read_when_deleted(resource: &Resource) -> bool {
    hooks(resource).delete.is_some()
}

/// Whether the trees of an object are needed after the store has accepted its write. Others are dropped before the
/// write: they are then still in the processor's cache, and so is their memory for the next request.
pub(crate) fn is_read_after_write(resource: &Resource) -> bool {
    resource.codec.is_some() || is_service(resource) || hooks(resource).after_write.is_some()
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
        _ => &KindHooks::NONE,
    }
}
