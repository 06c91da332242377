//! Tenants, subscriptions, locations and resource providers.

use serde_json::{Value, json};

use super::request::Reply;
use crate::region::Region;

/// Resource types with a meaning here, by provider. All others are stored and returned.
const PROVIDERS: &[(&str, &[&str])] = &[
    ("Microsoft.ContainerService", &["managedClusters", "managedClusters/agentPools", "locations/kubernetesVersions"]),
    ("Microsoft.Compute", &["skus", "locations/vmSizes", "locations/usages"]),
    ("Microsoft.Resources", &["resourceGroups", "subscriptions", "deployments"]),
    ("Microsoft.Authorization", &["roleAssignments", "roleDefinitions"]),
    ("Microsoft.ManagedIdentity", &["userAssignedIdentities"]),
    ("Microsoft.Network", &["virtualNetworks", "publicIPAddresses", "loadBalancers"]),
    ("Microsoft.OperationalInsights", &["workspaces"]),
    ("Microsoft.Insights", &["dataCollectionRules", "dataCollectionRuleAssociations"]),
    ("Microsoft.ContainerRegistry", &["registries"]),
    ("Microsoft.KeyVault", &["vaults"]),
    ("Microsoft.Monitor", &["accounts"]),
];

pub fn tenants(region: &Region) -> Reply {
    let tenant = &region.identity().tenant;
    Reply::list(vec![json!({"id": format!("/tenants/{tenant}"), "tenantId": tenant, "displayName": "Kelson"})])
}

fn subscription(region: &Region) -> Value {
    let identity = region.identity();
    json!({
        "id": format!("/subscriptions/{}", identity.subscription),
        "subscriptionId": identity.subscription,
        "tenantId": identity.tenant,
        "displayName": "Kelson",
        "state": "Enabled",
        "subscriptionPolicies": {"spendingLimit": "Off", "quotaId": "Kelson"},
        "authorizationSource": "RoleBased",
    })
}

pub fn list(region: &Region) -> Reply {
    Reply::list(vec![subscription(region)])
}

pub fn show(region: &Region) -> Reply {
    Reply::ok(subscription(region))
}

pub fn locations(region: &Region) -> Reply {
    let subscription = &region.identity().subscription;
    let locations = region.catalogue.locations().map(|(name, location)| {
        json!({
            "id": format!("/subscriptions/{subscription}/locations/{name}"),
            "name": name,
            "displayName": location.display_name,
            "regionalDisplayName": location.display_name,
            "type": "Region",
            "metadata": {"regionType": "Physical", "regionCategory": "Recommended"},
        })
    });
    Reply::list(locations.collect())
}

fn document(region: &Region, namespace: &str, types: &[&str]) -> Value {
    let locations: Vec<&str> = region.catalogue.locations().map(|(_, one)| one.display_name.as_str()).collect();
    let types =
        types.iter().map(|name| json!({"resourceType": name, "locations": locations, "apiVersions": ["2026-06-01"]}));
    json!({
        "id": format!("/subscriptions/{}/providers/{namespace}", region.identity().subscription),
        "namespace": namespace,
        "registrationState": "Registered",
        "registrationPolicy": "RegistrationRequired",
        "resourceTypes": types.collect::<Vec<_>>(),
    })
}

pub fn providers(region: &Region) -> Reply {
    Reply::list(PROVIDERS.iter().map(|(namespace, types)| document(region, namespace, types)).collect())
}

/// One provider: every one is registered. `name` as it was sent, `lower` in lower case.
pub fn provider(region: &Region, name: &str, lower: &str) -> Reply {
    let known = PROVIDERS.iter().find(|(namespace, _)| namespace.eq_ignore_ascii_case(lower));
    Reply::ok(
        known.map_or_else(|| document(region, name, &[]), |(namespace, types)| document(region, namespace, types)),
    )
}
