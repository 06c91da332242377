//! The documents of `metrics.k8s.io`, which this server can have itself.

use std::sync::{Arc, LazyLock};

use kelson_tree::{Value, json};

use super::custom::{CustomResource, content};
use super::{Part, Resource};

/// Path of the document of version 3.
pub(crate) const PATH: &str = "apis/metrics.k8s.io/v1beta1";

/// The part of the documents.
pub(crate) static PART: LazyLock<Arc<Part>> = LazyLock::new(|| {
    // What the part is made of is in this file only.
    Part::new(include_bytes!("resource_metrics.rs"), |format| {
        let kinds = ["NodeMetrics", "PodMetrics"];
        let schemas = kinds.map(|kind| schema(kind).to_string());
        let resources: Vec<_> = kinds.into_iter().zip(&schemas).map(|(kind, schema)| resource(kind, schema)).collect();
        let mut content = content(&resources, format);
        for operations in content.paths.values_mut().filter_map(Value::as_object_mut) {
            operations.retain(|name, _| matches!(name.as_str(), "get" | "parameters"));
        }
        content
    })
});

fn schema(kind: &str) -> Value {
    let text = |description: &str| json!({"type": "string", "description": description});
    let usage = json!({
        "type": "object", "additionalProperties": {"type": "string"},
        "description": "CPU time per second and memory, by the name of the resource.",
    });
    let mut schema = json!({"type": "object", "required": ["timestamp", "window"], "properties": {
        "timestamp": {"type": "string", "format": "date-time", "description": "End of the time that the usage is about."},
        "window": text("Length of that time."),
    }});
    if kind == "NodeMetrics" {
        schema["description"] = "What a node uses.".into();
        schema["properties"]["usage"] = usage;
    } else {
        schema["description"] = "What the containers of a pod use.".into();
        schema["properties"]["containers"] = json!({"type": "array", "description": "The usage of each container.", "items": {
            "type": "object", "required": ["name", "usage"],
            "properties": {"name": text("Name of the container."), "usage": usage},
        }});
    }
    schema
}

fn resource<'a>(kind: &'a str, schema: &'a str) -> CustomResource<'a> {
    let (plural, list_kind) =
        if kind == "NodeMetrics" { ("nodes", "NodeMetricsList") } else { ("pods", "PodMetricsList") };
    let group = "metrics.k8s.io";
    let namespaced = kind == "PodMetrics";
    let resource = Resource { group, version: "v1beta1", kind, plural, namespaced, subresources: Vec::new() };
    CustomResource { resource, list_kind, schema: schema.as_bytes(), selectable_fields: Vec::new() }
}
