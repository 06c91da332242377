//! What `kubectl describe` computes or reads from other objects: endpoints, quotas, leases, subjects of requests.

use std::collections::BTreeSet;

use futures_util::future::FutureExt;
use kelson_common::sort;
use kelson_common::tls::CertificateRequest;
use kelson_objects::certificates::CertificateSigningRequest;
use kelson_objects::coordination::Lease;
use kelson_objects::core::{LimitRange, ResourceQuota, Service};
use kelson_objects::discovery::{Endpoint, EndpointPort, EndpointSlice};
use kelson_objects::networking::{Ingress, IngressBackend};
use kelson_objects::resource::ResourceSlice;
use kelson_objects::{List, Object};
use kelson_wire::url::{field_equals, format_url, label_equals};
use maud::{Html, html};
use serde_json::json;

use super::fields::Fields;
use super::{allocation, used_by};
use crate::format::number;
use crate::manifest::secret_bytes;
use crate::pages::grid::Grid;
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
pub async fn html(subject: &Subject<'_>, fields: &Fields<'_>) -> Html {
    match (subject.resource.group.as_str(), subject.resource.plural.as_str()) {
        ("", "nodes") => node(subject, fields).boxed().await,
        ("", "namespaces") => namespace(subject, fields).boxed().await,
        ("", "services") if subject.object.cast::<Service>().spec().r#type() != "ExternalName" => {
            service(subject, fields).boxed().await
        }
        ("", "resourcequotas") => {
            html! { h2 { "Quota" } (quotas(subject, std::slice::from_ref(subject.object.cast()))) }
        }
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
fn section<T>(title: &str, found: &Found<T>, content: Html) -> Html {
    html! {
        h2 { (title) }
        (gap(found.gap.as_deref()))
        @if !found.objects.is_empty() { (content) } @else if found.gap.is_none() { p.empty { "There are none." } }
    }
}

async fn node(subject: &Subject<'_>, fields: &Fields<'_>) -> Html {
    let request = subject.request;
    let name = subject.name;
    let allocation = allocation::html(subject).await;
    let lease_path = format_url!("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{}", name);
    let lease = request.account.api.get::<Lease>(&lease_path).await;
    let on_node = format_url!("fieldSelector={}", field_equals("spec.nodeName", name));
    let slices = request.list::<ResourceSlice>("resource.k8s.io", "resourceslices", "", &on_node).await;

    let rows = html! { @for slice in &slices.objects {
        @let name = slice.metadata().name();
        tr {
            td { (link(request.link("resource.k8s.io", "resourceslices", "", name), name)) } td { (slice.spec().driver()) }
            td { (slice.spec().pool().name()) } td.n { (slice.spec().devices().len()) }
        }
    } };
    html! {
        (allocation)
        @if !slices.objects.is_empty() || slices.gap.is_some() {
            (section("Devices", &slices, grid("Devices", &[("ResourceSlice", ""), ("Driver", ""), ("Pool", ""), ("Devices", "n")], &rows)))
        }
        h2 { "Lease" }
        @match lease {
            Ok(lease) => { div.panel { (fields.all(lease.spec().json())) } }
            Err(error) => { (gap(Some(&format!("The lease could not be read: {error}")))) }
        }
    }
}

async fn namespace(subject: &Subject<'_>, fields: &Fields<'_>) -> Html {
    let found = subject.request.list::<ResourceQuota>("", "resourcequotas", subject.name, "").await;
    let ranges = subject.request.list::<LimitRange>("", "limitranges", subject.name, "").await;
    let limits = html! { @for range in &ranges.objects {
        @let name = range.metadata().name();
        div.panel { h3 { (link(subject.request.link("", "limitranges", subject.name, name), name)) } (fields.all(range.spec().json())) }
    } };
    html! { (section("Resource quotas", &found, quotas(subject, &found.objects))) (section("Limit ranges", &ranges, limits)) }
}

fn quotas(subject: &Subject, quotas: &[ResourceQuota]) -> Html {
    let rows = html! { @for quota in quotas { @for (resource, hard) in quota.spec().hard().iter() {
        @let namespace = quota.metadata().namespace();
        @let name = quota.metadata().name();
        tr {
            td { (link(subject.request.link("", "resourcequotas", namespace, name), name)) } td { (resource) }
            td.n { (quota.status().used().get(resource).unwrap_or("not counted yet")) } td.n { (hard) }
            td { @for scope in quota.spec().scopes() { span.label { (scope) } " " } }
        }
    } } };
    grid("Quotas", &[("Quota", ""), ("Resource", ""), ("Used", "n"), ("Hard", "n"), ("Scopes", "")], &rows)
}

/// An endpoint with the ports of its slice.
struct ServiceEndpoint {
    endpoint: Endpoint,
    ports: List<EndpointPort>,
}

impl ServiceEndpoint {
    fn is_ready(&self) -> bool {
        self.endpoint.conditions().ready() != Some(false)
    }

    fn address(&self) -> &str {
        self.endpoint.addresses().first().unwrap_or_default()
    }
}

/// The endpoints of a Service, the ready ones last.
async fn endpoints(subject: &Subject<'_>, service: &str) -> Found<ServiceEndpoint> {
    let query = format_url!("labelSelector={}", label_equals("kubernetes.io/service-name", service));
    let slices: Found<EndpointSlice> =
        subject.request.list("discovery.k8s.io", "endpointslices", subject.namespace, &query).await;

    let mut objects = Vec::new();
    for slice in &slices.objects {
        for endpoint in slice.endpoints() {
            objects.push(ServiceEndpoint { endpoint: endpoint.clone(), ports: slice.ports().clone() });
        }
    }
    sort::by_key(&mut objects, ServiceEndpoint::is_ready);
    Found { objects, gap: slices.gap }
}

async fn service(subject: &Subject<'_>, fields: &Fields<'_>) -> Html {
    let found = endpoints(subject, subject.name).await;
    let rows = html! { @for one in found.objects.iter().take(MAX_ENDPOINTS) {
        @let target = one.endpoint.target_ref();
        tr {
            td { (one.address()) }
            td { @for port in &one.ports { span.label { @if let Some(number) = port.port() { (number) } "/" (port.protocol().unwrap_or_default()) } " " } }
            td { @if one.is_ready() { "Ready" } @else { (StatusLevel::Risk.mark("Not ready")) } }
            td { (link(fields.reference("", target.json(), target.name()), target.name())) }
        }
    } };
    let content = html! {
        (grid("Endpoints", &[("Address", ""), ("Ports", ""), ("State", ""), ("Target", "")], &rows))
        @if found.objects.len() > MAX_ENDPOINTS { p.muted { "And " (number(found.objects.len() - MAX_ENDPOINTS)) " more." } }
    };
    section("Endpoints", &found, content)
}

async fn ingress(subject: &Subject<'_>) -> Html {
    let spec = subject.object.cast::<Ingress>().spec();
    let mut routes: Vec<(&str, &str, &IngressBackend)> = Vec::new();
    for rule in spec.rules() {
        let host = if rule.host().is_empty() { "*" } else { rule.host() };
        routes.extend(rule.http().paths().iter().map(|path| (host, path.path(), path.backend())));
    }
    routes.extend(spec.default_backend().present().map(|backend| ("*", "(default)", backend)));

    let names: BTreeSet<&str> =
        routes.iter().filter_map(|(_, _, backend)| Some(backend.service().present()?.name())).collect();
    let mut services = Vec::new();
    for name in names.into_iter().take(MAX_BACKENDS) {
        services.push((name, endpoints(subject, name).await));
    }

    let addresses = |name: &str| {
        let Some((_, found)) = services.iter().find(|(known, _)| *known == name) else {
            return html! { span.muted { "not looked up" } };
        };
        let ready: Vec<&str> =
            found.objects.iter().filter(|one| one.is_ready()).map(ServiceEndpoint::address).collect();
        html! {
            @if let Some(gap) = &found.gap { span.muted { (gap) } }
            @else if ready.is_empty() { (StatusLevel::Risk.mark("None is ready")) }
            @else { (ready[..ready.len().min(MAX_OF_BACKEND)].join(", ")) @if ready.len() > MAX_OF_BACKEND { " and " (ready.len() - MAX_OF_BACKEND) " more" } }
        }
    };
    let rows = html! { @for (host, path, backend) in &routes {
        @let name = backend.service().name();
        @let port = backend.service().port();
        tr {
            td { (host) } td { (path) }
            td {
                @if name.is_empty() { (backend.resource().kind()) " " (backend.resource().name()) }
                @else { (link(subject.request.link("", "services", subject.namespace, name), name)) ":" @if port.number() != 0 { (port.number()) } (port.name()) }
            }
            td { (addresses(name)) }
        }
    } };
    html! { h2 { "Routes" } (grid("Routes", &[("Host", ""), ("Path", ""), ("Backend", ""), ("Endpoints", "")], &rows)) }
}

async fn jobs(subject: &Subject<'_>) -> Html {
    let request = subject.request;
    let Some(resource) = request.resources.find("batch", "jobs") else { return html! {} };
    let Some(table) = request.table_in("batch", "jobs", subject.namespace).await else { return html! {} };
    let jobs = table.read();
    let uid = subject.object.metadata().uid();
    let rows: Vec<_> = jobs
        .in_namespace(subject.namespace)
        .filter(|row| row.owner.as_ref().is_some_and(|owner| owner.uid == uid))
        .take(lookup::MAX_OBJECTS)
        .collect();
    let grid = Grid::plain(resource, &jobs.columns);
    let missing = jobs.gap("Jobs");
    html! {
        h2 { "Jobs" }
        (gap(missing.as_deref()))
        @if !rows.is_empty() { (grid.html(request, &rows)) } @else if missing.is_none() { p.empty { "There are none." } }
    }
}

fn signing_request(subject: &Subject, fields: &Fields) -> Html {
    let pem = secret_bytes(subject.object.cast::<CertificateSigningRequest>().spec().request());
    let request = match CertificateRequest::from_pem(&pem) {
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
