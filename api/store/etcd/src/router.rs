//! Selects the service for a request.

use std::sync::Arc;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, Method, Request, Response};
use kelson_wire::pb::etcdserverpb::kv_server::KvServer;
use kelson_wire::pb::etcdserverpb::lease_server::LeaseServer;
use kelson_wire::pb::etcdserverpb::watch_server::WatchServer;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Code, Status};
use tower_service::Service;

use crate::cold_services::{ColdMethod, ColdServices, RawCodec};
use crate::context::Context;
use crate::endpoints::{access_control, peers, response};
use crate::gateway::Gateway;
use crate::grpc::body::{CountedRequest, CountedResponse, RequestBody};
use crate::grpc::encoded_body::EncodedBody;
use crate::grpc::send_budget::SendPermit;
use crate::grpc::{compression, deadline};
use crate::kv::KvService;
use crate::lease::LeaseService;
use crate::listener::Serves;
use crate::server::BrowserFilter;
use crate::tls::PeerCertificates;
use crate::watch::WatchService;
use crate::{Error, endpoints, methods, rpc_errors};

/// All services of a port.
pub(crate) struct Router {
    context: Arc<Context>,
    /// Set if the port refuses web pages, whatever the options allow.
    pub(crate) browsers: Option<BrowserFilter>,
    gateway: Gateway,
    /// KV service for calls that bypass tonic.
    pub(crate) kv_service: KvService,
    kv: KvServer<KvService>,
    watch: WatchServer<WatchService>,
    lease: LeaseServer<LeaseService>,
    cold: Arc<ColdServices>,
}

impl Router {
    /// # Errors
    /// [`Error::Gateway`] if the built-in descriptors are incomplete, which is a bug.
    pub(crate) fn new(context: Arc<Context>) -> Result<Self, Error> {
        let most = context.options.max_message_bytes();
        // tonic sets no limit for responses: their size follows from the request.
        Ok(Self {
            browsers: None,
            gateway: Gateway::new(most).map_err(Error::Gateway)?,
            kv_service: KvService::new(context.clone()),
            kv: KvServer::new(KvService::new(context.clone())).max_decoding_message_size(most),
            watch: WatchServer::new(WatchService { context: context.clone() }).max_decoding_message_size(most),
            lease: LeaseServer::new(LeaseService::new(context.clone())).max_decoding_message_size(most),
            cold: Arc::new(ColdServices::new(&context)),
            context,
        })
    }

    pub(crate) fn context(&self) -> &Context {
        &self.context
    }

    /// Handles one request on a listener with the endpoints `serves`. Errors become responses. `is_encrypted`: whether
    /// the connection uses TLS.
    pub(crate) async fn route(
        &self,
        serves: Serves,
        is_encrypted: bool,
        request: Request<RequestBody>,
    ) -> Response<Body> {
        if let Some(refused) = self.refuse_browser(&request) {
            return refused;
        }
        match serves {
            Serves::Everything => {}
            Serves::Grpc if is_grpc(request.headers()) => {}
            Serves::Grpc => return response::not_grpc(),
            Serves::Http => return self.serve_http(is_encrypted, request).await,
            Serves::Metrics => return endpoints::metrics(&self.context, &request.map(drop)).await,
            Serves::Peers => return peers::serve(&self.context, request).await,
        }
        let method = methods::method_index(request.uri().path());
        if method.is_some() || is_grpc(request.headers()) {
            return self.serve_grpc(method, request).await;
        }
        self.serve_http(is_encrypted, request).await
    }

    /// Whether the client has a certificate with a name, which the gateway ignores, while auth is enabled.
    pub(crate) fn ignores_certificate<B>(&self, request: &Request<B>) -> bool {
        let peer = request.extensions().get::<PeerCertificates>();
        let named = peer.is_some_and(|peer| peer.common_name().is_some_and(|name| !name.is_empty()));
        named && self.context.node.reader().auth_enabled()
    }

    /// Whether a path belongs to the JSON gateway.
    pub(crate) fn is_gateway_path(&self, path: &str) -> bool {
        self.context.options.gateway && (path.starts_with("/v3/") || path.starts_with("/v3beta/"))
    }

    pub(crate) fn gateway(&self) -> &Gateway {
        &self.gateway
    }

    /// Refuses a request of a web page, if the port serves none.
    pub(crate) fn refuse_browser<B>(&self, request: &Request<B>) -> Option<Response<Body>> {
        let browsers = self.browsers.as_ref()?;
        browsers.refuse(request, request.method() == Method::POST && is_grpc(request.headers()))
    }

    /// Refuses a request for a host that is not allowed.
    pub(crate) fn refuse_host<B>(&self, is_encrypted: bool, request: &Request<B>) -> Option<Response<Body>> {
        if is_encrypted { None } else { access_control::refuse_host(&self.context.options.allowed_hosts, request) }
    }

    /// Handles requests that are not gRPC.
    async fn serve_http(&self, is_encrypted: bool, request: Request<RequestBody>) -> Response<Body> {
        if let Some(refused) = self.refuse_host(is_encrypted, &request) {
            return refused;
        }
        let origin = access_control::allowed_origin(&self.context.options.allowed_origins, request.headers());
        let mut response = if request.method() == Method::OPTIONS {
            Response::default()
        } else if self.is_gateway_path(request.uri().path()) {
            self.gateway.serve(self, request).await
        } else {
            endpoints::serve(&self.context, &request.map(drop)).await
        };
        if let Some(origin) = origin.filter(|_| self.browsers.is_none()) {
            access_control::allow_origin(&mut response, origin);
        }
        response
    }

    /// Handles a gRPC request. `method`: index in [`methods::METHODS`]; `None` for an unknown method.
    pub(crate) async fn serve_grpc(&self, method: Option<usize>, mut request: Request<RequestBody>) -> Response<Body> {
        let mut path = request.uri().path().splitn(3, '/').skip(1);
        let service = path.next().unwrap_or_default();
        let name = path.next().unwrap_or_default();
        let Some(method) = method else {
            return Status::unimplemented(match methods::is_service(service) {
                true => format!("unknown method {name} for service {service}"),
                false => format!("unknown service {service}"),
            })
            .into_http();
        };
        if !matches!(
            (service, name),
            ("etcdserverpb.KV", "Range") | ("etcdserverpb.Maintenance", "Status" | "Snapshot")
        ) && service.starts_with("etcdserverpb.")
            && let Err(refused) = self.context.check_learner()
        {
            return refused.into_http();
        }
        let deadline = match deadline::of(request.headers()) {
            Ok(deadline) => deadline,
            Err(refused) => return *refused,
        };
        if deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            return deadline::exceeded().into_http();
        }
        let is_compressed = match compression::take(request.headers_mut()) {
            Ok(is_compressed) => is_compressed,
            Err(refused) => return *refused,
        };
        let most = self.context.options.max_message_bytes();
        if is_compressed {
            request = request.map(|source| compression::decompress(source, most));
        }
        let (service, name, ..) = methods::METHODS[method];
        let call = Arc::new(self.context.metrics.call(method));
        let request = request.map(|source| CountedRequest::new(source, call.clone()));
        let answering = async {
            match service {
                "etcdserverpb.KV" => self.kv.clone().call(request).await,
                "etcdserverpb.Watch" => self.watch.clone().call(request).await,
                "etcdserverpb.Lease" => self.lease.clone().call(request).await,
                _ => {
                    let method = ColdMethod { services: self.cold.clone(), name };
                    let mut grpc = Grpc::new(RawCodec).max_decoding_message_size(most);
                    // Boxed, so that the futures of the other calls stay small.
                    Ok(Box::pin(grpc.server_streaming(method, request)).await)
                }
            }
        };
        let response = match deadline {
            None => answering.await,
            Some(deadline) => match tokio::time::timeout_at(deadline, answering).await {
                Ok(response) => response,
                Err(_) => Ok(deadline::exceeded().into_http()),
            },
        };
        let mut response = translate_decode_error(response.unwrap_or_else(|never| match never {}));
        if let Some(body) = EncodedBody::detach(&mut response) {
            *response.body_mut() = body;
        }
        if let Some(permit) = response.extensions().get::<Arc<SendPermit>>().cloned() {
            response = response.map(|body| permit.hold_with(body));
        }
        call.record_status(response.headers());
        let response = response.map(|body| Body::new(CountedResponse::new(body, call, deadline)));
        if is_compressed { compression::compress(response) } else { response }
    }
}

pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Converts tonic's errors for unreadable messages to those of Go's gRPC library.
fn translate_decode_error(response: Response<Body>) -> Response<Body> {
    match Status::from_header_map(response.headers()) {
        Some(status) if matches!(status.code(), Code::OutOfRange | Code::Internal) => {
            rpc_errors::from_decoding(status).into_http()
        }
        _ => response,
    }
}
