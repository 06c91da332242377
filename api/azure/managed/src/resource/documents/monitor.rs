//! `Microsoft.OperationalInsights` and `Microsoft.Insights`: workspaces, and the logs that are sent to them.

use kelson_objects::{List, json_object};
use serde_json::Value;

#[json_object]
pub struct WorkspaceProperties {
    customer_id: Value,
    public_network_access_for_query: Option<String>,
}

#[json_object]
pub struct DiagnosticSettings {
    workspace_id: Option<String>,
    logs: List<LogSettings>,
}

#[json_object]
pub struct LogSettings {
    enabled: bool,
}
