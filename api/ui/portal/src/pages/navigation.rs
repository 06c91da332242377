//! The navigation of a cluster's pages.

use maud::html;

use super::layout::{Frame, Link, Section};
use crate::query::Query;
use crate::request::Request;

/// A resource in the navigation: label, key after `g`, API group, plural. It is left out if the API server does not
/// serve the resource.
type Entry = (&'static str, &'static str, &'static str, &'static str);

const SECTIONS: &[(&str, &[Entry])] = &[
    (
        "Workloads",
        &[
            ("Deployments", "d", "apps", "deployments"),
            ("StatefulSets", "", "apps", "statefulsets"),
            ("DaemonSets", "", "apps", "daemonsets"),
            ("Jobs", "", "batch", "jobs"),
            ("CronJobs", "", "batch", "cronjobs"),
            ("Pods", "p", "", "pods"),
        ],
    ),
    ("Cluster", &[("Nodes", "n", "", "nodes"), ("Namespaces", "", "", "namespaces"), ("Events", "e", "", "events")]),
    (
        "Network and data",
        &[
            ("Services", "s", "", "services"),
            ("Ingresses", "", "networking.k8s.io", "ingresses"),
            ("ConfigMaps", "", "", "configmaps"),
            ("Secrets", "", "", "secrets"),
            ("Volume claims", "", "", "persistentvolumeclaims"),
        ],
    ),
];

/// The labels of the links to pages that the user cannot use.
pub async fn hidden(request: &Request) -> Vec<&'static str> {
    let mut hidden = Vec::new();
    let mut can_create = false;
    for (_, entries) in SECTIONS {
        for (label, _, group, plural) in *entries {
            let Some(resource) = request.resources.find(group, plural) else { continue };
            if !request.may("list", resource).await {
                hidden.push(*label);
            }
            can_create = can_create || request.may("create", resource).await;
        }
    }
    if hidden.contains(&"Nodes") {
        hidden.extend(["Node map", "Node costs"]);
    }
    if !can_create {
        hidden.push("Apply YAML");
    }
    hidden
}

/// The frame of a cluster's pages without the `hidden` links. Links keep the chosen namespaces.
pub fn frame<'a>(request: &'a Request, hidden: &[&str]) -> Frame<'a> {
    let scope = request.scope();
    let link = |label, key, path: &str| Link { label, key, url: format!("{}{scope}", request.at(path)) };
    let mut first = vec![link("Overview", "a", "/")];
    if request.resources.find("", "nodes").is_some() {
        first.push(link("Node map", "m", "/nodes"));
        if request.shared.config.prices.is_some() {
            first.push(link("Node costs", "c", "/idle"));
        }
    }
    let mut navigation = vec![Section { title: "", links: first }];
    for &(title, entries) in SECTIONS {
        let served = entries.iter().filter_map(|&(label, key, group, plural)| {
            let url = format!("{}{scope}", request.resources.find(group, plural)?.list_url());
            Some(Link { label, key, url })
        });
        navigation.push(Section { title, links: served.collect() });
    }
    let mut more = vec![link("Apply YAML", "y", "/apply"), link("All kinds", "", "/kinds")];
    if let Some(access) = &request.account.store {
        if access.logs.is_some() {
            more.push(link("Log queries", "l", "/logs"));
        }
        more.push(link("Store", "", "/store"));
    }
    navigation.push(Section { title: "More", links: more });
    navigation.iter_mut().for_each(|section| section.links.retain(|link| !hidden.contains(&link.label)));
    let cluster = &request.shared.config.cluster;
    let place = match crate::urls::names_of(&request.base) {
        None => html! { (cluster) },
        Some((group, name)) => {
            let logs = Query::default().with("cluster", &name).to_url("/logs");
            let links = vec![
                Link { label: "Pools and costs", key: "o", url: crate::urls::managed_url(&group, &name) },
                Link { label: "Log queries", key: "l", url: logs },
                Link { label: "All clusters", key: "r", url: "/".into() },
            ];
            navigation.push(Section { title: "Region", links });
            html! { a href="/" { (cluster) } " / " b { (name) } }
        }
    };
    let home = request.at(&format!("/{scope}"));
    Frame { call: &request.call, user: &request.account.name, place, home, navigation }
}
