//! What the pods of a node request, and their limits.

use kelson_objects::core::{Container, Node, Pod, PodSpec, ResourceRequirements};
use kelson_objects::{List, Map, Object};
use kelson_wire::kube::meta::StringMap;
use kelson_wire::kube::pod_requests::{ContainerRequests, PodRequests};
use kelson_wire::kube::quantity;
use kelson_wire::url::{field_equals, format_url};
use maud::{Html, html};
use serde::Deserialize;
use serde_json::json;

use crate::format;
use crate::pages::nodes::{bar, percent};
use crate::pages::parts::{gap, grid, link};
use crate::subject::Subject;

#[derive(Clone, Copy, PartialEq)]
pub enum Side {
    Requests,
    Limits,
}

impl Side {
    fn of(self, resources: &ResourceRequirements) -> &Map<String> {
        if self == Side::Limits { resources.limits() } else { resources.requests() }
    }
}

/// The effective requests or limits of a pod's spec: thousandths of a core for `cpu`, else whole units.
pub fn pod_amount(spec: &PodSpec, side: Side, resource: &str) -> i64 {
    let containers = |list: &List<Container>| -> Vec<ContainerRequests> {
        let view = |one: &Container| json!({"restartPolicy": one.restart_policy(), "resources": {"requests": side.of(one.resources())}});
        list.iter().filter_map(|one| serde_json::from_value(view(one)).ok()).collect()
    };
    let map = |amounts: &Map<String>| StringMap::deserialize(amounts.json()).unwrap_or_default();
    let main = containers(spec.containers());
    let init = containers(spec.init_containers());
    let pod_level = map(side.of(spec.resources()));

    let with = |overhead: &StringMap| {
        let pod = PodRequests { containers: &main, init_containers: &init, pod_level: &pod_level, overhead };
        if resource == "cpu" { pod.millis(resource) } else { pod.units(resource) }
    };
    // The overhead does not make a limit where there is none.
    if side == Side::Limits && with(&StringMap::new()) == 0 { 0 } else { with(&map(spec.overhead())) }
}

fn amount(resource: &str, value: i64) -> String {
    match resource {
        "cpu" => format::cpu(value as f64),
        "memory" | "ephemeral-storage" => format::memory(value as f64),
        _ if resource.starts_with("hugepages-") => format::memory(value as f64),
        _ => value.to_string(),
    }
}

/// The section `Allocated resources` of a node.
pub async fn html(subject: &Subject<'_>) -> Html {
    let selector = field_equals("spec.nodeName", subject.name) + ",status.phase!=Succeeded,status.phase!=Failed";
    let pods = subject.request.list::<Pod>("", "pods", "", &format_url!("fieldSelector={}", selector)).await;
    if pods.gap.is_some() {
        return html! { h2 { "Allocated resources" } (gap(pods.gap.as_deref())) };
    }
    let sum = |side, resource: &str| match resource {
        "pods" => pods.objects.len() as i64,
        _ => pods.objects.iter().map(|pod| pod_amount(pod.spec(), side, resource)).fold(0, i64::saturating_add),
    };
    let totals = html! { @for (resource, room) in subject.object.cast::<Node>().status().allocatable().iter() {
        @let room = if resource == "cpu" { quantity::millis(room) } else { quantity::units(room) }.unwrap_or(0);
        @let requests = sum(Side::Requests, resource);
        @let limits = sum(Side::Limits, resource);
        tr {
            td { (resource) } td.n { (amount(resource, room)) } td.n { (amount(resource, requests)) } td { (bar(percent(requests, room))) }
            td.n { @if resource == "pods" { "–" } @else { (amount(resource, limits)) " (" (limits.saturating_mul(100) / room.max(1)) "%)" } }
        }
    } };
    let by_pod = html! { @for pod in &pods.objects {
        @let namespace = pod.metadata().namespace();
        @let name = pod.metadata().name();
        tr {
            td { (link(subject.request.link("", "pods", namespace, name), name)) } td { (namespace) }
            @for resource in ["cpu", "memory"] { @for side in [Side::Requests, Side::Limits] { td.n { (amount(resource, pod_amount(pod.spec(), side, resource))) } } }
        }
    } };
    let columns = [
        ("Pod", ""),
        ("Namespace", ""),
        ("CPU requests", "n"),
        ("CPU limits", "n"),
        ("Memory requests", "n"),
        ("Memory limits", "n"),
    ];
    html! {
        h2 { "Allocated resources" }
        (grid("Allocated resources", &[("Resource", ""), ("Allocatable", "n"), ("Requests", "n"), ("Share", ""), ("Limits", "n")], &totals))
        @if !pods.objects.is_empty() { details.more { summary { "By pod" } (grid("By pod", &columns, &by_pod)) } }
    }
}
