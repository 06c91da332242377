//! Nodes that an earlier simulator with more VMs has left in a cluster.

use std::collections::HashSet;

use futures_util::{StreamExt, TryStreamExt, stream};
use kelson_objects::core::{Node, Pod};
use kelson_wire::kube::{ApiError, Client, Gvr, ListParams};
use serde_json::json;

use crate::config::{Config, MAX_NODES};

/// Start of the provider ID of a simulated node.
const PROVIDER: &str = "azure:///subscriptions/simulated/";
/// Names that are looked up together. The search ends with a batch that has no node, so a start lists no nodes.
const BATCH: usize = 32;
/// Pods for each page of a list.
const PAGE: usize = 500;

/// Deletes the simulated nodes whose numbers are beyond those of `config`, and their pods, as a cloud provider does
/// when VMs are gone.
///
/// # Errors
/// If the API server refuses a request. The next call goes on.
pub async fn delete_surplus_nodes(client: &Client, config: &Config) -> Result<(), ApiError> {
    let mut surplus = Vec::new();
    for first in (config.nodes..MAX_NODES).step_by(BATCH) {
        let before = surplus.len();
        for name in (first..first + BATCH).map(|index| config.node_name(index)) {
            match client.get::<Node>(&Gvr::NODES, "", &name).await {
                Err(error) if error.is_not_found() => {}
                node => {
                    let is_simulated = node?.spec().provider_id().starts_with(PROVIDER);
                    surplus.extend(is_simulated.then_some(name));
                }
            }
        }
        if surplus.len() == before {
            break;
        }
    }
    if surplus.is_empty() {
        return Ok(());
    }
    // From the last one down, so that an interruption leaves no gap.
    let deletions: Vec<_> = surplus.iter().rev().map(|name| delete(client, &Gvr::NODES, "", name, None)).collect();
    stream::iter(deletions).buffered(BATCH).try_collect::<()>().await?;
    delete_pods(client, &surplus.iter().map(String::as_str).collect()).await
}

/// The pod garbage collector would do this only after a minute.
async fn delete_pods(client: &Client, nodes: &HashSet<&str>) -> Result<(), ApiError> {
    let mut params = ListParams { limit: PAGE, ..ListParams::default() };
    loop {
        let page = client.list::<Pod>(&Gvr::PODS, "", &params).await?;
        let orphans = page.items.iter().filter(|pod| nodes.contains(pod.spec().node_name()));
        let deletions = orphans.map(|pod| {
            let metadata = pod.metadata();
            delete(client, &Gvr::PODS, metadata.namespace(), metadata.name(), Some(metadata.uid()))
        });
        stream::iter(deletions.collect::<Vec<_>>()).buffer_unordered(BATCH).try_collect::<()>().await?;
        if page.metadata.continue_token.is_empty() {
            return Ok(());
        }
        params.continue_token = page.metadata.continue_token;
    }
}

async fn delete(client: &Client, gvr: &Gvr, namespace: &str, name: &str, uid: Option<&str>) -> Result<(), ApiError> {
    match client.delete(gvr, namespace, name, &json!({"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})).await {
        Err(error) if error.is_not_found() || error.is_conflict() => Ok(()),
        deleted => deleted,
    }
}
