//! What `kubectl describe` computes or reads from other objects: endpoints, quotas, leases, subjects of requests.

use std::collections::BTreeSet;

use futures_util::future::FutureExt;
use kelson_common::tls::CertificateRequest;
use maud::{Markup, html};
use serde_json::{Value, json};

use super::fields::Fields;
use super::{allocation, used_by};
use crate::api::escape;
use crate::format::number;
use crate::json::{entries, items, plain, text};
use crate::manifest::secret_bytes;
use crate::pages::lookup::{self, Found};
use crate::pages::parts::{gap, grid, link};
use crate::status::StatusLevel;
use crate::subject::Subject;

/// Endpoints on the page of a Service, and for each backend of an Ingress.
const MAX_ENDPOINTS: usize = 15;
const MAX_OF_BACKEND: usize = 3;
/// Services of an Ingress whose endpoints are read.
const MAX_BACKENDS: usize = 20;

/// The sections for the kind of `subject`.
pub async fn html(subject: &Subject<'_>, fields: &Fields<'_>) -> Markup {
    match (subject.resource.group.as_str(), subject.resource.plural.as_str()) {
        ("", "nodes") => node(subject, fields).boxed().await,
        ("", "namespaces") => namespace(subject, fields).boxed().await,
        ("", "services") if subject.object["spec"]["type"] != "ExternalName" => service(subject, fields).boxed().await,
        ("", "resourcequotas") => html! { h2 { "Quota" } (quotas(subject, std::slice::from_ref(&subject.object))) },
        ("", "persistentvolumeclaims") => {
            let users = used_by::html(subject.request, subject.resource, std::slice::from_ref(&subject.object)).await;
            html! { h2 { "Used by" } (users.unwrap_or_default()) }
        }
        ("networking.k8s.io", "ingresses") => ingress(subject).boxed().await,
        ("batch", "cronjobs") => jobs(subject).boxed().await,
        ("certificates.k8s.io", "certificatesigningrequests") => signing_request(subject, fields),
        _ => html! {},
    }
}

/// A heading with what was found, or why that is not known.
fn section(title: &str, found: &Found, content: Markup) -> Markup {
    html! {
        h2 { (title) }
        (gap(found.gap.as_deref()))
        @if !found.objects.is_empty() { (content) } @else if found.gap.is_none() { p.empty { "There are none." } }
    }
}

async fn node(subject: &Subject<'_>, fields: &Fields<'_>) -> Markup {
    let request = subject.request;
    let name = escape(subject.name);
    let allocation = allocation::html(subject).await;
    let lease = request
        .account
        .api
        .get::<Value>(&format!("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}"))
        .await;
    let slices = lookup::list(
        request,
        "resource.k8s.io",
        "resourceslices",
        "",
        &format!("fieldSelector=spec.nodeName%3D{name}"),
    )
    .await;
    let rows = html! { @for slice in &slices.objects {
        @let name = text(&slice["metadata"], "name");
        tr {
            td { (link(request.link("resource.k8s.io", "resourceslices", "", name), name)) } td { (text(&slice["spec"], "driver")) }
            td { (text(&slice["spec"]["pool"], "name")) } td.n { (items(&slice["spec"]["devices"]).len()) }
        }
    } };
    html! {
        (allocation)
        @if !slices.objects.is_empty() || slices.gap.is_some() {
            (section("Devices", &slices, grid("Devices", &[("ResourceSlice", ""), ("Driver", ""), ("Pool", ""), ("Devices", "n")], &rows)))
        }
        h2 { "Lease" }
        @match lease {
            Ok(lease) => { div.panel { (fields.all(&lease["spec"])) } }
            Err(error) => { (gap(Some(&format!("The lease could not be read: {error}")))) }
        }
    }
}

async fn namespace(subject: &Subject<'_>, fields: &Fields<'_>) -> Markup {
    let found = lookup::list(subject.request, "", "resourcequotas", subject.name, "").await;
    let ranges = lookup::list(subject.request, "", "limitranges", subject.name, "").await;
    let limits = html! { @for range in &ranges.objects {
        @let name = text(&range["metadata"], "name");
        div.panel { h3 { (link(subject.request.link("", "limitranges", subject.name, name), name)) } (fields.all(&range["spec"])) }
    } };
    html! { (section("Resource quotas", &found, quotas(subject, &found.objects))) (section("Limit ranges", &ranges, limits)) }
}

fn quotas(subject: &Subject, quotas: &[Value]) -> Markup {
    let rows = html! { @for quota in quotas { @for (resource, hard) in entries(&quota["spec"]["hard"]) {
        @let (namespace, name) = (text(&quota["metadata"], "namespace"), text(&quota["metadata"], "name"));
        tr {
            td { (link(subject.request.link("", "resourcequotas", namespace, name), name)) } td { (resource) }
            td.n { (quota["status"]["used"][resource].as_str().unwrap_or("not counted yet")) } td.n { (plain(hard)) }
            td { @for scope in items(&quota["spec"]["scopes"]) { span.label { (plain(scope)) } " " } }
        }
    } } };
    grid("Quotas", &[("Quota", ""), ("Resource", ""), ("Used", "n"), ("Hard", "n"), ("Scopes", "")], &rows)
}

/// The endpoints of a Service, each with the `ports` of its slice.
async fn endpoints(subject: &Subject<'_>, service: &str) -> Found {
    let query = format!("labelSelector=kubernetes.io%2Fservice-name%3D{}", escape(service));
    let slices = lookup::list(subject.request, "discovery.k8s.io", "endpointslices", subject.namespace, &query).await;
    let mut objects = Vec::new();
    for slice in &slices.objects {
        for endpoint in items(&slice["endpoints"]) {
            let is_ready = endpoint["conditions"]["ready"] != false;
            objects.push(json!({"address": endpoint["addresses"][0], "ready": is_ready, "ports": slice["ports"], "target": endpoint["targetRef"]}));
        }
    }
    objects.sort_by_key(|endpoint| endpoint["ready"] == true);
    Found { objects, gap: slices.gap }
}

async fn service(subject: &Subject<'_>, fields: &Fields<'_>) -> Markup {
    let found = endpoints(subject, subject.name).await;
    let rows = html! { @for endpoint in found.objects.iter().take(MAX_ENDPOINTS) {
        @let target = text(&endpoint["target"], "name");
        tr {
            td { (text(endpoint, "address")) }
            td { @for port in items(&endpoint["ports"]) { span.label { (plain(&port["port"])) "/" (text(port, "protocol")) } " " } }
            td { @if endpoint["ready"] == true { "Ready" } @else { (StatusLevel::Risk.mark("Not ready")) } }
            td { (link(fields.reference("", &endpoint["target"], target), target)) }
        }
    } };
    let content = html! {
        (grid("Endpoints", &[("Address", ""), ("Ports", ""), ("State", ""), ("Target", "")], &rows))
        @if found.objects.len() > MAX_ENDPOINTS { p.muted { "And " (number(found.objects.len() - MAX_ENDPOINTS)) " more." } }
    };
    section("Endpoints", &found, content)
}

async fn ingress(subject: &Subject<'_>) -> Markup {
    let spec = &subject.object["spec"];
    let mut routes: Vec<(&str, &str, &Value)> = Vec::new();
    for rule in items(&spec["rules"]) {
        let host = rule["host"].as_str().unwrap_or("*");
        routes.extend(items(&rule["http"]["paths"]).iter().map(|path| (host, text(path, "path"), &path["backend"])));
    }
    routes.extend(spec.get("defaultBackend").map(|backend| ("*", "(default)", backend)));
    let names: BTreeSet<&str> =
        routes.iter().filter_map(|(_, _, backend)| backend["service"]["name"].as_str()).collect();
    let mut services = Vec::new();
    for name in names.into_iter().take(MAX_BACKENDS) {
        services.push((name, endpoints(subject, name).await));
    }
    let addresses = |name: &str| {
        let Some((_, found)) = services.iter().find(|(known, _)| *known == name) else {
            return html! { span.muted { "not looked up" } };
        };
        let ready: Vec<&str> =
            found.objects.iter().filter(|one| one["ready"] == true).map(|one| text(one, "address")).collect();
        html! {
            @if let Some(gap) = &found.gap { span.muted { (gap) } }
            @else if ready.is_empty() { (StatusLevel::Risk.mark("None is ready")) }
            @else { (ready[..ready.len().min(MAX_OF_BACKEND)].join(", ")) @if ready.len() > MAX_OF_BACKEND { " and " (ready.len() - MAX_OF_BACKEND) " more" } }
        }
    };
    let rows = html! { @for (host, path, backend) in &routes {
        @let (name, port) = (text(&backend["service"], "name"), &backend["service"]["port"]);
        tr {
            td { (host) } td { (path) }
            td {
                @if name.is_empty() { (text(&backend["resource"], "kind")) " " (text(&backend["resource"], "name")) }
                @else { (link(subject.request.link("", "services", subject.namespace, name), name)) ":" (plain(&port["number"])) (text(port, "name")) }
            }
            td { (addresses(name)) }
        }
    } };
    html! { h2 { "Routes" } (grid("Routes", &[("Host", ""), ("Path", ""), ("Backend", ""), ("Endpoints", "")], &rows)) }
}

async fn jobs(subject: &Subject<'_>) -> Markup {
    let request = subject.request;
    let (Some(resource), Some(table)) =
        (request.resources.find("batch", "jobs"), request.table_in("batch", "jobs", subject.namespace).await)
    else {
        return html! {};
    };
    let jobs = table.read();
    let uid = text(&subject.object["metadata"], "uid");
    let rows: Vec<_> = jobs
        .in_namespace(subject.namespace)
        .filter(|row| row.owner.as_ref().is_some_and(|owner| owner.uid == uid))
        .take(lookup::MAX_OBJECTS)
        .collect();
    let grid = crate::pages::grid::Grid {
        resource,
        columns: &jobs.columns,
        has_namespace: false,
        is_wide: false,
        order: None,
        can_select: false,
    };
    let missing = jobs.gap("Jobs");
    html! {
        h2 { "Jobs" }
        (gap(missing.as_deref()))
        @if !rows.is_empty() { (grid.html(request, &rows)) } @else if missing.is_none() { p.empty { "There are none." } }
    }
}

fn signing_request(subject: &Subject, fields: &Fields) -> Markup {
    let request = match CertificateRequest::from_pem(&secret_bytes(&subject.object["spec"]["request"])) {
        Ok(request) => request,
        Err(error) => return gap(Some(&format!("The request could not be read: {error}"))),
    };
    let names = &request.names;
    let asked = json!({
        "commonName": request.subject.common_name(), "organizations": request.subject.organizations().collect::<Vec<_>>(),
        "DNS names": names.dns, "IP addresses": names.addresses, "emailAddresses": names.emails, "URIs": names.uris,
    });
    html! { h2 { "Requested certificate" } div.panel { (fields.all(&asked)) } }
}
