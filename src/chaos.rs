//! `kelson chaos`: failures of simulated nodes. The simulator reads them from an annotation of the Nodes.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use kelson_wire::kube::{Client, Gvr, PatchKind};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::client::ClientOptions;
use crate::{interval, shutdown};

/// Annotation of a Node with its failure.
const ANNOTATION: &str = "sim.kelson.dev/chaos";

#[derive(Args)]
pub struct Chaos {
    #[command(flatten)]
    client: ClientOptions,
    /// What happens to the nodes.
    #[arg(value_name = "FAILURE")]
    failure: Failure,
    /// Names of the nodes.
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<String>,
    /// End the failure after this time [default: it lasts until `kelson chaos none`].
    #[arg(long = "for", value_name = "DURATION", value_parser = interval::parse)]
    duration: Option<Duration>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Failure {
    /// No connection to the API server; the pods continue.
    Lost,
    /// Everything takes ten times as long.
    Slow,
    /// The disk is full, so that pods are evicted.
    Full,
    /// The node restarts once.
    Reboot,
    /// The node recovers.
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

async fn set(client: &Client, nodes: &[String], failure: Failure) -> Result<()> {
    let patch = json!({"metadata": {"annotations": {ANNOTATION: failure.annotation()}}});
    for node in nodes {
        let patched = client.patch::<IgnoredAny>(&Gvr::NODES, "", node, "", PatchKind::Merge, &patch).await;
        patched.with_context(|| format!("node {node}"))?;
    }
    Ok(())
}

/// `kelson chaos`.
pub async fn run(options: Chaos) -> Result<()> {
    let (client, _) = options.client.connect("kelson-chaos")?;
    // A wrong name must not leave the nodes before it in their failure.
    for node in &options.nodes {
        client.get::<IgnoredAny>(&Gvr::NODES, "", node).await?;
    }
    set(&client, &options.nodes, options.failure).await?;
    let Some(duration) = options.duration else { return Ok(()) };
    // The failure ends with this command, also if it is interrupted.
    let _ = shutdown::token()?.run_until_cancelled(tokio::time::sleep(duration)).await;
    set(&client, &options.nodes, Failure::None).await
}
