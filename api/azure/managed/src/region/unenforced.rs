//! Resource types whose purpose is to restrict access, and that a region cannot enforce.

use serde_json::Value;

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
    resource["type"].as_str().is_some_and(|kind| UNENFORCED.iter().any(|known| known.eq_ignore_ascii_case(kind)))
}
