//! The cordon and the drain of one node.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use http::Method;
use kelson_clusters::cluster::kubernetes::{Kubernetes, Refused};
use kelson_objects::core::{Node, Pod};
use kelson_server::cordon::{self, CORDONS_PATH};
use kelson_wire::kube::{Gvr, ListParams, PatchKind};
use kelson_wire::url::{field_equals, format_url};
use serde::de::IgnoredAny;

use crate::remote::cluster::{ClusterApi, retry};

/// Cordons a node unless it is cordoned, or ends a cordon that an upgrade has set.
pub async fn set_cordon(api: &ClusterApi, name: &str, is_wanted: bool) -> Result<()> {
    let method = if is_wanted { Method::PUT } else { Method::DELETE };
    if api.call_if_served::<IgnoredAny>(method, &format_url!(CORDONS_PATH, "/{}", name)).await?.is_some() {
        return Ok(());
    }

    // On a server of an earlier release the write passes admission.
    let node = api.node(name).await?;
    if let Some(mut patch) = cordon::patch(&node, is_wanted).map(Node::from) {
        patch.metadata_mut().set_resource_version(Some(node.metadata().resource_version()));
        api.client.patch::<IgnoredAny>(&Gvr::NODES, "", name, "", PatchKind::Merge, &patch).await?;
    }
    Ok(())
}

/// The pods of a node that have not ended.
pub async fn pods_on(api: &ClusterApi, node: &str) -> Result<Vec<Pod>> {
    let field_selector = field_equals("spec.nodeName", node) + ",status.phase!=Succeeded,status.phase!=Failed";
    Ok(api.client.list(&Gvr::PODS, "", &ListParams { field_selector, ..ListParams::default() }).await?.items)
}

/// The pods that an eviction would end for good, as `namespace/name`. A mirror pod has its Node as controller.
pub async fn bare_pods(api: &ClusterApi, node: &str) -> Result<Vec<String>> {
    let pods = pods_on(api, node).await?;
    let bare = pods.iter().map(Pod::metadata).filter(|pod| {
        pod.deletion_timestamp().is_none()
            && !pod.owner_references().iter().any(|owner| owner.controller() == Some(true))
    });
    Ok(bare.map(|pod| format!("{}/{}", pod.namespace(), pod.name())).collect())
}

pub fn refuse_bare(pods: &[String]) -> Result<()> {
    ensure!(pods.is_empty(), "no controller would create {} again: use --evict-bare-pods", pods.join(", "));
    Ok(())
}

/// Evicts the pods of a cordoned node as their disruption budgets allow, and waits for their end.
pub async fn evict(api: &ClusterApi, node: &str, limit: Duration) -> Result<()> {
    let mut kubernetes = Kubernetes::with_transport(api.transport.clone());
    kubernetes.client = api.client.clone();
    let mut round = 0;
    let mut reported = String::new();
    let attempt = async || {
        round += 1;
        let evicted = kubernetes.evict_all(node, round, &Refused::default()).await;
        let mut remaining = evicted.context("an eviction fails (--no-drain leaves the pods on their nodes)")?;
        remaining.blocked.sort();
        let blocked = remaining.blocked.join(", ");
        if !blocked.is_empty() && blocked != reported {
            eprintln!("{node}: waiting for the PodDisruptionBudget of {blocked}");
            reported.clone_from(&blocked);
        }
        ensure!(blocked.is_empty(), "a PodDisruptionBudget keeps {blocked}: see `kubectl get pdb -A`");
        ensure!(remaining.leaving == 0, "pods are still ending ({}): raise --drain-timeout", remaining.leaving);
        Ok(())
    };
    retry(limit, attempt).await
}
