//! The objects of the Secrets Store CSI driver and its provider for Azure.

use kelson_objects::{List, Map, json_object};
use serde_json::Value;

#[json_object]
pub struct SecretProviderClass {
    spec: SecretProviderClassSpec,
}

#[json_object]
pub struct SecretProviderClassSpec {
    provider: Value,
    parameters: AzureParameters,
    secret_objects: List<SecretObject>,
}

#[json_object]
pub struct AzureParameters {
    tenant_id: String,
    #[json("tenantID")]
    other_tenant_id: String,
    keyvault_name: String,
    objects: String,
    #[json("clientID")]
    client_id: String,
    #[json("userAssignedIdentityID")]
    user_assigned_identity_id: String,
    #[json("useVMManagedIdentity")]
    use_vm_managed_identity: String,
    use_pod_identity: String,
}

/// An item of the parameter `objects`.
#[json_object]
pub struct KeyVaultObject {
    object_name: String,
    object_alias: String,
    object_type: String,
    object_version: String,
    object_version_history: u64,
    object_format: String,
    object_encoding: String,
}

/// A Secret that mirrors mounted files.
#[json_object]
pub struct SecretObject {
    secret_name: String,
    r#type: Value,
    labels: Map<String>,
    annotations: Value,
    data: List<SecretObjectData>,
}

#[json_object]
pub struct SecretObjectData {
    object_name: String,
    key: String,
}
