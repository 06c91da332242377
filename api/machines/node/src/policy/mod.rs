//! NetworkPolicies, enforced by one table of nftables that is replaced as a whole.
//!
//! The table outlives this process, so pods stay isolated while it or the API server is away. Pods and namespaces are
//! watched only from the first policy on.

mod ruleset;
mod view;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::{ApiError, Client, Gvr};
use serde::de::IgnoredAny;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::changes::Changes;
use crate::programs::NodePrograms;
use ruleset::Snapshot;
use view::{Namespace, Pod, Policy};

/// Manifests of the rights that nodes need for NetworkPolicies.
pub const AGENT_ROLE: &str = include_str!("role.yaml");

const TABLE: &str = "kelson_policy";
/// Time after which the table is written again, because other software may have changed it.
const RESYNC: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(2);
/// Time between two checks that no firewall has deleted the table.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the cluster grants `client` the rights of [`AGENT_ROLE`].
///
/// # Errors
/// The API server fails.
pub async fn is_permitted(client: &Client) -> Result<bool> {
    for resource in [Gvr::NETWORK_POLICIES, Gvr::PODS, Gvr::NAMESPACES] {
        match client.get_path::<IgnoredAny>(&resource.path("", "", ""), &[("limit", "1")]).await {
            Ok(_) => {}
            Err(ApiError::Status { code: 403 | 404, .. }) => return Ok(false),
            Err(error) => return Err(error).context("cannot check whether this node may enforce NetworkPolicies"),
        }
    }
    Ok(true)
}

/// Keeps the rules for the pods of `node`. Cancels `enforced` when they are in place for the first time.
pub async fn keep(client: Client, node: String, programs: NodePrograms, enforced: CancellationToken) {
    let policies = Informer::<Policy>::new(Gvr::NETWORK_POLICIES);
    let pods = Informer::<Pod>::new(Gvr::PODS);
    let namespaces = Informer::<Namespace>::new(Gvr::NAMESPACES);
    let changes = Changes::default();
    let has_policies = CancellationToken::new();
    changes.follow(&policies);
    changes.follow_if(&namespaces, |old, new| old.metadata.labels != new.metadata.labels);
    changes.follow_if(&pods, Pod::differs);
    let watching = async {
        has_policies.cancelled().await;
        tokio::join!(pods.clone().run(client.clone()), namespaces.clone().run(client.clone()));
    };
    let has_table = AtomicBool::new(false);
    let checking = async {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if has_table.load(Ordering::Relaxed) && programs.lacks_table(TABLE).await {
                has_table.store(false, Ordering::Relaxed);
                changes.mark();
            }
        }
    };
    let work = async {
        policies.wait_synced().await;
        let mut applied = None;
        let mut applied_at = Instant::now();
        loop {
            let mut snapshot = Snapshot { policies: policies.all(), ..Snapshot::default() };
            if !snapshot.policies.is_empty() {
                has_policies.cancel();
                tokio::join!(pods.wait_synced(), namespaces.wait_synced());
                (snapshot.pods, snapshot.namespaces) = (pods.all(), namespaces.all());
            }
            let rules = ruleset::chains(snapshot, &node);
            let is_due = !has_table.load(Ordering::Relaxed) || applied_at.elapsed() >= RESYNC;
            if applied.as_ref() != Some(&rules) || !rules.is_empty() && is_due {
                let replaced = programs.replace_table(TABLE, &rules).await;
                has_table.store(!rules.is_empty(), Ordering::Relaxed);
                match &replaced {
                    Ok(()) => enforced.cancel(),
                    Err(error) => tracing::error!("the NetworkPolicies are not up to date on this node: {error:#}"),
                }
                (applied, applied_at) = (replaced.is_ok().then_some(rules), Instant::now());
            }
            changes.next(if applied.is_some() { RESYNC } else { RETRY }).await;
        }
    };
    tokio::join!(policies.clone().run(client.clone()), watching, checking, work);
}

/// Removes the table.
///
/// # Errors
/// `nft` fails.
pub async fn remove(programs: &NodePrograms) -> Result<()> {
    programs.replace_table(TABLE, "").await
}

#[cfg(test)]
mod tests;
