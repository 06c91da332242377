//! One request from its user to its response: audit, impersonation, authorization, body, seats, handler.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::Either;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use kelson_generic::flow::FlowClass;
use kelson_generic::traces;
use kelson_wire::kube::{AuthorizeAsUpdate, Body, full};
use kelson_wire::{debug_pages, panics};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::body::RequestBody;
use super::delivery::Delivery;
use super::discovery::Sources;
use super::metrics::{Outcome, RequestLabels};
use super::presentation::{self, Presentation};
use super::{ServerState, diagnosis, fairness, health, offload, recovery, spans};
use crate::aggregator::{self, ForwardedRequest};
use crate::audit::{AUDIT_ID, AuditTrail, identify};
use crate::auth::OutdatedToken;
use crate::auth::impersonation::{self, Impersonated};
use crate::auth::request::attributes;
use crate::handlers::dispatch;
use crate::interceptor::{self, ApiFailure, InterceptedRequest, RejectedRequest};
use crate::registry::{Catalog, ObjectType, Subresource};
use crate::request::info::{RequestInfo, Span};
use crate::request::negotiation::{Encoding, Form, Offer};
use crate::request::notes::Notes;
use crate::request::path::DecodedPath;
use crate::request::route::{Route, Target};
use crate::request::{ApiRequest, negotiation, unicode, waits};
use crate::status::{ApiResult, FailureClass, StatusError, json};
use crate::{User, version};

/// Answers a request of an authenticated user. `internal`: whether the caller is a part of this process.
pub async fn answer(
    gateway: &Arc<ServerState>,
    sender: &User,
    mut parts: Parts,
    body: RequestBody,
    internal: bool,
) -> Response<Body> {
    let started = Instant::now();
    let catalog = gateway.cluster.catalog.load_full();
    let uri = parts.uri.clone();
    let path = DecodedPath::new(uri.path());
    let mut info = RequestInfo::new(&catalog, &parts.method, &path, uri.query());
    if let Route::Resource(Target { served, .. }) = &info.route
        && (served.is_disabled && !internal || gateway.aggregator.is_hidden(&catalog, &served.resource))
    {
        info.route = Route::Unknown;
    }
    let label = RequestLabels::of(&parts, &info);
    let own_path = info.own_path();
    let has_secrets = info.has_secrets();
    let audit_id = (!internal).then(|| identify(&mut parts.headers));
    let tracer = gateway.tracer.as_deref().filter(|_| !internal);
    let span = tracer.and_then(|tracer| spans::of_request(tracer, sender, &parts, &info));
    let trail = gateway.audit.as_ref().and_then(|audit| AuditTrail::begin(audit, sender, &parts, &info));
    let wishes = Presentation::of(&parts.headers, &info, &gateway.cluster.config.features);
    let deadline = started + gateway.cluster.config.request_timeout;
    let budgets = (!internal).then_some(&gateway.responses);
    let delivery = Delivery::new(budgets, gateway.cluster.config.request_timeout, info.span());
    let mut exchange = Exchange {
        gateway,
        catalog: &catalog,
        sender,
        parts,
        internal,
        deadline,
        notes: Notes::default(),
        trail,
        is_authorized: false,
        class: None,
        impersonated_name: None,
        permit: None,
        delivery,
    };
    if let Some(token) = exchange.parts.extensions.get::<OutdatedToken>() {
        token.report(&exchange.notes);
    }
    let features = gateway.cluster.config.features;
    let (answered, waited) = {
        let run = pin!(features.scope(exchange.run(info, body)));
        let run = pin!(traces::within(span.as_ref(), run));
        waits::measure(pin!(panics::catch_future(recovery::COMPONENT, run))).await
    };
    let answered = answered.unwrap_or_else(|_| {
        tracing::error!(user = sender.name, path = own_path, "a request met a fault in Kelson; please report it");
        exchange.trail.iter_mut().for_each(AuditTrail::set_panicked);
        Err(recovery::failure())
    });
    let (mut response, mut failure) = match answered {
        Ok(response) => (response.map(recovery::guard), None),
        Err(failure) => {
            exchange.log_failure(own_path, has_secrets, &failure);
            exchange.delivery.span = Span::Document;
            (failure.response(), Some(failure))
        }
    };
    exchange.delivery.permit = exchange.permit.take();
    let user = exchange.impersonated_name.as_deref().unwrap_or(&sender.name);
    let is_repeatable = exchange.parts.method == Method::GET || failure.as_ref().is_some_and(is_refusal);
    if let Err(refusal) = exchange.delivery.charge(user, response.body(), is_repeatable) {
        response = refusal.response();
        failure = Some(refusal);
    }
    let headers = response.headers_mut();
    exchange.notes.write_headers(headers);
    exchange.class.iter().for_each(|class| class.write_headers(headers));
    headers.extend(audit_id.map(|id| (AUDIT_ID, id)));
    headers.entry(header::CONTENT_TYPE).or_insert(HeaderValue::from_static("application/json"));
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-cache, private"));
    let status = response.status();
    let is_terminated = failure.as_ref().and_then(StatusError::class) == Some(FailureClass::Terminated);
    let size_label = label.of_size();
    gateway.metrics.observe(label, Outcome { status, took: started.elapsed(), waited, is_terminated });
    if exchange.parts.method == Method::HEAD {
        *response.body_mut() = full(Bytes::new());
    }
    let is_failure = failure.is_some();
    if let Some(trail) = exchange.trail {
        response = Box::pin(trail.finish(response, failure, &exchange.notes, &gateway.offload)).await;
    }
    if is_terminated && status == StatusCode::GATEWAY_TIMEOUT {
        // As in kube-apiserver. Go clients then report the timeout in their own words.
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    } else if is_failure {
        response = Box::pin(presentation::encoded(&exchange.parts.headers, response)).await;
    }
    let mut response = wishes.apply(exchange.delivery.attach(user, response, exchange.deadline), is_failure);
    if let Some(span) = span {
        response = spans::finish(span, response);
    }
    match size_label {
        Some(label) => response.map(|body| gateway.metrics.sizes.measure(label, body)),
        None => response,
    }
}

/// The state of a request that outlives its handler.
struct Exchange<'a> {
    gateway: &'a ServerState,
    catalog: &'a Arc<Catalog>,
    /// The authenticated user, before impersonation.
    sender: &'a User,
    parts: Parts,
    internal: bool,
    /// For the body and, unless the request is long-running, for the handler and for sending the response.
    deadline: Instant,
    notes: Notes,
    trail: Option<AuditTrail>,
    is_authorized: bool,
    /// `None` unless Priority and Fairness applies.
    class: Option<Arc<FlowClass>>,
    impersonated_name: Option<String>,
    /// Passed on to the delivery after the handler.
    permit: Option<OwnedSemaphorePermit>,
    delivery: Delivery<'a>,
}

impl Exchange<'_> {
    async fn run(&mut self, info: RequestInfo<'_>, body: RequestBody) -> ApiResult<Response<Body>> {
        let gateway = self.gateway;
        let sender = self.sender;
        if let Some(trail) = &mut self.trail {
            Box::pin(trail.confirm_start()).await?;
        }
        if self.delivery.span == Span::Document
            && let Some(timeout) = info.query.timeout()?
        {
            self.deadline -= gateway.cluster.config.request_timeout.saturating_sub(timeout);
        }
        let impersonated = self.impersonate(&info).await?;
        let user = impersonated.as_ref().map_or(sender, |impersonated| &impersonated.user);
        let flow = gateway.flow.as_ref().filter(|_| !self.internal);
        self.class = flow.and_then(|flow| fairness::classify(flow, user, &info));
        // Seats limit the calls to a webhook. Without one they are taken later, so that a slow upload holds none.
        if gateway.access.authorizer.has_webhook() {
            self.take_seat(user, &info).await?;
        }
        self.authorize(user, &info).await.map_err(|failure| self.reject(user, &info, failure))?;
        let mut reservation = gateway.bodies.reservation(&sender.name);
        let body = if takes_body(&info) {
            body.read(&mut reservation, self.deadline).await?
        } else {
            drop(body);
            // A server that the request is passed on to must not wait for the body.
            self.parts.headers.remove(header::CONTENT_LENGTH);
            Bytes::new()
        };
        self.take_seat(user, &info).await?;
        let is_handled = matches!(info.route, Route::Resource(_) | Route::Bindings(_));
        let span = if is_handled && !self.internal { spans::of_handler(&self.parts, &info) } else { None };
        let target = match info.route {
            Route::Resource(target) => target,
            Route::Bindings(namespace) if !gateway.cluster.core.pods.is_disabled => Target {
                served: gateway.cluster.core.pods.clone(),
                namespace,
                name: String::new(),
                subresource: Some(Subresource::Binding),
                proxy_path: String::new(),
            },
            _ if self.delivery.span != Span::Document => return Box::pin(self.answer_path(user, info, &body)).await,
            _ => {
                let answered = tokio::time::timeout_at(self.deadline, Box::pin(self.answer_path(user, info, &body)));
                return answered.await.unwrap_or_else(|_| Err(StatusError::timeout()));
            }
        };
        let has_protobuf = matches!(target.served.resource.object, ObjectType::BuiltIn(_));
        let parts = &self.parts;
        let internal = self.internal;
        let is_reply =
            matches!(target.subresource, Some(Subresource::Binding | Subresource::Eviction | Subresource::Token));
        let table = !is_reply && target.served.resource.allows("get");
        let offer = Offer { protobuf: has_protobuf, table, metadata: true };
        let mut accept = match negotiation::accept(&parts.headers, offer) {
            // What another server sends has a media type of its own.
            Err(_) if target.subresource.is_some_and(|sub| sub.is_stream() && sub != Subresource::Log) => {
                negotiation::accept(&HeaderMap::new(), Offer::PLAIN)?
            }
            accept => accept?,
        };
        if crate::handlers::node_view::applies(&gateway.cluster, user, &target) {
            accept.form = Form::NodeView;
        }
        let sends_object =
            matches!(info.verb, "create" | "update") && !target.subresource.is_some_and(Subresource::is_stream);
        if sends_object
            && !has_protobuf
            && matches!(negotiation::encoding(&parts.headers), Err(_) | Ok(Encoding::Protobuf))
        {
            return Err(StatusError::unsupported_media(
                "the body of the request was in an unknown format - accepted media types include: application/json, \
                 application/yaml",
            ));
        }
        let is_parsed = !internal && !target.subresource.is_some_and(Subresource::is_stream);
        let body = if is_parsed { as_unicode(&parts.headers, body, gateway.cluster.config.max_body)? } else { body };
        let verb = info.verb;
        let request = ApiRequest {
            cluster: &gateway.cluster,
            access: &gateway.access,
            admission: &gateway.admission,
            aggregator: &gateway.aggregator,
            dispatch: dispatch::run_nested,
            user,
            verb,
            target,
            query: info.query,
            accept,
            parts,
            body: &body,
            internal,
            notes: &self.notes,
            deadline: self.deadline,
        };
        let is_long = offload::is_long(&request);
        self.delivery.is_bulk = is_long && offload::is_bulk(&request);
        let has_seat = self.delivery.seat.is_some();
        let trail = &mut self.trail;
        let permit = &mut self.permit;
        let delivery = &mut self.delivery;
        let work = pin!(async {
            if let Some(trail) = trail {
                trail.add_request(&request);
            }
            if is_long || matches!(request.target.subresource, Some(Subresource::Log | Subresource::Proxy)) {
                Box::pin(delivery.wait_for_room(&user.name)).await?;
            }
            let response = match &gateway.interceptor {
                Some(hook) if hook.selects(InterceptedRequest(&request)) => interceptor::run(&**hook, &request).await?,
                _ => dispatch::run(&request).await?,
            };
            if let Some(recent) = gateway.recent_requests.as_ref().filter(|_| !internal) {
                recent.record(&request);
            }
            Ok(response)
        });
        let work = pin!(traces::within(span.as_ref(), work));
        let work = if request.target.served.needs_webhook() {
            Either::Left(Box::pin(offload::run_with_webhook(is_long, work)))
        } else if is_long && !internal {
            Either::Right(Either::Left(Box::pin(gateway.offload.respond(&user.name, verb == "list", work))))
        } else {
            Either::Right(Either::Right(gateway.offload.run(is_long, work)))
        };
        if dispatch::is_long_running(&request) {
            return work.await;
        }
        let limited = async {
            *permit = if has_seat { None } else { Some(gateway.limits.acquire(&parts.method).await?) };
            work.await
        };
        tokio::time::timeout_at(request.deadline, limited).await.unwrap_or_else(|_| Err(StatusError::timeout()))
    }

    /// The user on whose behalf the request is sent, if there is one.
    async fn impersonate(&mut self, info: &RequestInfo<'_>) -> ApiResult<Option<Impersonated>> {
        let Some(wanted) = impersonation::take_user(&mut self.parts.headers)? else { return Ok(None) };
        let authorizer = &*self.gateway.access.authorizer;
        let asked = attributes(self.sender, info);
        let impersonated = Box::pin(impersonation::impersonate(authorizer, &asked, &wanted)).await?;
        self.trail.iter_mut().for_each(|trail| trail.set_impersonated(&impersonated));
        self.impersonated_name = Some(impersonated.user.name.to_string());
        Ok(Some(impersonated))
    }

    /// Checks the rights of the user that the request is served as.
    async fn authorize(&mut self, user: &User, info: &RequestInfo<'_>) -> ApiResult<()> {
        let mut asked = attributes(user, info);
        if asked.verb == "patch" && self.parts.extensions.get::<AuthorizeAsUpdate>().is_some() {
            asked.verb = "update";
        }
        let verdict = self.gateway.access.authorizer.evaluate(&asked, self.trail.is_some()).await;
        self.trail.iter_mut().for_each(|trail| trail.set_verdict(&verdict));
        self.is_authorized = verdict.allowed;
        match verdict.allowed {
            true => Ok(()),
            false if verdict.error.is_empty() => Err(StatusError::access_denied(&asked, &verdict.reason)),
            false => Err(StatusError::internal(verdict.error)),
        }
    }

    /// Shows the interceptor a failure that keeps a request from its handler, and returns that failure.
    fn reject(&self, user: &User, info: &RequestInfo<'_>, failure: StatusError) -> StatusError {
        let (Some(interceptor), Some(path)) = (&self.gateway.interceptor, &info.resource) else { return failure };
        let request = RejectedRequest {
            user,
            verb: info.verb,
            group: path.group,
            resource: path.resource,
            subresource: path.subresource,
            namespace: path.namespace,
            name: path.name,
            failure: ApiFailure(failure),
        };
        interceptor.observe_rejection(&request);
        request.failure.0
    }

    /// Waits for the seats of the request, unless it has them or needs none.
    async fn take_seat(&mut self, user: &User, info: &RequestInfo<'_>) -> ApiResult<()> {
        let (Some(flow), Some(class), None) = (&self.gateway.flow, &self.class, &self.delivery.seat) else {
            return Ok(());
        };
        let timeout = self.gateway.cluster.config.request_timeout;
        self.delivery.seat = Some(fairness::take_seat(flow, class, user, info, timeout).await?);
        Ok(())
    }

    /// Answers a path that is no resource of the catalog.
    async fn answer_path(&mut self, user: &User, info: RequestInfo<'_>, body: &Bytes) -> ApiResult<Response<Body>> {
        let gateway = self.gateway;
        let catalog = self.catalog;
        let parts = &self.parts;
        if let Some(api) = gateway.aggregator.route(catalog, &info) {
            let request = ForwardedRequest { user, parts, body, info: &info };
            return aggregator::forward(&gateway.cluster, &gateway.aggregator, &api, request).await;
        }
        let request = ForwardedRequest { user, parts, body, info: &info };
        if !self.internal
            && let Some(answer) = gateway.peers.forward(&gateway.cluster, catalog, request).await
        {
            return answer;
        }
        if let (Some(interceptor), Route::Unknown, None) = (&gateway.interceptor, &info.route, &info.resource)
            && let Some(answered) = interceptor.answer_path(user, parts).await
        {
            return answered.map_err(|failure| failure.0);
        }
        match info.route {
            Route::DebugPage if debug_pages::is_served(parts.uri.path()) => {
                Ok(debug_pages::call(&parts.method, &parts.uri, body.clone()).await.map(full))
            }
            Route::Unknown | Route::DebugPage => Err(self.reject(user, &info, StatusError::no_such_path())),
            _ if !matches!(parts.method, Method::GET | Method::HEAD) => Err(StatusError::method_not_allowed()),
            Route::Health => Ok(health::answer(gateway, info.path, &info.query).await),
            Route::Version => Ok(json(version::document(&gateway.cluster.config))),
            Route::OpenIdConfiguration | Route::OpenIdKeys => openid(gateway, &info.route),
            Route::UpgradeCheck => diagnosis::check_upgrade(gateway, user, &info).await,
            Route::Diagnosis => diagnosis::answer(gateway, &info, parts).await,
            Route::OpenApiV2 | Route::OpenApiV3(_) => {
                let document = async {
                    gateway.openapi.handle(&gateway.cluster.config, catalog, &gateway.aggregator.apis(), &info, parts)
                };
                gateway.offload.run(true, pin!(document)).await
            }
            other => {
                let sources = Sources { catalog, apis: &gateway.aggregator.apis(), peers: &gateway.peers.known() };
                let document =
                    gateway.discovery.answer(&gateway.cluster.config, sources, other, &parts.headers, self.internal)?;
                Ok(presentation::encoded(&parts.headers, document).await)
            }
        }
    }

    /// Logs a refusal. Those that clients meet in ordinary operation are left out: objects that are gone or changed
    /// meanwhile, expired lists, and disruption budgets. Messages of handlers and webhooks about a client's mistake
    /// quote its objects, so only their reason is logged.
    fn log_failure(&self, path: &str, has_secrets: bool, failure: &StatusError) {
        let user = &*self.sender.name;
        let verb = self.parts.method.as_str();
        let is_safe = !self.is_authorized || (failure.code().is_server_error() && !has_secrets);
        let message = if is_safe { failure.message() } else { failure.reason() };
        match failure.code().as_u16() {
            404 | 409 | 410 | 429 => {}
            code @ 500.. => tracing::warn!(user, verb, path, code, message, "request failed"),
            code => tracing::info!(user, verb, path, code, message, "request refused"),
        }
    }
}

/// Whether a failure leaves no doubt that the request had no effect.
fn is_refusal(failure: &StatusError) -> bool {
    failure.code().is_client_error()
}

/// Whether the handler, or the server that the request is passed on to, reads a body.
fn takes_body(info: &RequestInfo<'_>) -> bool {
    if matches!(info.route, Route::DebugPage) {
        return info.verb == "put";
    }
    info.resource.is_some_and(|path| path.subresource == "proxy" || !matches!(info.verb, "get" | "list" | "watch"))
}

/// An object or a patch in JSON as Go reads it. Other bodies stay as they are.
///
/// # Errors
/// 413 if the replacements make it longer than `limit` bytes.
fn as_unicode(headers: &HeaderMap, body: Bytes, limit: usize) -> ApiResult<Bytes> {
    let media_type = negotiation::content_type(headers);
    let is_json = matches!(media_type, "" | "application/json") || media_type.ends_with("+json");
    match is_json.then(|| unicode::repaired(&body)).flatten() {
        Some(repaired) if repaired.len() > limit => Err(StatusError::too_large_body(limit)),
        repaired => Ok(repaired.unwrap_or(body)),
    }
}

/// The documents with which others verify tokens of service accounts.
fn openid(gateway: &ServerState, route: &Route) -> ApiResult<Response<Body>> {
    let tokens = gateway.access.authenticator.service_accounts.as_ref();
    let discovery = tokens.and_then(|tokens| tokens.discovery(&gateway.cluster.config.authentication));
    let discovery = discovery.ok_or_else(StatusError::no_such_path)?;
    Ok(match route {
        Route::OpenIdKeys => discovery.keys(),
        _ => discovery.configuration(gateway.cluster.config.advertise),
    })
}
