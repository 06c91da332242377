//! The Kubernetes versions on offer.

use serde_json::{Map, Value, json};

pub use kelson_clusters::cluster::version::{DEFAULT_MINOR, MAX_SKEW, VERSIONS, Version};

/// The document of `GET .../kubernetesVersions`.
pub fn document() -> Value {
    let mut minors: Vec<u32> = VERSIONS.iter().map(|version| version.1).collect();
    minors.dedup();
    let values = minors.into_iter().map(|minor| {
        let patches = VERSIONS.iter().filter(|version| version.1 == minor).map(|version| {
            let upgrades: Vec<String> = version.upgrades().map(|next| next.to_string()).collect();
            (version.to_string(), json!({"upgrades": upgrades}))
        });
        json!({
            "version": format!("1.{minor}"),
            "isDefault": minor == DEFAULT_MINOR,
            "isPreview": null,
            "capabilities": {"supportPlan": ["KubernetesOfficial"]},
            "patchVersions": patches.collect::<Map<_, _>>(),
        })
    });
    json!({"values": values.collect::<Value>()})
}
