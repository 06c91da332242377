//! Workloads as the region's simulation of a planned change takes them.

use std::path::Path;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

use crate::manifest::{self, Manifest};

/// Number and template of the pods of each workload in a file or folder.
///
/// # Errors
/// If it holds no manifests, or a DaemonSet.
pub fn planned_pods(path: &Path) -> Result<Vec<Value>> {
    let mut pods = Vec::new();
    for Manifest { file, object } in manifest::read(path)? {
        pods.extend(planned(&object).with_context(|| file.display().to_string())?);
    }
    Ok(pods)
}

/// The pods of a workload. Services, settings and other objects need no nodes.
fn planned(object: &Value) -> Result<Option<Value>> {
    let (count, template) = match object["kind"].as_str() {
        Some("Deployment" | "StatefulSet" | "ReplicaSet") => (&object["spec"]["replicas"], &object["spec"]["template"]),
        Some("Job") => (&object["spec"]["parallelism"], &object["spec"]["template"]),
        Some("Pod") => (&Value::Null, object),
        Some("DaemonSet") => bail!("a DaemonSet runs on every node and cannot be simulated"),
        _ => return Ok(None),
    };
    Ok(Some(json!({"count": count.as_u64().unwrap_or(1), "template": template})))
}
