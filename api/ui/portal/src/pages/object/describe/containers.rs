//! The containers of a pod or template, each with its status.

use maud::{Markup, html};
use serde_json::Value;

use super::fields::Fields;
use crate::json::{entries, items, plain, take, text};
use crate::pages::parts::link;
use crate::status::{StatusLevel, status};

/// The lists of a pod: that of its spec, that of its status, and a word for their containers.
const LISTS: &[[&str; 3]] = &[
    ["initContainers", "initContainerStatuses", "init"],
    ["containers", "containerStatuses", ""],
    ["ephemeralContainers", "ephemeralContainerStatuses", "ephemeral"],
];

/// Takes the containers out of `spec` and `status`. `pod` is null for a template.
pub fn html(fields: &Fields, pod: &Value, spec: &mut Value, status: &mut Value) -> Markup {
    let mut panels = Vec::new();
    for [list, statuses, role] in LISTS {
        let containers = take(spec, list);
        let statuses = take(status, statuses);
        for container in items(&containers).iter().filter(|container| container.is_object()) {
            let status = items(&statuses).iter().find(|status| status["name"] == container["name"]);
            panels.push(panel(fields, pod, role, container.clone(), status.cloned().unwrap_or_default()));
        }
    }
    html! { @if !panels.is_empty() { h2 { "Containers" } @for panel in panels { (panel) } } }
}

fn panel(fields: &Fields, pod: &Value, role: &str, mut spec: Value, mut status: Value) -> Markup {
    let name = take(&mut spec, "name");
    let image = take(&mut spec, "image");
    let resources = take(&mut spec, "resources");
    let variables = take(&mut spec, "env");
    let mark = state(&status);
    let mut lines = Vec::new();
    for (field, label) in [("command", "Command"), ("args", "Arguments")] {
        lines.push((label, words(&take(&mut spec, field))));
    }
    for (field, label) in
        [("startupProbe", "Startup probe"), ("livenessProbe", "Liveness probe"), ("readinessProbe", "Readiness probe")]
    {
        lines.push((label, probe(&take(&mut spec, field))));
    }
    take(&mut status, "name");
    // What the kubelet repeats of the spec is shown only where it differs, as during a resize.
    for (field, wanted) in
        [("image", &image), ("resources", &resources), ("allocatedResources", &resources["requests"])]
    {
        if status[field] == *wanted {
            take(&mut status, field);
        }
    }
    html! {
        section.panel.container data-key=(plain(&name)) {
            h3 { (plain(&name)) " " @if !role.is_empty() { span.kind { (role) } " " } (mark) }
            div.columns {
                div {
                    dl.fields {
                        dt { "Image" } dd { code { (plain(&image)) } }
                        @for (label, line) in lines.iter().filter(|(_, line)| !line.is_empty()) { dt { (label) } dd { code { (line) } } }
                        @if variables.is_array() { dt { "Environment" } dd { @for variable in items(&variables) {
                            div { code { (text(variable, "name")) "=" (text(variable, "value")) } (source(fields, pod, &variable["valueFrom"])) }
                        } } }
                    }
                    (fields.all(&resources)) (fields.all(&spec))
                }
                @if status.is_object() { div { (fields.all(&status)) } }
            }
        }
    }
}

fn state(container: &Value) -> Markup {
    match entries(&container["state"]).next() {
        Some((name, _)) if name == "running" && container["ready"] == false => StatusLevel::Risk.mark("Not ready"),
        Some((name, _)) if name == "running" => html! { span.aside { "Running" } },
        Some((_, details)) => status(text(details, "reason")),
        None => html! {},
    }
}

/// A command line. Words with spaces are quoted.
fn words(list: &Value) -> String {
    let word = |word: &Value| if plain(word).contains(char::is_whitespace) { word.to_string() } else { plain(word) };
    items(list).iter().map(word).collect::<Vec<_>>().join(" ")
}

/// A probe in one line; empty if there is none.
fn probe(probe: &Value) -> String {
    let field = |action: &str, name: &str| plain(&probe[action][name]);
    let action = match ["exec", "httpGet", "tcpSocket", "grpc"].into_iter().find(|action| probe[*action].is_object()) {
        Some("exec") => format!("run {}", words(&probe["exec"]["command"])),
        Some(get @ "httpGet") => {
            format!(
                "GET {}://{}:{}{}",
                field(get, "scheme").to_lowercase(),
                field(get, "host"),
                field(get, "port"),
                field(get, "path")
            )
        }
        Some(tcp @ "tcpSocket") => format!("TCP {}:{}", field(tcp, "host"), field(tcp, "port")),
        Some(grpc) => format!("gRPC :{} {}", field(grpc, "port"), field(grpc, "service")).trim_end().into(),
        None => return String::new(),
    };
    let number = |name: &str| probe[name].as_i64().unwrap_or(0);
    format!(
        "{action}; after {}s, every {}s, timeout {}s, success at {}, failure at {}",
        number("initialDelaySeconds"),
        number("periodSeconds"),
        number("timeoutSeconds"),
        number("successThreshold"),
        number("failureThreshold"),
    )
}

/// Where the value of a variable comes from.
fn source(fields: &Fields, pod: &Value, from: &Value) -> Markup {
    let Some((kind, of)) = entries(from).next() else { return html! {} };
    let name = text(of, "name");
    let path = text(of, "fieldPath");
    let (parent, key) =
        path.split_once("['").map_or((path, None), |(parent, key)| (parent, Some(key.trim_end_matches("']"))));
    let resolved = parent.split('.').chain(key).fold(pod, |value, name| &value[name]);
    html! {
        @if kind == "fieldRef" { code { (plain(resolved)) } }
        " " span.muted { @match kind.as_str() {
            "secretKeyRef" | "configMapKeyRef" => {
                "key " (text(of, "key")) " of " @if kind == "secretKeyRef" { "Secret " } @else { "ConfigMap " }
                (link(fields.reference(kind, of, name), name)) @if of["optional"] == true { ", optional" }
            }
            "fieldRef" => { "from " (path) }
            _ => { "from " @for (name, value) in entries(of) { (name) "=" (plain(value)) " " } }
        } }
    }
}
