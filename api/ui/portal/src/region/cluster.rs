//! A managed cluster: its state, pools and costs, and what can be changed.

use kelson_objects::azure::Invoice;
use maud::{Html, html};

use super::change;
use super::clusters::{by_cluster, operations};
use super::documents::{Cluster, Pool, can_stop, is_stopped};
use super::request::RegionRequest;
use super::view::{POOL_COLUMNS, grid, head, invoice, month, pool_cells, state};
use crate::live::REGION;
use crate::money::cents;
use crate::query::Query;
use crate::reply::{Failure, Page, Reply};
use crate::status::StatusLevel;
use crate::time;

/// Answers `/managed/GROUP/NAME`, and with `do=scale` the review of a change.
pub async fn page(request: &RegionRequest, group: &str, name: &str) -> Result<Reply, Failure> {
    let cluster = request.account.managed_cluster(group, name).await?;
    let action = request.query.get("do");
    if !action.is_empty() {
        return change::page(request, &cluster, action).await;
    }
    let this_month = month(request.now, 0);
    let key = (cluster.group().to_lowercase(), cluster.name().to_lowercase());
    let present = invoice(request, &this_month, false).await?;
    let so_far = by_cluster(&present).get(&key).copied().unwrap_or(0);
    let forecast = by_cluster(&invoice(request, &this_month, true).await?).get(&key).copied().unwrap_or(0);
    let failed = match cluster.state().0 {
        StatusLevel::Trouble | StatusLevel::Risk => last_error(request, &cluster).await?,
        _ => String::new(),
    };
    let offset = request.account.clock_offset(group, name).await.unwrap_or(0);
    let properties = cluster.properties();
    let tags = cluster.tags();
    let body = html! {
        (head(&cluster))
        @if !failed.is_empty() { p.notice.err { "✕ The last operation failed: " (failed) } }
        dl.facts {
            div { dt { "State" } dd { (state(cluster.state())) } }
            div { dt { "Kubernetes" } dd { (properties.current_kubernetes_version()) } }
            div { dt { "Tier" } dd { (cluster.sku().tier()) } }
            @if !cluster.is_plain() {
                div { dt { "Location" } dd { (cluster.location()) } }
                div { dt { "Group" } dd { (cluster.group()) } }
            }
            @if offset > 0 { div { dt { "Clock" } dd { (time::duration(offset)) " ahead" } } }
            @if !cluster.is_plain() || forecast > 0 {
                div { dt { "Spent this month" } dd { (cents(so_far)) } }
                div { dt { "Forecast for the month" } dd { (cents(forecast)) } }
            }
            @if !tags.is_empty() { div.wide { dt { "Tags" } dd { @for (name, value) in tags.iter() { span.label { (name) "=" (value) } " " } } } }
        }
        h2 { "Pools" }
        (pools(request, &cluster, &present))
    };
    Ok(Reply::Page(Page { title: cluster.name().to_string(), body, live: vec![REGION.into()] }))
}

fn pools(request: &RegionRequest, cluster: &Cluster, invoice: &Invoice) -> Html {
    let url = cluster.managed_url();
    let link = |pool: &Pool, action: &str| Query::default().with("do", action).with("pool", pool.name()).to_url(&url);
    let is_free = cluster.state().0 != StatusLevel::Progress && !cluster.is_stopped();
    let rows = html! { @for pool in cluster.pools() {
        tr data-key=(pool.name()) {
            td { (pool.name()) }
            (pool_cells(request, cluster, pool, Some(invoice)))
            td { @if is_free {
                a href=(link(pool, "scale")) { "Scale" } " · " a href=(link(pool, "autoscale")) { "Autoscaler" }
                @if pool.enable_auto_scaling() { " · " a href=(link(pool, "fix-count")) { "Disable autoscaler" } }
                " · " a href=(link(pool, "upgrade-pool")) { "Upgrade" }
                @if is_stopped(pool) { " · " a href=(link(pool, "start-pool")) { "Start" } }
                @else if can_stop(pool) { " · " a href=(link(pool, "stop-pool")) { "Stop" } }
                @if cluster.pools().len() > 1 { " · " a href=(link(pool, "delete-pool")) { "Delete" } }
            } }
        }
    } };
    let columns = [[("Pool", "")].as_slice(), POOL_COLUMNS, [("Actions", "")].as_slice()].concat();
    grid("Pools", &columns, &rows)
}

/// Why the last change of a cluster failed.
async fn last_error(request: &RegionRequest, cluster: &Cluster) -> Result<String, Failure> {
    let own = operations(request).await?.into_iter().find(|operation| {
        let of = operation.properties();
        of.cluster().eq_ignore_ascii_case(cluster.name()) && of.resource_group().eq_ignore_ascii_case(cluster.group())
    });
    Ok(own.map(|operation| operation.error().message().unwrap_or_default().into()).unwrap_or_default())
}
