//! Resource types whose purpose is to restrict access, and that a region cannot enforce.

use kelson_objects::Object;
use serde_json::Value;

use crate::resource::documents::Resource;

/// Types, in lower case, that are not enforced: they restrict access, or promise to run or change something.
const UNENFORCED: [&str; 8] = [
    "microsoft.authorization/denyassignments",
    "microsoft.authorization/policyassignments",
    "microsoft.containerservice/deploymentsafeguards",
    "microsoft.containerservice/managedclusters/managednamespaces",
    "microsoft.containerservice/managedclusters/privateendpointconnections",
    "microsoft.resources/deploymentscripts",
    "microsoft.resources/deploymentstacks",
    "microsoft.resources/tags",
];

/// Whether a stored resource has a type that restricts access and is not enforced.
pub(crate) fn is_unenforced(resource: &Value) -> bool {
    UNENFORCED.iter().any(|kind| Resource::of(resource).is(kind))
}
