//! The fields that an endpoint resets instead of writing them. The manager of a request never gets these.

use kelson_kinds::features::{self, Gate};
use kelson_kinds::versions;

use crate::registry::{ObjectType, Resource, Subresource};

/// Paths of field names.
pub type ResetFields = &'static [&'static [&'static str]];

/// The built-in resources whose `/status` ignores metadata.
const STATUS_WITHOUT_METADATA: [&str; 12] = [
    "apiservices",
    "csinodes",
    "devicetaintrules",
    "flowschemas",
    "podcertificaterequests",
    "podgroups",
    "prioritylevelconfigurations",
    "resourceclaims",
    "servicecidrs",
    "storageversionmigrations",
    "validatingadmissionpolicies",
    "volumeattachments",
];

/// The reset fields of a resource, or of one of its subresources.
pub fn fields(resource: &Resource, subresource: Option<Subresource>) -> ResetFields {
    let is_custom = matches!(resource.object, ObjectType::Custom(_));
    match (if is_custom { "" } else { resource.plural.as_str() }, subresource) {
        ("certificatesigningrequests", None) => &[&["spec"], &["status"]],
        ("certificatesigningrequests", Some(Subresource::Status)) => &[&["spec"], &["status", "conditions"]],
        (_, Some(Subresource::Approval)) => &[&["spec"], &["status", "certificate"]],
        ("deployments", Some(Subresource::Status)) => &[&["spec"], &["metadata", "labels"]],
        ("pods", Some(Subresource::Status)) => {
            &[&["spec"], &["metadata", "deletionTimestamp"], &["metadata", "ownerReferences"]]
        }
        ("servicecidrs", _) if !versions::since(36) => &[],
        ("servicecidrs", None) if !features::enabled(Gate::ServiceCIDRStatusFieldWiping) => &[],
        ("resourceclaims", Some(Subresource::Status)) if !versions::since(35) => &[&["spec"]],
        ("", Some(Subresource::Status)) if !versions::since(36) => &[&["spec"]],
        ("customresourcedefinitions", Some(Subresource::Status)) if !versions::since(36) => &[&["spec"], &["metadata"]],
        ("podcertificaterequests", Some(Subresource::Status)) if !versions::since(37) => &[&["spec"]],
        (plural, Some(Subresource::Status)) if is_custom || STATUS_WITHOUT_METADATA.contains(&plural) => {
            &[&["spec"], &["metadata"]]
        }
        (_, Some(Subresource::Status)) => &[&["spec"]],
        (_, None | Some(Subresource::Finalize)) if resource.subresources.contains(&Subresource::Status) => {
            &[&["status"]]
        }
        _ => &[],
    }
}
