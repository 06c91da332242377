//! `Microsoft.KeyVault`: vaults, and the secrets of a vault's own API.

use kelson_objects::{List, json_object};
use serde_json::Value;

#[json_object]
pub struct VaultProperties {
    vault_uri: String,
    access_policies: List<AccessPolicyEntry>,
    public_network_access: String,
    network_acls: NetworkRuleSet,
    create_mode: String,
    enable_rbac_authorization: bool,
    enable_purge_protection: bool,
    /// The same field as it is stored, for the document of a deleted vault.
    #[json("enablePurgeProtection")]
    stored_purge_protection: Value,
    soft_delete_retention_in_days: Option<u64>,
}

#[json_object]
pub struct AccessPolicyEntry {
    object_id: Option<String>,
    application_id: String,
    permissions: Permissions,
}

#[json_object]
pub struct Permissions {
    secrets: List<String>,
}

#[json_object]
pub struct NetworkRuleSet {
    default_action: String,
}

/// A secret in the vault's API, and the properties of one in Resource Manager.
#[json_object]
pub struct SecretBundle {
    id: String,
    value: Value,
    content_type: Value,
    tags: Value,
    attributes: SecretAttributes,
    recovery_id: String,
    deleted_date: u64,
    scheduled_purge_date: u64,
    secret_uri: String,
    secret_uri_with_version: String,
}

#[json_object]
pub struct SecretAttributes {
    enabled: Value,
    nbf: Option<i64>,
    exp: Option<i64>,
}
