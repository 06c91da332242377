//! The cordon and the drain of one node.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use http::Method;
use kelson_kubectl::drain::{Refused, evict_all};
use kelson_objects::Object;
use kelson_objects::core::{Node, Pod};
use kelson_server::cordon::{self, CORDONS_PATH};
use kelson_wire::kube::{Gvr, ListParams, PatchKind};
use kelson_wire::url::{field_equals, format_url};
use serde::de::IgnoredAny;

use super::options::{EmptyDirs, UpgradeOptions};
use crate::remote::cluster::{API_PATIENCE, ClusterApi, retry};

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

/// Refuses a drain that would lose pods or their data without the user's consent, as `kubectl drain` does.
pub async fn check_losses(api: &ClusterApi, node: &str, options: &UpgradeOptions, empty_dirs: EmptyDirs) -> Result<()> {
    refuse_losses(&retry(API_PATIENCE, async || pods_on(api, node).await).await?, options, empty_dirs)
}

fn refuse_losses(pods: &[Pod], options: &UpgradeOptions, empty_dirs: EmptyDirs) -> Result<()> {
    let mut bare = Vec::new();
    let mut with_data = Vec::new();
    for pod in pods.iter().filter(|pod| pod.metadata().deletion_timestamp().is_none()) {
        let metadata = pod.metadata();
        let name = format!("{}/{}", metadata.namespace(), metadata.name());
        match metadata.owner_references().iter().find(|owner| owner.controller() == Some(true)) {
            // These pods are not evicted. A mirror pod has its Node as controller.
            Some(owner) if matches!(owner.kind(), "DaemonSet" | "Node") => {}
            None if !options.evict_bare_pods => bare.push(name),
            Some(_) if empty_dirs == EmptyDirs::Refuse && has_empty_dir(pod) => with_data.push(name),
            _ => {}
        }
    }
    ensure!(bare.is_empty(), "no controller would create {} again: use --evict-bare-pods", bare.join(", "));
    ensure!(
        with_data.is_empty(),
        "a drain would delete the emptyDir volumes of {}: use --delete-emptydir-data or --no-drain",
        with_data.join(", ")
    );
    Ok(())
}

fn has_empty_dir(pod: &Pod) -> bool {
    pod.spec().volumes().iter().any(|volume| volume.json().get("emptyDir").is_some())
}

/// Evicts the pods of a cordoned node as their disruption budgets allow, and waits for their end.
pub async fn evict(api: &ClusterApi, node: &str, limit: Duration) -> Result<()> {
    let mut round = 0;
    let mut reported = String::new();
    let attempt = async || {
        round += 1;
        let evicted = evict_all(&api.client, node, round, &Refused::default()).await;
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_drain_deletes_empty_dirs_only_on_request() {
        for (owner, volume, empty_dirs, is_allowed) in [
            ("ReplicaSet", "emptyDir", EmptyDirs::Refuse, false),
            ("ReplicaSet", "emptyDir", EmptyDirs::Delete, true),
            ("ReplicaSet", "configMap", EmptyDirs::Refuse, true),
            ("DaemonSet", "emptyDir", EmptyDirs::Refuse, true),
        ] {
            let metadata = json!({"ownerReferences": [{"kind": owner, "controller": true}]});
            let pod = Pod::from(json!({"metadata": metadata, "spec": {"volumes": [{volume: {}}]}}));
            let options = UpgradeOptions::default();
            assert_eq!(refuse_losses(&[pod], &options, empty_dirs).is_ok(), is_allowed, "{owner} with {volume}");
        }
    }
}
