//! All nodes on one map: by pool, zone or state, coloured by what their pods request.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kelson_common::sort;
use maud::{Html, html};
use serde_json::json;

use crate::format::{counted, number};
use crate::query::Query;
use crate::reply::{Failure, Page, Reply};
use crate::request::Request;
use crate::usage::{NodeState, NodeUsage, NodeView, ResourceLoad};

/// Labels that name a node's pool at the known providers.
pub const POOL_LABELS: &[&str] = &[
    "agentpool",
    "cloud.google.com/gke-nodepool",
    "eks.amazonaws.com/nodegroup",
    "karpenter.sh/nodepool",
    "kelson.dev/pool",
];
/// Longest wait for all nodes and pods. A user that may list but not watch them would wait for ever.
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(120);
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// Nodes of one pool, zone or state.
struct Group {
    name: String,
    /// Those in trouble first, then by load, the highest first.
    nodes: Vec<Node>,
}

struct Node {
    view: Arc<NodeView>,
    state: NodeState,
    /// Requested share of what is allocatable, in percent.
    load: u8,
}

/// Nodes with the sums of their pods' requests.
///
/// # Errors
/// If the user may not list both.
pub async fn usage(request: &Request) -> Result<Arc<NodeUsage>, Failure> {
    // A user without the right to list gets the reason, where the watches would only try again.
    for path in ["/api/v1/nodes", "/api/v1/pods"] {
        request.account.api.bytes(&format!("{path}?limit=1")).await?;
    }
    let usage = request.account.usage();
    let late = |_| Failure::Invalid("Nodes and pods are still loading. Try again.".into());
    tokio::time::timeout(PATIENCE, usage.ready()).await.map_err(late)?;
    Ok(usage)
}

/// Answers `/nodes?by=pool&of=cpu`; with `part=map` for the canvas, with `part=name` for one cell.
pub async fn page(request: &Request) -> Result<Reply, Failure> {
    let resource =
        request.resources.find("", "nodes").ok_or_else(|| Failure::NotFound("There are no nodes.".into()))?;
    let usage = usage(request).await?;
    let query = &request.query;
    let by = query.get("by");
    let of = query.get("of");
    let groups = groups(&usage, by, of);
    match query.get("part") {
        "map" => return Ok(map(&groups)),
        "name" => return name(request, &groups),
        _ => {}
    }
    let total: usize = groups.iter().map(|group| group.nodes.len()).sum();
    let count =
        |state: NodeState| groups.iter().flat_map(|group| &group.nodes).filter(|node| node.state == state).count();
    let states = [
        ("✕", "err", "Not ready", NodeState::NotReady),
        ("!", "wrn", "Under pressure", NodeState::UnderPressure),
        ("◌", "inf", "Cordoned", NodeState::Cordoned),
    ];
    let body = html! {
        h1 { "Nodes" }
        p.sub { (number(count(NodeState::Ready))) " of " (counted(total, "node is", "nodes are")) " ready for pods." }
        div.tools {
            @for (sign, class, label, state) in states { span { span.s.(class) { (sign) " " (label) } " " b { (number(count(state))) } } }
            span.grow {}
            (choice(request, "by", "Group by", &[("", "Pool"), ("zone", "Zone"), ("state", "State")]))
            (choice(request, "of", "Colour by", &[("", "CPU"), ("memory", "Memory"), ("pods", "Pods")]))
            a.button href=(resource.list_url()) { "Table" }
        }
        div.map #map data-map=(query.with("part", "map").to_url(&request.at("/nodes"))) data-name=(query.with("part", "name").to_url(&request.at("/nodes"))) data-script=(request.shared.assets.url("map.js")) {
            canvas role="img" aria-label="Map of all nodes; the table below has the same numbers" {}
            p.legend {
                span.key { "Requested: 0%" @for step in 0..5 { i class={ "load-" (step) } {} } "100%" }
                span.key { i.down {} "Not ready" } span.key { i.pressure {} "Under pressure" } span.key { i.cordoned {} "Cordoned" }
                span #node role="status" data-keep {}
            }
        }
        h2 { "Totals" }
        (totals(request, by, &usage, &groups))
    };
    Ok(Reply::Page(Page { title: "Nodes".into(), body, live: request.live(&[("", "nodes"), ("", "pods")]) }))
}

fn choice(request: &Request, name: &str, label: &str, values: &[(&str, &str)]) -> Html {
    html! {
        span.choice {
            span.muted { (label) }
            @for (value, text) in values {
                a.button href=(request.query.with(name, value).to_url(&request.at("/nodes"))) aria-current=[(request.query.get(name) == *value).then_some("true")] { (text) }
            }
        }
    }
}

/// The pool of a node.
pub fn pool(view: &NodeView) -> &str {
    POOL_LABELS.iter().find_map(|label| view.metadata.labels.get(*label)).map_or("without pool", String::as_str)
}

/// Share in percent, at most 100.
pub fn percent(used: i64, all: i64) -> u8 {
    (used.max(0).saturating_mul(100) / all.max(1)).clamp(0, 100) as u8
}

fn groups(usage: &NodeUsage, by: &str, of: &str) -> Vec<Group> {
    let mut groups: BTreeMap<String, Vec<Node>> = BTreeMap::new();
    for view in usage.nodes.all() {
        let used = usage.of(&view.metadata.name);
        let all = view.allocatable();
        let load = match of {
            "memory" => percent(used.memory, all.memory),
            "pods" => percent(used.pods, all.pods),
            _ => percent(used.cpu, all.cpu),
        };
        let state = view.state();
        let name = match by {
            "zone" => view.metadata.labels.get(ZONE_LABEL).map_or("without zone", String::as_str),
            "state" => match state {
                NodeState::NotReady => "Not ready",
                NodeState::UnderPressure => "Under pressure",
                NodeState::Cordoned => "Cordoned",
                NodeState::Ready => "Ready",
            },
            _ => pool(&view),
        };
        let name = name.to_string();
        groups.entry(name).or_default().push(Node { view, state, load });
    }
    let mut groups: Vec<Group> = groups.into_iter().map(|(name, nodes)| Group { name, nodes }).collect();
    for group in &mut groups {
        let order = |node: &Node| (node.state, u8::MAX - node.load);
        sort::by(&mut group.nodes, |a, b| {
            order(a).cmp(&order(b)).then_with(|| a.view.metadata.name.cmp(&b.view.metadata.name))
        });
    }
    sort::by_key(&mut groups, |group| {
        std::cmp::Reverse(group.nodes.iter().filter(|node| node.state < NodeState::Cordoned).count())
    });
    groups
}

/// A line of JSON with the names and sizes of the groups, then one byte for each node: the load in percent, or 255, 254
/// and 253 for the states that need attention.
fn map(groups: &[Group]) -> Reply {
    let names: Vec<_> = groups.iter().map(|group| json!([group.name, group.nodes.len()])).collect();
    let mut bytes = serde_json::to_vec(&names).unwrap_or_default();
    bytes.push(b'\n');
    bytes.extend(groups.iter().flat_map(|group| &group.nodes).map(|node| match node.state {
        NodeState::NotReady => 255,
        NodeState::UnderPressure => 254,
        NodeState::Cordoned => 253,
        NodeState::Ready => node.load,
    }));
    Reply::File { media_type: "application/octet-stream", name: None, bytes: Bytes::from(bytes) }
}

/// The node at a position of the map, as a link.
fn name(request: &Request, groups: &[Group]) -> Result<Reply, Failure> {
    let at = request.query.get("at").parse::<usize>().unwrap_or(usize::MAX);
    let node = groups.iter().flat_map(|group| &group.nodes).nth(at);
    let node = node.ok_or_else(|| Failure::NotFound("Node not found.".into()))?;
    let url = request.link("", "nodes", "", &node.view.metadata.name).unwrap_or_default();
    Ok(Reply::Fragment(html! { a href=(url) { (node.view.metadata.name) } " " (node.load) "% requested" }))
}

/// Sums of each group: the same as the map, for readers of text.
fn totals(request: &Request, by: &str, usage: &NodeUsage, groups: &[Group]) -> Html {
    let label = if by == "zone" { Some(ZONE_LABEL) } else { None };
    html! {
        div.scroll tabindex="0" role="region" aria-label="Totals" {
            table.grid {
                thead { tr {
                    th scope="col" { (match by { "zone" => "Zone", "state" => "State", _ => "Pool" }) } th.n scope="col" { "Nodes" }
                    th.n scope="col" { "Need attention" } th scope="col" { "CPU requested" } th scope="col" { "Memory requested" } th scope="col" { "Pods" }
                } }
                tbody { @for group in groups {
                    @let (used, all) = sum(usage, group);
                    tr data-key=(group.name) {
                        td { a href=(group_url(request, label, by, group)) { (group.name) } }
                        td.n { (number(group.nodes.len())) }
                        td.n { (number(group.nodes.iter().filter(|node| node.state != NodeState::Ready).count())) }
                        td { (bar(percent(used.cpu, all.cpu))) " · " (number((used.cpu / 1000) as usize)) " of " (number((all.cpu / 1000) as usize)) " cores" }
                        td { (bar(percent(used.memory, all.memory))) " · " (number((used.memory >> 30) as usize)) " of " (number((all.memory >> 30) as usize)) " GiB" }
                        td { (bar(percent(used.pods, all.pods))) " · " (number(used.pods as usize)) " of " (number(all.pods as usize)) }
                    }
                } }
            }
        }
    }
}

fn sum(usage: &NodeUsage, group: &Group) -> (ResourceLoad, ResourceLoad) {
    let mut used = ResourceLoad::default();
    let mut all = ResourceLoad::default();
    for node in &group.nodes {
        used.add(usage.of(&node.view.metadata.name), 1);
        all.add(node.view.allocatable(), 1);
    }
    (used, all)
}

/// The list of a group's nodes.
fn group_url(request: &Request, label: Option<&str>, by: &str, group: &Group) -> String {
    let Some(resource) = request.resources.find("", "nodes") else { return String::new() };
    let sample = group.nodes.first().map(|node| &node.view.metadata.labels);
    let known = |label: &&&str| sample.is_some_and(|labels| labels.contains_key(**label));
    let filter = match (by, label.or(POOL_LABELS.iter().find(known).copied())) {
        ("state", _) if group.name == "Ready" => "status=ready".to_string(),
        ("state", _) if group.name == "Cordoned" => "status:schedulingdisabled".into(),
        ("state", _) if group.name == "Not ready" => "status:notready".into(),
        ("state", _) | (_, None) => String::new(),
        (_, Some(label)) => format!("label={label}={}", group.name),
    };
    Query::default().with("q", &filter).to_url(&resource.list_url())
}

/// A bar of a hundred units. An attribute, because the security policy forbids styles in the text.
pub fn bar(percent: u8) -> Html {
    html! {
        svg.bar viewBox="0 0 100 8" width="100" height="8" aria-hidden="true" {
            rect.track width="100" height="8" {}
            rect.fill width=(percent) height="8" {}
        }
        " " span.percent { (percent) "%" }
    }
}
