//! Tenants, subscriptions, locations and resource providers.

use serde_json::{Value, json};

use super::request::Reply;
use crate::region::Region;
use crate::resource::types::types_of;

/// The providers whose types are known. Those of all others are stored and returned.
const PROVIDERS: &[&str] = &[
    "Microsoft.ContainerService",
    "Microsoft.Compute",
    "Microsoft.Resources",
    "Microsoft.Authorization",
    "Microsoft.ManagedIdentity",
    "Microsoft.Network",
    "Microsoft.OperationalInsights",
    "Microsoft.Insights",
    "Microsoft.ContainerRegistry",
    "Microsoft.KeyVault",
    "Microsoft.Monitor",
    "Microsoft.Capacity",
];

/// Types that a provider lists although no path has them after its namespace.
const FURTHER_TYPES: &[(&str, &str)] =
    &[("Microsoft.Resources", "resourceGroups"), ("Microsoft.Resources", "subscriptions")];

pub fn tenants(region: &Region) -> Reply {
    let tenant = &region.identity().tenant;
    Reply::list(vec![json!({"id": format!("/tenants/{tenant}"), "tenantId": tenant, "displayName": "Kelson"})])
}

pub fn subscription(region: &Region) -> Value {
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

fn document(region: &Region, namespace: &str) -> Value {
    let locations: Vec<&str> = region.catalogue.locations().map(|(_, one)| one.display_name.as_str()).collect();
    let further = FURTHER_TYPES.iter().filter(|(owner, _)| *owner == namespace).map(|(_, name)| *name);
    let types = types_of(namespace).chain(further);
    let types = types.map(|name| json!({"resourceType": name, "locations": locations, "apiVersions": ["2026-06-01"]}));
    json!({
        "id": format!("/subscriptions/{}/providers/{namespace}", region.identity().subscription),
        "namespace": namespace,
        "registrationState": "Registered",
        "registrationPolicy": "RegistrationRequired",
        "resourceTypes": types.collect::<Vec<_>>(),
    })
}

pub fn providers(region: &Region) -> Reply {
    Reply::list(PROVIDERS.iter().map(|namespace| document(region, namespace)).collect())
}

/// One provider: every one is registered. `name` as it was sent, `lower` in lower case.
pub fn provider(region: &Region, name: &str, lower: &str) -> Reply {
    let known = PROVIDERS.iter().find(|namespace| namespace.eq_ignore_ascii_case(lower));
    Reply::ok(document(region, known.unwrap_or(&name)))
}
