//! The spans of a traced request, with the names and attributes that kube-apiserver gives them.

use std::net::SocketAddr;

use http::request::Parts;
use http::{HeaderName, Response, header};
use http_body_util::BodyExt;
use kelson_generic::traces::{Span, SpanKind, Tracer};
use kelson_wire::kube::Body;

use crate::User;
use crate::audit::AUDIT_ID;
use crate::request::info::RequestInfo;

/// Members of these groups can have their requests traced.
const TRUSTED_GROUPS: [&str; 2] = ["system:masters", "system:monitoring"];

/// The span of a whole request, if it is sampled. It has no query, which can hold the arguments of a command.
pub fn of_request(tracer: &Tracer, sender: &User, parts: &Parts, info: &RequestInfo<'_>) -> Option<Span> {
    let is_trusted = TRUSTED_GROUPS.iter().any(|group| sender.is_in(group));
    let mut span = tracer.start(&parts.headers, is_trusted, || request_name(parts, info))?;
    span.set("http.request.method", parts.method.as_str());
    span.set("url.scheme", "https");
    span.set("url.path", info.own_path());
    span.set("client.address", &client(parts));
    span.set("user_agent.original", text_of(parts, &header::USER_AGENT));
    span.set("audit-id", text_of(parts, &AUDIT_ID));
    Some(span)
}

/// The span of a handler, which begins after the request is authorized and has its seat.
pub fn of_handler(parts: &Parts, info: &RequestInfo<'_>) -> Option<Span> {
    let name = || match info.verb {
        "create" => "Create",
        "get" => "Get",
        "list" => "List",
        "watch" if info.query.flag("sendInitialEvents") => "WatchList",
        "watch" => "Watch",
        "update" => "Update",
        "patch" => "Patch",
        _ => "Delete",
    };
    let mut span = Span::child(SpanKind::Internal, || name().into())?;
    span.set("url", info.own_path());
    span.set("client", &client(parts));
    span.set("protocol", &format!("{:?}", parts.version));
    for name in [header::USER_AGENT, header::ACCEPT, AUDIT_ID] {
        span.set(name.as_str(), text_of(parts, &name));
    }
    Some(span)
}

/// Ends the span of a request with the body of its response.
pub fn finish(mut span: Span, response: Response<Body>) -> Response<Body> {
    span.set_status(response.status());
    // Of the adapters that can hold a value, only this one keeps the length of the body.
    let holder = move |error| {
        span.fail();
        error
    };
    response.map(|body| body.map_err(holder).boxed_unsync())
}

/// The method, and the path without the names of objects.
fn request_name(parts: &Parts, info: &RequestInfo<'_>) -> String {
    let Some(path) = &info.resource else { return parts.method.to_string() };
    let segments = [
        if path.group.is_empty() { "api" } else { "apis" },
        path.group,
        path.version,
        if path.namespace.is_empty() { "" } else { "namespaces/{:namespace}" },
        path.resource,
        if path.name.is_empty() { "" } else { "{:name}" },
        path.subresource,
    ];
    let segments: Vec<&str> = segments.into_iter().filter(|segment| !segment.is_empty()).collect();
    format!("{} /{}", parts.method, segments.join("/"))
}

fn client(parts: &Parts) -> String {
    parts.extensions.get::<SocketAddr>().map(|peer| peer.ip().to_canonical().to_string()).unwrap_or_default()
}

fn text_of<'a>(parts: &'a Parts, name: &HeaderName) -> &'a str {
    parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
