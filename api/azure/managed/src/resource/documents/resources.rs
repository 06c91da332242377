//! `Microsoft.Resources`: deployments.

use kelson_objects::json_object;
use serde_json::Value;

#[json_object]
pub struct DeploymentProperties {
    provisioning_state: Option<String>,
    correlation_id: String,
    timestamp: Value,
    duration: String,
    error: Value,
    validated_resources: Value,
}

/// A parameter or an output.
#[json_object]
pub struct DeploymentValue {
    r#type: String,
    value: Value,
}

#[json_object]
pub struct WhatIfChange {
    resource_id: Value,
    change_type: String,
}
