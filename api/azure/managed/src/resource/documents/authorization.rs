//! `Microsoft.Authorization`: roles, their assignments, and locks.

use kelson_objects::{List, json_object};
use serde_json::Value;

#[json_object]
pub struct RoleDefinitionProperties {
    role_name: Option<String>,
    r#type: String,
    permissions: List<Permission>,
    assignable_scopes: List<String>,
}

#[json_object]
pub struct Permission {
    actions: List<String>,
    not_actions: List<String>,
    data_actions: List<String>,
    not_data_actions: List<String>,
}

#[json_object]
pub struct RoleAssignmentProperties {
    role_definition_id: String,
    principal_id: String,
    scope: Option<String>,
    condition: Value,
}

#[json_object]
pub struct ManagementLockProperties {
    level: String,
}
