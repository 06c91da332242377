//! The header of a managed cluster's pages: its name and the changes that it allows.

use maud::{Markup, html};

use super::documents::Cluster;
use crate::query::Query;
use crate::status::StatusLevel;

/// Changes of the whole cluster that are possible now, with their names for users.
fn offered(cluster: &Cluster) -> Vec<(&'static str, &'static str)> {
    if cluster.is_stopped() {
        return vec![("start", "Start"), ("delete", "Delete")];
    }
    if cluster.state().0 == StatusLevel::Progress {
        return vec![("abort", "Pause the change")];
    }
    vec![("upgrade", "Upgrade"), ("add-pool", "Add pool"), ("tier", "Tier"), ("stop", "Stop"), ("delete", "Delete")]
}

/// Name and actions of a cluster.
pub fn head(cluster: &Cluster) -> Markup {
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
