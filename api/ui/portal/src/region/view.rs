//! Parts that several pages of the region share.

use kelson_objects::Object;
use kelson_objects::azure::Invoice;
use kelson_wire::url::format_url;
use maud::{Html, html};

use super::documents::{Cluster, Pool, PoolState, is_stopped, node_kind, pool_state};
use super::request::RegionRequest;
use crate::format::number;
use crate::money::usd;
pub use crate::pages::parts::{cards, grid};
use crate::prices::NanoUsd;
use crate::query::Query;
use crate::reply::Failure;
use crate::status::StatusLevel;
use crate::time;

pub fn state((level, text): (StatusLevel, &str)) -> Html {
    level.mark(text)
}

/// `2026-12` of the present, or of months before it.
pub fn month(now: i64, before: i64) -> String {
    let today = time::date(now);
    let year: i64 = today[..4].parse().unwrap_or(1970);
    let month: i64 = today[5..7].parse().unwrap_or(1);
    let months = year * 12 + month - 1 - before;
    format!("{:04}-{:02}", months.div_euclid(12), months.rem_euclid(12) + 1)
}

/// The invoice of a month; a forecast goes up to its end.
pub async fn invoice(request: &RegionRequest, month: &str, is_forecast: bool) -> Result<Invoice, Failure> {
    let path = format_url!("/providers/Kelson.Billing/invoices/{}?forecast={}", month, is_forecast);
    Ok(request.account.get(&path).await?)
}

/// What a pool's nodes cost in a month at list prices.
pub fn pool_cost(request: &RegionRequest, cluster: &Cluster, pool: &Pool) -> Option<NanoUsd> {
    let node = request.shared.config.prices.as_ref()?.node(node_kind(pool, cluster.location()))?;
    let count = if cluster.is_stopped() || is_stopped(pool) { 0 } else { pool.count() as i64 };
    Some(node.saturating_mul(count))
}

/// Seconds of a pool's VMs that reservations have covered.
fn reserved_seconds(invoice: &Invoice, cluster: &Cluster, pool: &Pool) -> u64 {
    let own = invoice.lines().iter().filter(|line| {
        line.resource_group().eq_ignore_ascii_case(cluster.group())
            && line.cluster().eq_ignore_ascii_case(cluster.name())
            && line.pool() == pool.name()
    });
    own.map(|line| line.reserved_seconds()).sum()
}

/// The columns of [`pool_cells`].
pub const POOL_COLUMNS: &[(&str, &str)] = &[
    ("State", ""),
    ("Mode", ""),
    ("Version", ""),
    ("Nodes", "n"),
    ("Min–max", "n"),
    ("VM size", ""),
    ("OS", ""),
    ("OS disk", ""),
    ("Reserved this month", "n"),
    ("Monthly cost", "n"),
];

/// Cells of a pool in a table, from its state to its price. `invoice`: this month's, if the user can read it.
pub fn pool_cells(request: &RegionRequest, cluster: &Cluster, pool: &Pool, invoice: Option<&Invoice>) -> Html {
    let more = PoolState::of(pool.json());
    let reserved = match invoice.map(|invoice| reserved_seconds(invoice, cluster, pool)) {
        None => html! { span.muted { "unknown" } },
        Some(0) => html! { span.muted { "none" } },
        Some(seconds) => html! { (number(usize::try_from(seconds.div_ceil(3600)).unwrap_or(usize::MAX))) " h" },
    };
    html! {
        td { (state(pool_state(pool))) }
        td { (more.mode()) }
        td { (pool.current_orchestrator_version()) }
        td.n { (number(pool.count() as usize)) }
        td.n { (bounds(pool)) }
        td { (pool.vm_size()) @if pool.is_spot() { " · spot" } }
        td { @if more.os_sku().is_empty() { (pool.os_type()) } @else { (more.os_sku()) } }
        td { @if more.os_disk_size_gb() > 0 { (more.os_disk_size_gb()) " GB · " } (more.os_disk_type()) }
        td.n { (reserved) }
        td.n { @if let Some(cost) = pool_cost(request, cluster, pool) { (usd(cost)) } @else { span.muted { "no price" } } }
    }
}

/// `3`, or `3 of 2–10` where the autoscaler decides.
pub fn bounds(pool: &Pool) -> Html {
    let bound = |value: Option<u64>| value.map_or_else(|| "?".to_string(), |value| value.to_string());
    html! {
        @if pool.enable_auto_scaling() { (bound(pool.min_count())) "–" (bound(pool.max_count())) } @else { span.muted { "fixed" } }
    }
}

/// Changes of the whole cluster that are possible now, with their names for users.
fn offered(cluster: &Cluster) -> Vec<(&'static str, &'static str)> {
    if cluster.is_stopped() {
        return vec![("start", "Start"), ("delete", "Delete")];
    }
    if cluster.state().0 == StatusLevel::Progress {
        return vec![("abort", "Pause the operation")];
    }
    vec![("upgrade", "Upgrade"), ("add-pool", "Add pool"), ("tier", "Tier"), ("stop", "Stop"), ("delete", "Delete")]
}

/// Name and actions of a cluster.
pub fn head(cluster: &Cluster) -> Html {
    let url = cluster.managed_url();
    html! {
        p.crumbs { a href="/" { "Clusters" } }
        div.head {
            h1 { (cluster.name()) }
            @if !cluster.is_stopped() { a.button.primary href=(cluster.url()) { "Open the cluster" } }
            @for (action, label) in offered(cluster) {
                a.button href=(Query::default().with("do", action).to_url(&url)) { (label) "…" }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pool_has_the_reserved_time_of_its_own_lines() {
        let line = |group: &str, pool: &str, seconds: u64| json!({"resourceGroup": group, "cluster": "shop", "pool": pool, "reservedSeconds": seconds});
        let lines = [line("RG", "a", 1), line("rg", "a", 2), line("rg", "b", 4), line("other", "a", 8)];
        let cluster = Cluster::from(json!({"id": "/subscriptions/s/resourceGroups/rg/shop", "name": "shop"}));
        let (invoice, pool) = (Invoice::from(json!({"lines": lines})), Pool::from(json!({"name": "a"})));
        assert_eq!(reserved_seconds(&invoice, &cluster, &pool), 3);
    }
}
