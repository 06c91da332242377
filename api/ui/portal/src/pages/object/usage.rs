//! Charts of the CPU and memory that a pod, workload, namespace or node uses.

use std::collections::HashSet;

use kelson_common::sort;
use kelson_objects::core::Node;
use kelson_wire::kube::quantity;
use kelson_wire::url::format_url;
use maud::{Html, html};

use super::describe::allocation::{Side, pod_amount};
use super::frame::frame;
use crate::format::{self, number};
use crate::live::CLOCK;
use crate::metrics::{History, Sample};
use crate::pages::chart::{self, Series};
use crate::pages::parts::{gap, grid, link};
use crate::reply::Reply;
use crate::subject::Subject;

const API: &str = "/apis/metrics.k8s.io/v1beta1";
/// Containers in the table: those that use most CPU.
const MAX_ROWS: usize = 50;
/// Shortest time that a chart shows, in seconds.
const MIN_SPAN: i64 = 120;

fn path(subject: &Subject) -> Option<String> {
    let namespace = subject.namespace;
    let name = subject.name;
    Some(match () {
        () if subject.is("", "nodes") => format_url!(API, "/nodes/{}", name),
        () if subject.is("", "namespaces") => format_url!(API, "/namespaces/{}/pods", name),
        () if subject.is("", "pods") => format_url!(API, "/namespaces/{}/pods/{}", namespace, name),
        () => format_url!(API, "/namespaces/{}/pods?labelSelector={}", namespace, subject.pod_selector()?.to_query()),
    })
}

/// The tab `Usage`.
pub async fn page(subject: &Subject<'_>) -> Reply {
    let Some(path) = path(subject) else {
        return frame(subject, "usage", gap(Some("It has no selector that finds its pods.")), Vec::new());
    };
    let account = &subject.request.account;
    let history = account.samplers.history(&account.api, &path).await;
    let missing = match &history.error {
        Some(error) if error.code == 403 => {
            Some("Usage is not available, because you do not have permission to read metrics.k8s.io.".to_string())
        }
        Some(error) if subject.request.resources.find("metrics.k8s.io", "pods").is_none() => Some(format!(
            "Usage is not available, because the cluster does not serve metrics.k8s.io: {}",
            error.message
        )),
        Some(error) if error.code != 404 => Some(error.gap("The usage")),
        _ if !history.consumers.is_empty() => None,
        _ => Some("No usage is reported. Only running containers have metrics.".into()),
    };
    let body = html! {
        (gap(missing.as_deref()))
        @if !history.samples.is_empty() {
            div.columns {
                (panel(subject, &history, "cpu"))
                (panel(subject, &history, "memory"))
            }
            (table(subject, &history))
            p.muted { "Sampled every 10 s since this page was first opened, for up to an hour." }
        }
    };
    frame(subject, "usage", body, vec![subject.resource.id(), CLOCK.into()])
}

/// The chart of `cpu` or `memory`, with what is requested, allowed or there.
fn panel(subject: &Subject, history: &History, resource: &str) -> Html {
    let is_cpu = resource == "cpu";
    let unit = if is_cpu { format::cpu } else { format::memory };
    let value = |sample: &Sample| (if is_cpu { sample.millicores } else { sample.bytes }) as f64;
    let points: Vec<(i64, f64)> = history.samples.iter().map(|sample| (sample.at, value(sample))).collect();
    let (Some(&(first, _)), Some(&(last, used))) = (points.first(), points.last()) else { return html! {} };

    let spec = subject.pod_spec();
    let pods = history.consumers.iter().map(|one| &one.name).collect::<HashSet<_>>().len() as f64;
    let allocatable = subject.object.cast::<Node>().status().allocatable().get(resource).unwrap_or_default();
    let allocatable = if is_cpu { quantity::millis(allocatable) } else { quantity::units(allocatable) };
    let marks = [
        ("Requested", pod_amount(spec, Side::Requests, resource) as f64 * pods),
        ("Limit", pod_amount(spec, Side::Limits, resource) as f64 * pods),
        ("Allocatable", allocatable.unwrap_or(0) as f64),
    ];
    let mut series = vec![Series { name: "Used".into(), points }];
    for (name, amount) in marks.into_iter().filter(|(_, amount)| *amount > 0.0) {
        let points = vec![(first.min(last - MIN_SPAN), amount), (last, amount)];
        series.push(Series { name: format!("{name}: {}", unit(amount)), points });
    }
    html! {
        section.panel.usage {
            h2 { @if is_cpu { "CPU" } @else { "Memory" } }
            @if !history.consumers.is_empty() { div.value { (unit(used)) } }
            (chart::draw(&series, unit))
        }
    }
}

fn table(subject: &Subject, history: &History) -> Html {
    let mut containers: Vec<_> = history.consumers.iter().filter(|one| !one.container.is_empty()).collect();
    sort::by_key(&mut containers, |one| -one.millicores);
    let namespace = if subject.namespace.is_empty() { subject.name } else { subject.namespace };
    let rows = html! { @for one in containers.iter().take(MAX_ROWS) {
        tr data-key={ (one.name) "/" (one.container) } {
            td { (link(subject.request.link("", "pods", namespace, &one.name), &one.name)) } td { (one.container) }
            td.n { (format::cpu(one.millicores as f64)) } td.n { (format::memory(one.bytes as f64)) }
        }
    } };
    html! { @if !containers.is_empty() {
        h2 { "Containers " span.count { (number(containers.len())) } @if containers.len() > MAX_ROWS { span.aside { " The " (MAX_ROWS) " that use most CPU" } } }
        (grid("Containers", &[("Pod", ""), ("Container", ""), ("CPU", "n"), ("Memory", "n")], &rows))
    } }
}
