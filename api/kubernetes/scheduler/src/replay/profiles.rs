//! Profiles that have a name instead of a file.

use serde_json::json;

use crate::configuration::{self, VERSION};
use crate::replay::manifests::GPU_RESOURCE;
use crate::settings::Settings;

/// The names that [`built_in_profile`] takes.
pub const BUILT_IN_PROFILES: [&str; 4] = ["default", "most-allocated", "packing", "queues"];

/// Returns the settings for one of [`BUILT_IN_PROFILES`], or for several that are joined by `+`.
pub fn built_in_profile(name: &str) -> Option<Settings> {
    let mut enabled = Vec::new();
    let mut arguments = Vec::new();
    for part in name.split('+') {
        match part {
            "default" => {}
            "packing" => enabled.push(json!({"name": "GPUPacking"})),
            "queues" => enabled.push(json!({"name": "Queues"})),
            "most-allocated" => {
                let resources = ["cpu", "memory", GPU_RESOURCE].map(|name| json!({"name": name, "weight": 1}));
                let strategy = json!({"type": "MostAllocated", "resources": resources});
                arguments.push(json!({"name": "NodeResourcesFit", "args": {"scoringStrategy": strategy}}));
            }
            _ => return None,
        }
    }
    let file = json!({
        "apiVersion": VERSION, "kind": "KubeSchedulerConfiguration",
        "profiles": [{"plugins": {"multiPoint": {"enabled": enabled}}, "pluginConfig": arguments}],
    });
    let (file, extensions) = configuration::read_extended(file, |text| Err(text.into())).ok()?;
    Some(Settings::from_file(&file, extensions))
}
