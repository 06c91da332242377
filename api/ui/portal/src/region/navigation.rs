//! The navigation of the region's pages.

use maud::html;

use super::request::RegionRequest;
use crate::pages::layout::{Frame, Link, Section};

/// The frame of the region's pages.
pub fn frame(request: &RegionRequest) -> Frame<'_> {
    let link = |label, key, url: &str| Link { label, key, url: url.into() };
    let navigation = vec![
        Section { title: "", links: vec![link("Clusters", "c", "/"), link("Pools", "p", "/pools")] },
        Section {
            title: "Changes",
            links: vec![
                link("Upgrades", "u", "/upgrades"),
                link("Autoscaler", "a", "/autoscaler"),
                link("Activity", "v", "/activity"),
            ],
        },
        Section {
            title: "Billing and quotas",
            links: vec![link("Costs", "o", "/costs"), link("VM sizes", "s", "/sizes"), link("Quotas", "q", "/quotas")],
        },
        Section { title: "Analysis", links: vec![link("Log queries", "l", "/logs")] },
    ];
    let place = html! { (request.shared.config.cluster) };
    Frame { call: &request.call, user: &request.account.name, place, home: "/".into(), navigation }
}
