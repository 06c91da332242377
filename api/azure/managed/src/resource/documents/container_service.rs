//! `Microsoft.ContainerService`: actions. Clusters and pools themselves are in `cluster`.

use kelson_objects::{List, json_object};
use serde_json::Value;

pub const CLUSTERS: &str = "Microsoft.ContainerService/managedClusters";
pub const POOLS: &str = "Microsoft.ContainerService/managedClusters/agentPools";

#[json_object]
pub struct RunCommandRequest {
    command: String,
    context: Value,
    cluster_token: String,
}

#[json_object]
pub struct CommandResultProperties {
    finished_at: Value,
}

#[json_object]
pub struct AgentPoolDeleteMachinesParameter {
    machine_names: List<String>,
}
