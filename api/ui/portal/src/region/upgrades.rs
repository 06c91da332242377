//! Upgrades: how far each one is, what blocks it, and which ones are possible.

use futures_util::future::join_all;
use kelson_common::sort;
use kelson_wire::url::format_url;
use maud::{Html, html};

use super::account::managed_path;
use super::documents::{Cluster, Machine, Pool, UpgradeProfile};
use super::request::RegionRequest;
use super::view::grid;
use crate::blockers::{self, Blocker};
use crate::format::{counted, number};
use crate::live::REGION;
use crate::pages::nodes::bar;
use crate::query::Query;
use crate::reply::{Failure, Page, Reply};
use crate::urls::cluster_url;

/// The upgrade of one pool.
struct Progress<'a> {
    pool: &'a Pool,
    /// Nodes with the new version, and all of them, extra ones included.
    done: usize,
    total: usize,
}

/// Versions that a cluster can be upgraded to, in rising order.
pub async fn next_versions(request: &RegionRequest, cluster: &Cluster) -> Result<Vec<String>, Failure> {
    let path = format!("{}/upgradeProfiles/default", managed_path(cluster.group(), cluster.name()));
    let profile: UpgradeProfile = request.account.get(&path).await?;
    let upgrades = profile.properties().control_plane_profile().upgrades();
    let mut versions: Vec<String> = upgrades.iter().map(|upgrade| upgrade.kubernetes_version().into()).collect();
    sort::by_key(&mut versions, |version| parts(version));
    Ok(versions)
}

/// Whether a version is the wanted one. `1.35` is any version that begins with it.
fn satisfies(version: &str, wanted: &str) -> bool {
    version.strip_prefix(wanted).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

fn parts(version: &str) -> Vec<u32> {
    version.split('.').map(|part| part.parse().unwrap_or(0)).collect()
}

/// Whether a cluster is being upgraded, or was when it was paused.
fn is_upgrading(cluster: &Cluster) -> bool {
    let pools = cluster.pools().iter().map(|pool| pool.provisioning_state());
    std::iter::once(cluster.properties().provisioning_state()).chain(pools).any(|state| state == "Upgrading")
}

async fn progress<'a>(request: &RegionRequest, cluster: &Cluster, pool: &'a Pool) -> Result<Progress<'a>, Failure> {
    let path = format_url!(managed_path(cluster.group(), cluster.name()), "/agentPools/{}/machines", pool.name());
    let machines: Vec<Machine> = request.account.list(&path).await?;
    let is_done = |machine: &&Machine| {
        satisfies(machine.properties().kubernetes().current_orchestrator_version(), pool.orchestrator_version())
    };
    Ok(Progress { pool, done: machines.iter().filter(is_done).count(), total: machines.len() })
}

/// Answers `/upgrades`.
pub async fn page(request: &RegionRequest) -> Result<Reply, Failure> {
    let clusters = request.account.clusters().await?;
    let running: Vec<&Cluster> = clusters.iter().filter(|cluster| is_upgrading(cluster)).collect();
    let mut cards = Vec::new();
    for cluster in &running {
        let pools = join_all(cluster.pools().iter().map(|pool| progress(request, cluster, pool))).await;
        let pools = pools.into_iter().collect::<Result<Vec<_>, _>>()?;
        let blocked = match request.account.cluster(cluster.group(), cluster.name()).await {
            Ok(account) => blockers::of_cordoned_nodes(&account.api).await.map_err(Failure::Api),
            // The control plane is being replaced.
            Err(failure) => Err(failure),
        };
        cards.push(card(cluster, &pools, &blocked));
    }
    let rest: Vec<&Cluster> =
        clusters.iter().filter(|cluster| !cluster.is_stopped() && !is_upgrading(cluster)).collect();
    let versions = join_all(rest.iter().map(|cluster| next_versions(request, cluster))).await;
    let mut possible = Vec::new();
    for (cluster, versions) in rest.into_iter().zip(versions) {
        possible.push((cluster, versions?));
    }
    let rows = html! { @for (cluster, versions) in &possible {
        tr data-key=(cluster.id()) {
            td { a href=(cluster.managed_url()) { (cluster.name()) } }
            td { (cluster.properties().current_kubernetes_version()) }
            td { (pool_versions(cluster)) }
            td { @if versions.is_empty() { span.muted { "newest" } } @else { (versions.join(", ")) } }
            td { @if !versions.is_empty() { a href=(Query::default().with("do", "upgrade").to_url(&cluster.managed_url())) { "Upgrade" } }
                @if is_mixed(cluster) { " · " a href=(Query::default().with("do", "rollback").to_url(&cluster.managed_url())) { "Roll back" } } }
        }
    } };
    let columns = [("Cluster", ""), ("Control plane", ""), ("Pools", ""), ("Possible versions", ""), ("Next", "")];
    let body = html! {
        h1 { "Upgrades" }
        p.sub { @if running.is_empty() { "No upgrades are in progress." } @else { (counted(running.len(), "is", "are")) " running." } }
        @for card in &cards { (card) }
        h2 { "Other clusters" }
        @if possible.is_empty() { p.empty { "There are none." } } @else { (grid("Other clusters", &columns, &rows)) }
    };
    Ok(Reply::Page(Page { title: "Upgrades".into(), body, live: vec![REGION.into()] }))
}

/// Whether an upgrade was paused between two versions.
fn is_mixed(cluster: &Cluster) -> bool {
    cluster.pools().iter().any(|pool| pool.provisioning_state() == "Canceled")
}

fn pool_versions(cluster: &Cluster) -> Html {
    let is_behind =
        |pool: &Pool| pool.current_orchestrator_version() != cluster.properties().current_kubernetes_version();
    html! { @for (at, pool) in cluster.pools().iter().enumerate() {
        @if at > 0 { ", " }
        (pool.name()) " " @if is_behind(pool) { span.s.wrn { "! " (pool.current_orchestrator_version()) } } @else { (pool.current_orchestrator_version()) }
    } }
}

fn card(cluster: &Cluster, pools: &[Progress], blocked: &Result<Vec<Blocker>, Failure>) -> Html {
    let base = cluster_url(cluster.group(), cluster.name());
    let abort = Query::default().with("do", "abort").to_url(&cluster.managed_url());
    html! {
        section.panel data-key=(cluster.id()) {
            h2 { a href=(cluster.managed_url()) { (cluster.name()) } " → " (cluster.properties().kubernetes_version()) }
            @for progress in pools { p {
                (progress.pool.name()) " " (bar(u8::try_from(progress.done * 100 / progress.total.max(1)).unwrap_or(100)))
                " · " (number(progress.done)) " of " (counted(progress.total, "node has", "nodes have")) " " (progress.pool.orchestrator_version())
            } }
            @match blocked {
                Ok(blocked) if blocked.is_empty() => { p.muted { "No disruption budget blocks it." } }
                Ok(blocked) => { @for blocker in blocked { p { span.s.wrn { "! Waits" } " " (blocker.html(&base)) } } }
                Err(failure) => { (blockers::unchecked(&failure.to_string())) }
            }
            p { a.button href=(abort) { "Pause…" } " " a.button href={ (cluster.url()) "list/core/v1/nodes" } { "Nodes" } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minor_version_means_each_of_its_patches() {
        assert!(satisfies("1.35.3", "1.35") && satisfies("1.35.3", "1.35.3"));
        assert!(!satisfies("1.34.4", "1.35") && !satisfies("1.35.3", "1.3") && !satisfies("1.35", "1.35.3"));
    }
}
