//! The operator's `HTTP_PROXY`, through which names and addresses of Services and pods lead to simulated pods.
//!
//! Requests go only to the subresource `proxy` of this cluster's pods and Services, and never to another host.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context, Error, Result, anyhow, ensure};
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use kelson_common::tasks::Tasks;
use kelson_objects::core::{Pod, Service};
use kelson_objects::meta::ObjectMeta;
use kelson_wire::kube::{Body, Client, Gvr, ListParams, Transport, full};
use kelson_wire::serve::{ConnectionLimits, Listener, ResponseFuture};
use tokio::net::TcpListener;

const MAX_CONNECTIONS: usize = 256;
/// Longest body of a request, in bytes.
const MAX_BODY: usize = 16 << 20;

struct Proxy {
    transport: Arc<dyn Transport>,
    client: Client,
    /// That of the operator, for names without one.
    namespace: String,
}

/// Starts the proxy, and returns the variables that direct a program to it.
pub(super) fn start(
    socket: TcpListener,
    transport: Arc<dyn Transport>,
    namespace: &str,
    tasks: &mut Tasks,
) -> Result<Vec<(String, String)>> {
    let url = format!("http://{}", socket.local_addr()?);
    let client = Client::new(transport.clone(), "kelson-check");
    let proxy = Arc::new(Proxy { transport, client, namespace: namespace.into() });
    let stop = tasks.token();
    let serving = Listener::new(socket, MAX_CONNECTIONS).serve(move |stream, _| {
        let proxy = proxy.clone();
        let service = move |request| -> ResponseFuture { Box::pin(proxy.clone().respond(request)) };
        ConnectionLimits::default().serve_http1(stream, service, stop.clone())
    });
    tasks.start("HTTP proxy", async move {
        serving.await;
        anyhow::Ok(())
    });

    let direct = "localhost,127.0.0.1";
    let variables = [("HTTP_PROXY", &*url), ("http_proxy", &*url), ("NO_PROXY", direct), ("no_proxy", direct)];
    Ok(variables.map(|(name, value)| (name.into(), value.into())).into())
}

fn limited(body: Body) -> Body {
    Limited::new(body, MAX_BODY).boxed_unsync()
}

impl Proxy {
    async fn respond(self: Arc<Self>, request: Request<Body>) -> Response<Body> {
        self.forward(request).await.unwrap_or_else(|error| {
            let mut response = Response::new(full(format!("kelson check: {error:#}\n")));
            *response.status_mut() = StatusCode::BAD_GATEWAY;
            response
        })
    }

    async fn forward(&self, request: Request<Body>) -> Result<Response<Body>> {
        let (parts, body) = request.into_parts();
        let host = parts.uri.host().filter(|_| parts.uri.scheme_str() == Some("http"));
        let host = host.context("only plain HTTP reaches simulated pods")?;
        ensure!(!parts.uri.path().split('/').any(|segment| segment == ".."), "a path must not have `..`");

        let (gvr, metadata) = self.find(host).await?;
        let target = format!("{}:{}", metadata.name(), parts.uri.port_u16().unwrap_or(80));
        let rest = parts.uri.path_and_query().map_or("/", |rest| rest.as_str());
        let path = format!("{}{rest}", gvr.path(metadata.namespace(), &target, "proxy"));

        let mut forwarded = Request::builder().method(parts.method.clone()).uri(path);
        for name in [header::ACCEPT, header::CONTENT_TYPE] {
            if let Some(value) = parts.headers.get(&name) {
                forwarded = forwarded.header(name, value.clone());
            }
        }
        let body = limited(body).collect().await.map_err(Error::from_boxed)?.to_bytes();
        self.transport.call(forwarded.body(body)?).await.map_err(Error::from_boxed)
    }

    /// The Service or pod with an address or a name of the cluster's DNS.
    async fn find(&self, host: &str) -> Result<(Gvr, ObjectMeta)> {
        let all = ListParams::default();
        let services = self.client.list::<Service>(&Gvr::SERVICES, "", &all).await?.items;
        let is_service = |service: &&Service| {
            service.spec().cluster_ip() == host || self.is_name(host, service.metadata().name(), service.metadata())
        };
        if let Some(service) = services.iter().find(is_service) {
            return Ok((Gvr::SERVICES, service.metadata().clone()));
        }

        let pods = self.client.list::<Pod>(&Gvr::PODS, "", &all).await?.items;
        let is_pod = |pod: &&Pod| {
            let name = format!("{}.{}", pod.spec().hostname(), pod.spec().subdomain());
            pod.status().pod_ip() == host || self.is_name(host, &name, pod.metadata())
        };
        let what = if host.parse::<IpAddr>().is_ok() { "address" } else { "name" };
        let pod = pods.iter().find(is_pod).ok_or_else(|| anyhow!("no Service or pod has the {what} {host}"))?;
        Ok((Gvr::PODS, pod.metadata().clone()))
    }

    /// Whether `host` is `NAME[.NAMESPACE[.svc[.cluster.local]]]` for an object.
    fn is_name(&self, host: &str, name: &str, object: &ObjectMeta) -> bool {
        let host = host.trim_end_matches('.');
        let qualified = format!("{name}.{}", object.namespace());
        let domain = host.strip_prefix(&qualified);
        matches!(domain, Some("" | ".svc" | ".svc.cluster.local"))
            || host == name && object.namespace() == self.namespace
    }
}
