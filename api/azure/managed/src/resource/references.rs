//! References from one resource to another, and the right on the target that each one needs.
//!
//! Any id in a document is a reference, whatever its property is, so a new property cannot be forgotten here.
//! `docs/reference/cloud-roles.md` has the same table, and a test compares them.

use std::collections::{BTreeSet, HashMap};

use kelson_objects::Object;
use serde_json::Value;

use super::documents::{
    CLUSTERS, DIAGNOSTICS, IDENTITIES, NETWORKS, PRIVATE_ZONES, PUBLIC_ADDRESSES, PUBLIC_PREFIXES, Resource, SUBNETS,
    WORKSPACES,
};
use super::id::ResourceId;
use super::reference::{Reference, check_path, resembles_id};
use crate::error::ArmResult;

/// Stands for all types in a rule.
pub const ANY: &str = "*";

const VAULTS: &str = "Microsoft.KeyVault/vaults";
const DISKS: &str = "Microsoft.Compute/disks";
const MACHINES: &str = "Microsoft.Compute/virtualMachines";
const JOIN: &str = "join/action";

/// The type that refers, the type of the target, and the operation of the latter. The first rule that fits decides. A
/// rule for a referring type covers its children.
pub const RULES: [(&str, &str, &str); 32] = [
    (ANY, IDENTITIES, "assign/action"),
    (VAULTS, SUBNETS, "joinViaServiceEndpoint/action"),
    ("Microsoft.Storage/storageAccounts", SUBNETS, "joinViaServiceEndpoint/action"),
    (ANY, SUBNETS, JOIN),
    (NETWORKS, NETWORKS, "peer/action"),
    (ANY, NETWORKS, JOIN),
    (ANY, PUBLIC_ADDRESSES, JOIN),
    (ANY, PUBLIC_PREFIXES, JOIN),
    (ANY, "Microsoft.Network/natGateways", JOIN),
    (ANY, "Microsoft.Network/routeTables", JOIN),
    (ANY, "Microsoft.Network/networkSecurityGroups", JOIN),
    (ANY, "Microsoft.Network/networkInterfaces", JOIN),
    (ANY, "Microsoft.Network/ddosProtectionPlans", JOIN),
    (ANY, "Microsoft.Network/loadBalancers/backendAddressPools", JOIN),
    (ANY, "Microsoft.Network/applicationSecurityGroups", "joinIpConfiguration/action"),
    ("Microsoft.Network/privateEndpoints", PRIVATE_ZONES, JOIN),
    ("Microsoft.Network/privateEndpoints", ANY, "privateEndpointConnectionsApproval/action"),
    (CLUSTERS, "Microsoft.Network/applicationGateways", "write"),
    (CLUSTERS, WORKSPACES, "sharedKeys/read"),
    (DIAGNOSTICS, WORKSPACES, "sharedKeys/action"),
    ("Microsoft.Insights/dataCollectionRules", WORKSPACES, "sharedKeys/action"),
    (DIAGNOSTICS, "Microsoft.Storage/storageAccounts", "listKeys/action"),
    (DIAGNOSTICS, "Microsoft.EventHub/namespaces/authorizationRules", "listKeys/action"),
    (CLUSTERS, "Microsoft.Compute/proximityPlacementGroups", "write"),
    (ANY, "Microsoft.Compute/capacityReservationGroups", "deploy/action"),
    (MACHINES, VAULTS, "deploy/action"),
    (MACHINES, DISKS, "write"),
    (DISKS, DISKS, "beginGetAccess/action"),
    ("Microsoft.Compute/snapshots", DISKS, "beginGetAccess/action"),
    (DISKS, "Microsoft.Compute/snapshots", "beginGetAccess/action"),
    ("Microsoft.Compute/snapshots", "Microsoft.Compute/snapshots", "beginGetAccess/action"),
    (ANY, ANY, "read"),
];

/// Keys, in lower case, below which an id needs no right of the caller: free texts, connections that the owner of the
/// target approves, and the DNS zone that a cluster writes with its own identity.
const EXEMPT_KEYS: [&str; 5] =
    ["tags", "description", "value", "manualprivatelinkserviceconnections", "privatednszone"];

/// An action on the target of a reference.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkedAction {
    pub action: String,
    /// Id of the target in lower case.
    pub scope: String,
}

/// The actions for the references of `document` that are not at the same place in `before`, which is null for a new
/// resource.
pub fn linked_actions(source: &ResourceId, document: &Value, before: &Value) -> BTreeSet<LinkedAction> {
    let source_kind = format!("{}/", source.kind().to_lowercase());
    // Roles, their assignments and locks name scopes, which have rules of their own.
    if source_kind.starts_with("microsoft.authorization/") {
        return BTreeSet::new();
    }

    let own = format!("{}/", source.text.to_lowercase());
    let targets = new_ids(document, before).into_iter().filter_map(|text| Reference::parse(&text));
    let targets = targets.filter(|target| {
        let is_own = format!("{}/", target.key()).starts_with(&own);
        target.id().namespace != "microsoft.authorization" && !is_own
    });
    targets.filter_map(|target| linked_action(&source_kind, &target)).collect()
}

/// Refuses a malformed id that `before` does not have at the same place. A stored one names nothing.
pub fn check_ids(document: &Value, before: &Value) -> ArmResult<()> {
    new_ids(document, before).iter().try_for_each(|text| check_path(text))
}

fn new_ids(document: &Value, before: &Value) -> BTreeSet<String> {
    let mut texts = BTreeSet::new();
    for (key, value) in document.as_object().into_iter().flatten() {
        // The path replaces the `id` of a request.
        if key != "id" && key != "tags" {
            collect_new_ids(value, &before[key], &mut texts);
        }
    }
    texts
}

/// `source_kind` is in lower case, and ends with a slash.
fn linked_action(source_kind: &str, reference: &Reference) -> Option<LinkedAction> {
    let target = reference.id();
    let (_, kind, operation) = RULES.iter().find(|(source, kind, _)| {
        let is_source = *source == ANY || source_kind.starts_with(&format!("{}/", source.to_lowercase()));
        is_source && (*kind == ANY || target.is(kind))
    })?;

    // Outside of groups are public things, such as the images of a marketplace.
    if *kind == ANY && target.group.is_none() {
        return None;
    }

    let kind = if *kind == ANY { target.kind() } else { (*kind).to_owned() };
    Some(LinkedAction { action: format!("{kind}/{operation}"), scope: reference.key().into() })
}

/// Adds the texts and keys, in lower case, that may be ids and that `old` does not have at their place.
fn collect_new_ids(new: &Value, old: &Value, found: &mut BTreeSet<String>) {
    match new {
        Value::String(text) => {
            let text = text.to_lowercase();
            if resembles_id(&text) && old.as_str().is_none_or(|old| old.to_lowercase() != text) {
                found.insert(text);
            }
        }
        Value::Array(items) => {
            let old_items = old.as_array().into_iter().flatten();
            let old_items: HashMap<String, &Value> = old_items.map(|item| (item_key(item), item)).collect();
            for item in items {
                collect_new_ids(item, old_items.get(&item_key(item)).copied().unwrap_or(&Value::Null), found);
            }
        }
        Value::Object(fields) => {
            let old_fields = old.as_object().into_iter().flatten();
            let old_fields: HashMap<String, &Value> = old_fields.map(|(key, old)| (key.to_lowercase(), old)).collect();
            for (key, value) in fields {
                let key = key.to_lowercase();
                let old_value = old_fields.get(&key).copied();
                if !EXEMPT_KEYS.contains(&key.as_str()) {
                    collect_new_ids(value, old_value.unwrap_or(&Value::Null), found);
                }
                // `userAssignedIdentities` has ids as keys.
                if old_value.is_none() && resembles_id(&key) {
                    found.insert(key);
                }
            }
        }
        _ => {}
    }
}

/// What identifies an item of a list between two requests.
fn item_key(item: &Value) -> String {
    let name = Resource::of(item).name().or(Resource::of(item).id());
    name.map_or_else(|| item.to_string(), String::from).to_lowercase()
}
