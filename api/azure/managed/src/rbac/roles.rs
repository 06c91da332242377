//! Azure's built-in roles, with their public ids and the permissions that have a meaning in a region.

use serde_json::{Value, json};

use super::DEFINITION;
use crate::guid::guid;
use crate::resource::documents::CLUSTERS;
use crate::vault::{Permission, VAULTS};

/// Objects in a cluster that its readers read and its writers change.
const WORKLOADS: &str = "apps/daemonsets apps/deployments apps/replicasets apps/statefulsets \
    autoscaling/horizontalpodautoscalers batch/cronjobs batch/jobs configmaps endpoints networking.k8s.io/ingresses \
    networking.k8s.io/networkpolicies persistentvolumeclaims pods policy/poddisruptionbudgets replicationcontrollers \
    serviceaccounts services";
/// Objects that both only read.
const OBSERVED: &str = "apps/controllerrevisions discovery.k8s.io/endpointslices events events.k8s.io/events \
    limitranges metrics.k8s.io/nodes metrics.k8s.io/pods namespaces resourcequotas";

/// Id, name and management actions. `-` begins an exception, and `~` stands for the type of clusters.
const ROLES: [(&str, &str, &str); 26] = [
    ("8e3af657-a8ff-443c-a75c-2fe8c4bcb635", "Owner", "*"),
    (
        "b24988ac-6180-42a0-ab88-20f7382dd24c",
        "Contributor",
        "* -Microsoft.Authorization/*/Delete -Microsoft.Authorization/*/Write",
    ),
    ("acdd72a7-3385-48ef-bd42-f606fba81ae7", "Reader", "*/read"),
    ("18d7d88d-d35e-4fb5-a5c3-7773c20a72d9", "User Access Administrator", "*/read Microsoft.Authorization/*"),
    ("7f951dda-4ed3-4680-a7ca-43fe172d538d", "AcrPull", "Microsoft.ContainerRegistry/registries/pull/read"),
    ("8311e382-0749-4cb8-b61a-304f252e45ec", "AcrPush", "Microsoft.ContainerRegistry/registries/push/write"),
    ("4d97b98b-1d4f-4787-a291-c67834d212e7", "Network Contributor", "Microsoft.Network/*"),
    ("befefa01-2a29-4197-83a8-272ff33ce314", "DNS Zone Contributor", "Microsoft.Network/dnsZones/*"),
    (
        "b12aa53e-6015-4669-85d0-8515ebb3ae7f",
        "Private DNS Zone Contributor",
        "Microsoft.Network/privateDnsZones/* Microsoft.Network/virtualNetworks/read \
         Microsoft.Network/virtualNetworks/join/action",
    ),
    (
        "f1a07417-d97a-45cb-824c-7a7467783830",
        "Managed Identity Operator",
        "Microsoft.ManagedIdentity/userAssignedIdentities/read \
         Microsoft.ManagedIdentity/userAssignedIdentities/assign/action",
    ),
    (
        "73c42c96-874c-492b-b04d-ab87d138a893",
        "Log Analytics Reader",
        "*/read -Microsoft.OperationalInsights/workspaces/sharedKeys/read",
    ),
    (
        "92aaf0da-9dab-42b6-94a3-d43ce8d16293",
        "Log Analytics Contributor",
        "*/read Microsoft.OperationalInsights/* Microsoft.OperationsManagement/* \
         Microsoft.Insights/diagnosticSettings/* Microsoft.Resources/deployments/* \
         Microsoft.Storage/storageAccounts/listKeys/action",
    ),
    (
        "749f88d5-cbae-40b8-bcfc-e573ddc772fa",
        "Monitoring Contributor",
        "*/read Microsoft.Insights/diagnosticSettings/* Microsoft.Insights/dataCollectionRules/* \
         Microsoft.Insights/dataCollectionRuleAssociations/* Microsoft.Insights/dataCollectionEndpoints/* \
         Microsoft.Monitor/accounts/* Microsoft.OperationalInsights/workspaces/write \
         Microsoft.OperationalInsights/workspaces/sharedKeys/action",
    ),
    ("43d0d8ad-25c7-4714-9337-8ba259a9fe05", "Monitoring Reader", "*/read"),
    ("3913510d-42f4-4e42-8a64-420c390055eb", "Monitoring Metrics Publisher", ""),
    ("00482a5a-887f-4fb3-b363-3b7fe8e74483", "Key Vault Administrator", "Microsoft.KeyVault/vaults/*/read"),
    ("b86a8fe4-44ce-4948-aee5-eccb2c155cd7", "Key Vault Secrets Officer", "Microsoft.KeyVault/vaults/*/read"),
    ("4633458b-17de-408a-b874-0445c86b69e6", "Key Vault Secrets User", ""),
    ("ba92f5b4-2d11-453d-a403-e96b0029c9fe", "Storage Blob Data Contributor", ""),
    (
        "0ab0b1a8-8aac-4efd-b8c2-3ee1fb270be8",
        "Azure Kubernetes Service Cluster Admin Role",
        "~/read ~/listClusterAdminCredential/action ~/accessProfiles/listCredential/action ~/runcommand/action",
    ),
    (
        "4abbcc35-e782-43d8-92c5-2d3f1bd2253f",
        "Azure Kubernetes Service Cluster User Role",
        "~/read ~/listClusterUserCredential/action",
    ),
    (
        "ed7f3fbd-7b88-4dd4-9017-9adb7ce333f8",
        "Azure Kubernetes Service Contributor Role",
        "~/* Microsoft.Resources/deployments/*",
    ),
    ("7f6c6a51-bcf8-42ba-9220-52d62157d7db", "Azure Kubernetes Service RBAC Reader", ""),
    ("a7ffa36f-339b-4b5c-8bdf-e2c188b2c0eb", "Azure Kubernetes Service RBAC Writer", ""),
    (
        "3498e952-d568-435e-9b2c-8d77e338d7f7",
        "Azure Kubernetes Service RBAC Admin",
        "~/listClusterUserCredential/action",
    ),
    (
        "b1ff04bb-8a4e-4dc4-8eb5-8693973ce19b",
        "Azure Kubernetes Service RBAC Cluster Admin",
        "~/listClusterUserCredential/action",
    ),
];

/// The data actions of a role, in the notation of [`ROLES`].
fn data_actions(name: &str) -> String {
    let each = |objects: &str, verb: &str| objects.split(' ').map(|one| format!("~/{one}/{verb} ")).collect::<String>();
    match name.strip_prefix("Azure Kubernetes Service RBAC ") {
        Some("Reader") => each(WORKLOADS, "read") + &each(OBSERVED, "read"),
        Some("Writer") => each(WORKLOADS, "*") + &each(OBSERVED, "read") + "~/secrets/* ~/coordination.k8s.io/leases/*",
        Some("Admin") => {
            "~/* -~/resourcequotas/write -~/resourcequotas/delete -~/namespaces/write -~/namespaces/delete".into()
        }
        Some("Cluster Admin") => "~/*".into(),
        _ => match name.strip_prefix("Key Vault ") {
            Some("Administrator") => format!("{VAULTS}/*"),
            Some("Secrets Officer") => format!("{VAULTS}/secrets/*"),
            Some("Secrets User") => format!("{} {}", Permission::Get.action(), Permission::List.action()),
            _ => String::new(),
        },
    }
}

fn definition(subscription: &str, id: &str, name: &str, actions: &str) -> Value {
    let list = |patterns: &str, is_exception: bool| -> Vec<String> {
        let chosen = patterns.split_whitespace().filter(|pattern| pattern.starts_with('-') == is_exception);
        chosen.map(|pattern| pattern.trim_start_matches('-').replace('~', CLUSTERS)).collect()
    };
    let data = data_actions(name);
    let permissions = json!({
        "actions": list(actions, false), "notActions": list(actions, true),
        "dataActions": list(&data, false), "notDataActions": list(&data, true),
    });
    json!({
        "id": format!("/subscriptions/{subscription}/providers/{DEFINITION}/{id}"), "name": id, "type": DEFINITION,
        "properties": {"roleName": name, "type": "BuiltInRole", "permissions": [permissions], "assignableScopes": ["/"]},
    })
}

/// The definitions of the built-in roles.
pub fn built_in_roles(subscription: &str) -> impl Iterator<Item = Value> {
    ROLES.iter().map(move |(id, name, actions)| definition(subscription, id, name, actions))
}

/// Stands for one of Azure's several hundred other roles, which scripts look up by name before they assign it.
pub fn role_without_permissions(subscription: &str, name: &str) -> Value {
    definition(subscription, &guid(&format!("role/{name}")), name, "")
}
