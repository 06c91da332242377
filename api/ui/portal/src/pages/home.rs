//! The start page: the cluster in numbers, what needs attention, and the namespaces.

use kelson_common::sort;
use kelson_objects::documents::VersionInfo;
use maud::{Html, html};

use super::attention::{self, Share, Survey};
use super::list::{create_button, namespace_chooser};
use super::nodes::{self, bar, percent};
use super::parts::{cards, grid};
use crate::format::{self, count, number};
use crate::live::CLOCK;
use crate::query::Query;
use crate::reply::{Failure, Page, Reply};
use crate::request::Request;
use crate::usage::ResourceLoad;

/// Namespaces on the page: those with trouble, then those with most pods.
const MAX_NAMESPACES: usize = 12;
/// The sum of requests needs a second watch of all pods. With more pods or nodes it is left to the node map.
const MAX_SUMMED: usize = 10_000;

/// Answers `/`.
pub async fn page(request: &Request) -> Result<Reply, Failure> {
    let survey = attention::survey(request).await;
    let scope = request.scope();
    let list = |path: &str| format!("{}{scope}", request.at(path));
    let mut figures = Vec::new();
    for (label, share, name, url) in [
        ("Nodes ready", survey.nodes, "Node map", request.at("/nodes")),
        ("Workloads ready", survey.workloads, "Deployments", list("/list/apps/v1/deployments")),
        ("Pods healthy", survey.pods, "All pods", list("/list/core/v1/pods")),
    ] {
        let Some(Share { part, total }) = share else { continue };
        figures.push((label, format!("{} of {}", number(part), number(total)), html! { a href=(url) { (name) } }));
    }
    if let Some([used, all]) = load(request, &survey).await {
        let share = |used, all, unit: fn(f64) -> String| html! { (bar(percent(used, all))) " of " (unit(all as f64)) };
        figures.push(("CPU requested", format::cpu(used.cpu as f64), share(used.cpu, all.cpu, format::cpu)));
        let memory = share(used.memory, all.memory, format::memory);
        figures.push(("Memory requested", format::memory(used.memory as f64), memory));
    }
    let version: VersionInfo = request.account.api.get("/version").await.unwrap_or_default();
    let chooser = namespace_chooser(request, &request.at("/"), request.resources.find("", "pods")).await;
    let create = create_button(request, request.resources.find("apps", "deployments"), "").await;
    let body = html! {
        div.head { h1 { "Overview" } form action=(request.at("/")) { (chooser) } (create) }
        p.sub { @if let Some(version) = version.git_version() { "Kubernetes " (version) } }
        (cards(&figures))
        (attention::html(request, &survey))
        (namespaces(request, &survey))
    };
    let mut live = request.live(attention::WATCHED);
    live.push(CLOCK.into());
    Ok(Reply::Page(Page { title: "Overview".into(), body, live }))
}

/// What all pods request, and what all nodes offer.
async fn load(request: &Request, survey: &Survey<'_>) -> Option<[ResourceLoad; 2]> {
    let is_small = survey.nodes?.total.max(survey.pods?.total) <= MAX_SUMMED;
    if !is_small || !request.namespaces().is_empty() {
        return None;
    }
    let usage = nodes::usage(request).await.ok()?;
    let [mut used, mut all] = [ResourceLoad::default(); 2];
    for node in usage.nodes.all() {
        used.add(usage.of(&node.metadata.name), 1);
        all.add(node.allocatable(), 1);
    }
    Some([used, all])
}

fn namespaces(request: &Request, survey: &Survey) -> Html {
    let mut all: Vec<(&String, &Share)> = survey.namespaces.iter().collect();
    sort::by_key(&mut all, |(_, pods)| std::cmp::Reverse((pods.total - pods.part, pods.total)));
    let url = |name: &str, path: &str| Query::default().with("ns", name).to_url(&request.at(path));
    let rows = html! { @for (name, pods) in all.iter().take(MAX_NAMESPACES) {
        tr data-key=(name) {
            td { a href=(url(name, "/")) { (name) } }
            td.n { a href=(url(name, "/list/core/v1/pods")) { (number(pods.total)) } }
            td.n { (number(pods.total - pods.part)) }
            td { (bar(percent(pods.part as i64, pods.total as i64))) }
        }
    } };
    html! { @if !all.is_empty() {
        h2 { "Pods by namespace" }
        (grid("Pods by namespace", &[("Namespace", ""), ("Pods", "n"), ("In trouble", "n"), ("Healthy", "")], &rows))
        @if all.len() > MAX_NAMESPACES { p.muted { "And " (count(all.len() - MAX_NAMESPACES, "more namespace")) "." } }
    } }
}
