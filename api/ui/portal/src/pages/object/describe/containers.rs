//! The containers of a pod or template, each with its status.

use kelson_objects::core::{
    Container, ContainerStatus, EnvVarSource, ObjectFieldSelector, Pod, PodSpec, Probe, SecretKeySelector,
};
use kelson_objects::{List, Map, Object, json_object};
use maud::{Html, html};
use serde_json::Value;

use super::fields::Fields;
use crate::format::plain;
use crate::manifest::remove_fields;
use crate::pages::parts::link;
use crate::status::{StatusLevel, status};

/// The fields of a pod's spec and status that this section shows.
pub const SPEC_FIELDS: &[&str] = &["initContainers", "containers", "ephemeralContainers"];
pub const STATUS_FIELDS: &[&str] = &["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"];
/// The fields of a container that have a layout of their own.
const LAID_OUT: &[&str] =
    &["name", "image", "resources", "env", "command", "args", "startupProbe", "livenessProbe", "readinessProbe"];

/// Fields of a container and of a probe's action. They are shown whatever their type is, because the template in a
/// custom resource need not be a valid one.
#[json_object]
struct Unvalidated {
    name: Value,
    image: Value,
    scheme: Value,
    host: Value,
    port: Value,
    path: Value,
    service: Value,
}

/// `pod` is empty for a template.
pub fn html(fields: &Fields, pod: &Pod, spec: &PodSpec) -> Html {
    let lists = [
        ("init", spec.init_containers(), pod.status().init_container_statuses()),
        ("", spec.containers(), pod.status().container_statuses()),
        ("ephemeral", List::of(spec.ephemeral_containers().json()), pod.status().ephemeral_container_statuses()),
    ];
    let absent = ContainerStatus::default();
    let mut panels = Vec::new();
    for (role, containers, statuses) in lists {
        for container in containers.iter().filter(|container| container.json().is_object()) {
            let status = statuses.iter().find(|status| status.name() == container.name());
            panels.push(panel(fields, pod, role, container, status.unwrap_or(&absent)));
        }
    }
    html! { @if !panels.is_empty() { h2 { "Containers" } @for panel in panels { (panel) } } }
}

fn panel(fields: &Fields, pod: &Pod, role: &str, spec: &Container, status: &ContainerStatus) -> Html {
    let name = plain(Unvalidated::of(spec.json()).name());
    let image = plain(Unvalidated::of(spec.json()).image());
    let lines = [
        ("Command", words(spec.command())),
        ("Arguments", words(spec.args())),
        ("Startup probe", probe(spec.startup_probe())),
        ("Liveness probe", probe(spec.liveness_probe())),
        ("Readiness probe", probe(spec.readiness_probe())),
    ];
    let mut other_spec = spec.json().clone();
    remove_fields(&mut other_spec, LAID_OUT);

    // What the kubelet repeats of the spec is shown only where it differs, as during a resize.
    let repeated = [
        ("name", true),
        ("image", status.image() == spec.image()),
        ("resources", status.resources() == spec.resources()),
        ("allocatedResources", status.allocated_resources() == spec.resources().requests()),
    ];
    let mut other_status = status.json().clone();
    for (field, _) in repeated.into_iter().filter(|(_, is_same)| *is_same) {
        remove_fields(&mut other_status, &[field]);
    }

    html! {
        section.panel.container data-key=(name) {
            h3 { (name) " " @if !role.is_empty() { span.kind { (role) } " " } (state(status)) }
            div.columns {
                div {
                    dl.fields {
                        dt { "Image" } dd { code { (image) } }
                        @for (label, line) in lines.iter().filter(|(_, line)| !line.is_empty()) { dt { (label) } dd { code { (line) } } }
                        @if spec.env().json().is_array() { dt { "Environment" } dd { @for variable in spec.env() {
                            div { code { (variable.name()) "=" (variable.value()) } (source(fields, pod, variable.value_from())) }
                        } } }
                    }
                    (fields.all(spec.resources().json())) (fields.all(&other_spec))
                }
                @if other_status.is_object() { div { (fields.all(&other_status)) } }
            }
        }
    }
}

fn state(container: &ContainerStatus) -> Html {
    let state = container.state();
    match () {
        () if state.running().is_present() && !container.ready() => StatusLevel::Risk.mark("Not ready"),
        () if state.running().is_present() => html! { span.aside { "Running" } },
        () if state.terminated().is_present() => status(state.terminated().reason()),
        () => status(state.waiting().reason()),
    }
}

/// A command line. Words with spaces are quoted.
fn words(list: &List<String>) -> String {
    let word = |word: &Value| if plain(word).contains(char::is_whitespace) { word.to_string() } else { plain(word) };
    // The template in a custom resource may have numbers among the words.
    List::<Value>::of(list.json()).iter().map(word).collect::<Vec<_>>().join(" ")
}

fn action(field: &impl Object) -> Option<&Unvalidated> {
    field.json().is_object().then(|| Unvalidated::of(field.json()))
}

/// A probe in one line; empty if there is none.
fn probe(probe: &Probe) -> String {
    let action = if probe.exec().json().is_object() {
        format!("run {}", words(probe.exec().command()))
    } else if let Some(get) = action(probe.http_get()) {
        let scheme = plain(get.scheme()).to_lowercase();
        format!("GET {scheme}://{}:{}{}", plain(get.host()), plain(get.port()), plain(get.path()))
    } else if let Some(tcp) = action(probe.tcp_socket()) {
        format!("TCP {}:{}", plain(tcp.host()), plain(tcp.port()))
    } else if let Some(grpc) = action(probe.grpc()) {
        format!("gRPC :{} {}", plain(grpc.port()), plain(grpc.service())).trim_end().into()
    } else {
        return String::new();
    };
    format!(
        "{action}; after {}s, every {}s, timeout {}s, success at {}, failure at {}",
        probe.initial_delay_seconds(),
        probe.period_seconds(),
        probe.timeout_seconds(),
        probe.success_threshold(),
        probe.failure_threshold(),
    )
}

/// Where the value of a variable comes from.
fn source(fields: &Fields, pod: &Pod, from: &EnvVarSource) -> Html {
    let Some((kind, of)) = Map::<Value>::of(from.json()).iter().next() else { return html! {} };
    // The selector of a ConfigMap's key has the same fields.
    let selector = SecretKeySelector::of(of);
    let name = selector.name();
    let path = ObjectFieldSelector::of(of).field_path();
    let (parent, key) =
        path.split_once("['").map_or((path, None), |(parent, key)| (parent, Some(key.trim_end_matches("']"))));
    let resolved = parent.split('.').chain(key).fold(pod.json(), |value, name| &value[name]);
    html! {
        @if kind == "fieldRef" { code { (plain(resolved)) } }
        " " span.muted { @match kind {
            "secretKeyRef" | "configMapKeyRef" => {
                "key " (selector.key()) " of " @if kind == "secretKeyRef" { "Secret " } @else { "ConfigMap " }
                (link(fields.reference(kind, of, name), name)) @if selector.optional() == Some(true) { ", optional" }
            }
            "fieldRef" => { "from " (path) }
            _ => { "from " @for (name, value) in Map::<Value>::of(of).iter() { (name) "=" (plain(value)) " " } }
        } }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_probe_shows_fields_of_any_type() {
        assert!(probe(&json!({"grpc": {"port": "admin", "service": 7}}).into()).starts_with("gRPC :admin 7;"));
        assert!(probe(&json!({"grpc": {}}).into()).starts_with("gRPC :;"));
    }
}
