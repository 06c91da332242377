//! Failures of simulated nodes. The simulator reads them from an annotation of the Nodes.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use kelson_objects::core::Node;
use kelson_process::shutdown;
use kelson_wire::kube::{Client, Gvr, PatchKind};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

/// Annotation of a Node with its failure.
const ANNOTATION: &str = "sim.kelson.dev/chaos";
/// Start of the provider ID of most simulated nodes.
const SIMULATED_PROVIDER: &str = "azure:///subscriptions/simulated/";
/// The annotations of the others, with their values.
const SIMULATED_ANNOTATIONS: [(&str, &str); 2] = [("kelson.dev/simulated", "true"), ("kwok.x-k8s.io/node", "fake")];

#[derive(Clone, Copy)]
pub enum Failure {
    Lost,
    Slow,
    Full,
    Reboot,
    None,
}

impl Failure {
    /// Returns the value of the annotation. Each reboot has its own.
    fn annotation(self) -> Value {
        match self {
            Failure::Lost => json!("lost"),
            Failure::Slow => json!("slow"),
            Failure::Full => json!("full"),
            Failure::Reboot => {
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                json!(format!("reboot={}", now.as_millis()))
            }
            Failure::None => Value::Null,
        }
    }
}

fn is_simulated(node: &Node) -> bool {
    // The nodes of a fork keep the metadata of their source, but have an address that a real kubelet rejects.
    let is_loopback = |address: &str| address.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    node.spec().provider_id().starts_with(SIMULATED_PROVIDER)
        || SIMULATED_ANNOTATIONS.iter().any(|&(key, value)| node.metadata().annotations().get(key) == Some(value))
        || node.status().addresses().iter().any(|entry| is_loopback(entry.address()))
}

async fn set(client: &Client, nodes: &[String], failure: Failure) -> Result<()> {
    let patch = json!({"metadata": {"annotations": {ANNOTATION: failure.annotation()}}});
    for node in nodes {
        let patched = client.patch::<IgnoredAny>(&Gvr::NODES, "", node, "", PatchKind::Merge, &patch).await;
        patched.with_context(|| format!("node {node}"))?;
    }
    Ok(())
}

/// Sets the failure. With a `duration` it waits, and ends it.
pub async fn fail(client: &Client, nodes: &[String], failure: Failure, duration: Option<Duration>) -> Result<()> {
    // A wrong name must not leave the nodes before it in their failure.
    for node in nodes {
        let found: Node = client.get(&Gvr::NODES, "", node).await?;
        ensure!(
            is_simulated(&found) || matches!(failure, Failure::None),
            "node {node} is not simulated, so this failure would have no effect. To stop a real node of a test \
             cluster, run `kelson cluster exec CLUSTER --node {node} -- systemctl stop kubelet`"
        );
    }
    set(client, nodes, failure).await?;
    let Some(duration) = duration else { return Ok(()) };
    // The failure ends with this command, also if it is interrupted.
    let _ = shutdown::token()?.run_until_cancelled(tokio::time::sleep(duration)).await;
    set(client, nodes, Failure::None).await
}
