//! Documents of a region, as far as the commands print them.

use kelson_objects::{List, json_object};
use serde_json::Value;

/// A cluster, a backup or a backup policy.
#[json_object]
pub struct Resource {
    id: String,
    name: String,
    location: String,
    properties: Properties,
}

#[json_object]
pub struct ResourceList {
    value: List<Resource>,
}

/// Those of a cluster, then those of a backup.
#[json_object]
pub struct Properties {
    current_kubernetes_version: String,
    provisioning_state: String,
    power_state: PowerState,
    time: String,
    end_time: String,
    scheduled: bool,
}

#[json_object]
pub struct PowerState {
    code: String,
}

#[json_object]
pub struct Invoice {
    lines: List<InvoiceLine>,
    total: String,
}

#[json_object]
pub struct InvoiceLine {
    resource_group: String,
    cluster: String,
    pool: String,
    meter: String,
    seconds: f64,
    cents: i64,
    is_priced: Option<bool>,
}

/// The prediction of what a change leads to.
#[json_object]
pub struct Simulation {
    pools: List<SimulatedPool>,
    monthly_cost: Change,
    pods_without_node: u64,
}

/// A request has the count and the size, and a prediction all but the count.
#[json_object]
pub struct SimulatedPool {
    name: String,
    count: u64,
    vm_size: String,
    nodes: Change,
    monthly_cost: Change,
}

/// A number or a text, before and after.
#[json_object]
pub struct Change {
    now: Value,
    then: Value,
}
