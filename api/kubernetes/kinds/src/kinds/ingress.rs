//! Ingress: rules that route HTTP requests from outside the cluster to Services.

use kelson_tree::Value;

use crate::strategy::{Generation, Strategy};
use crate::table::row::text_at;
use crate::table::view::or;
use crate::table::{Column, Row, Table};
use crate::validate::check::{
    each, if_set, ip, maybe, named, non_empty, optional, port_number, port_or_name, problems,
};
use crate::validate::read::{child, list, text};
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, format, network};

pub(crate) const STRATEGY: Strategy = Strategy {
    storage_path: Some("ingress"),
    generation: Generation::Spec,
    validate_spec,
    validate_create,
    validate_status,
    warn_create,
    warn_status,
    table: Table::new(COLUMNS),
    ..Strategy::new("networking.k8s.io/v1", "Ingress")
};

/// The annotation that came before `ingressClassName`.
const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";

/// The rules of an Ingress.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let rules = list(spec, "rules");
    if rules.is_empty() && spec.get("defaultBackend").is_none() {
        errors.invalid(path, Value::Null, "either `defaultBackend` or `rules` must be specified");
    }
    optional(spec, "defaultBackend", backend, path, errors);
    if_set(spec, "ingressClassName", format::dns_subdomain, path, errors);
    each(spec, "tls", tls, path, errors);
    for (rule, path) in path.field("rules").items(rules) {
        let host = text(rule, "host");
        if !host.is_empty() {
            network::not_an_ip(host, &path.field("host"), errors);
            problems(network::wildcard_subdomain(host), host, &path.field("host"), errors);
        }
        let Some(http) = rule.get("http") else { continue };
        let path = path.field("http");
        non_empty(http, "paths", "", &path, errors);
        each(http, "paths", http_path, &path, errors);
    }
}

/// Controllers read a Secret's name with a slash as one in another namespace, and write hosts into configurations.
fn tls(entry: &Value, path: &Path<'_>, errors: &mut Errors) {
    for (at, host) in list(entry, "hosts").iter().filter_map(Value::as_str).enumerate() {
        problems(network::wildcard_subdomain(host), host, &path.field("hosts").index(at), errors);
    }
    maybe(entry, "secretName", format::dns_subdomain, path, errors);
}

fn http_path(entry: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some(kind) = entry["pathType"].as_str() else {
        return errors.required(&path.field("pathType"), "pathType must be specified");
    };
    let value = text(entry, "path");
    let value_path = path.field("path");
    let is_literal = matches!(kind, "Exact" | "Prefix");
    if !is_literal && kind != "ImplementationSpecific" {
        errors.not_supported(&path.field("pathType"), kind, &["Exact", "ImplementationSpecific", "Prefix"]);
    } else if !value.starts_with('/') && (is_literal || !value.is_empty()) {
        errors.invalid(&value_path, value, "must be an absolute path");
    }
    if is_literal {
        for part in ["//", "/./", "/../", "%2f", "%2F"].into_iter().filter(|part| value.contains(part)) {
            errors.invalid(&value_path, value, format!("must not contain '{part}'"));
        }
        for end in ["/..", "/."].into_iter().filter(|end| value.ends_with(end)) {
            errors.invalid(&value_path, value, format!("cannot end with '{end}'"));
        }
    }
    backend(child(entry, "backend"), &path.field("backend"), errors);
}

fn backend(backend: &Value, path: &Path<'_>, errors: &mut Errors) {
    match (backend.get("service"), backend.get("resource")) {
        (Some(_), Some(_)) => errors.invalid(path, "", "cannot set both resource and service backends"),
        (None, None) => errors.invalid(path, "", "resource or service backend is required"),
        (None, Some(resource)) => typed_reference(resource, &path.field("resource"), errors),
        (Some(service), None) => {
            named(service, "name", super::service::STRATEGY.name_rule, &path.field("service"), errors);
            let port = child(service, "port");
            let port_path = path.field("service.port");
            match (port.get("name"), port.get("number").and_then(Value::as_i64)) {
                (Some(_), Some(_)) => errors.invalid(path, "", "cannot set both port name & port number"),
                (None, None) => errors.required(path, "port name or number is required"),
                (None, Some(number)) => port_number(number, &port_path.field("number"), errors),
                (name, None) => port_or_name(name, &port_path.field("name"), errors),
            }
        }
    }
}

/// An object of any kind that a controller reads.
pub(super) fn typed_reference(reference: &Value, path: &Path<'_>, errors: &mut Errors) {
    if_set(reference, "apiGroup", format::dns_subdomain, path, errors);
    named(reference, "kind", format::path_segment, path, errors);
    named(reference, "name", format::path_segment, path, errors);
}

fn validate_create(ingress: &Value, errors: &mut Errors) {
    let annotation = &ingress["metadata"]["annotations"][CLASS_ANNOTATION];
    let class = &ingress["spec"]["ingressClassName"];
    if !annotation.is_null() && !class.is_null() && annotation != class {
        let detail = "must match `ingressClassName` when both are specified";
        errors.invalid(&Path::ROOT.field("annotations").field(CLASS_ANNOTATION), annotation.clone(), detail);
    }
}

fn validate_status(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.field("loadBalancer.ingress");
    for (entry, path) in path.items(list(&status["loadBalancer"], "ingress")) {
        if !text(entry, "ip").is_empty() {
            ip(text(entry, "ip"), &path.field("ip"), errors);
        }
        maybe(entry, "hostname", format::dns_subdomain, &path, errors);
        network::not_an_ip(text(entry, "hostname"), &path.field("hostname"), errors);
    }
}

fn warn_create(ingress: &Value, warnings: &mut Warnings) {
    if ingress["metadata"]["annotations"].get(CLASS_ANNOTATION).is_some()
        && ingress["spec"]["ingressClassName"].is_null()
    {
        let advice = "please use 'spec.ingressClassName' instead";
        warnings.push(format!("annotation {CLASS_ANNOTATION:?} is deprecated, {advice}"));
    }
}

fn warn_status(ingress: &Value, _: &Value, warnings: &mut Warnings) {
    for (at, entry) in list(&ingress["status"]["loadBalancer"], "ingress").iter().enumerate() {
        network::warn_ip(text(entry, "ip"), &Path::ROOT.field("status.loadBalancer.ingress").index(at), warnings);
    }
}

/// How many hosts a row names.
const SHOWN_HOSTS: usize = 3;

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Class").with(|row| row.or("/spec/ingressClassName", "<none>")),
    Column::string("Hosts").with(hosts_cell),
    Column::string("Address").with(address_cell),
    Column::string("Ports").with(|row| Value::from(if row.list("/spec/tls").is_empty() { "80" } else { "80, 443" })),
    Column::AGE,
];

fn hosts_cell(row: &Row<'_>) -> Value {
    let rules = row.list("/spec/rules");
    let named = rules.iter().map(|rule| text_at(rule, "/host")).enumerate().filter(|(_, host)| !host.is_empty());
    let (positions, hosts): (Vec<usize>, Vec<&str>) = named.take(SHOWN_HOSTS).unzip();
    // Every further rule counts, also one without a host.
    match positions[..] {
        [] => "*".into(),
        [_, _, last] if last + 1 < rules.len() => {
            format!("{} + {} more...", hosts.join(","), rules.len() - SHOWN_HOSTS).into()
        }
        _ => hosts.join(",").into(),
    }
}

fn address_cell(row: &Row<'_>) -> Value {
    let entries = row.list("/status/loadBalancer/ingress").iter();
    let mut addresses: Vec<&str> = entries.map(|entry| or(text(entry, "ip"), text(entry, "hostname"))).collect();
    addresses.sort_unstable();
    addresses.dedup();
    addresses.retain(|address| !address.is_empty());
    addresses.join(",").into()
}
