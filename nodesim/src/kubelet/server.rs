//! HTTPS server of the kubelet API. All nodes share one port. Clients need a certificate of the cluster's CA, and
//! the right to a subresource of nodes.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use kelson_common::prometheus::CONTENT_TYPE;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use super::auth::{self, Caller};
use super::exec::{self, ContainerFiles};
use super::logs::logs;
use super::messages::{Body, ContainerPath, Refusal, plain, segments, selected_node, text};
use super::port_forward;
use super::stats::{pods, summary};
use super::streams::Upgrade;
use super::usage_metrics;
use crate::config::KubeletConfig;
use crate::driver::shared::SimulatorState;
use crate::error::Error;

/// Timeout of a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Listening socket that is not served yet.
pub(crate) struct KubeletListener {
    socket: TcpListener,
    acceptor: TlsAcceptor,
    permits: Arc<Semaphore>,
    pub address: SocketAddr,
}

impl KubeletListener {
    /// Opens the port and loads the certificates.
    pub async fn bind(config: &KubeletConfig) -> Result<KubeletListener, Error> {
        let acceptor = TlsAcceptor::from(Arc::new(tls(config)?));
        let listening = |source| Error::Listen { address: config.listen, source };
        let socket = TcpListener::bind(config.listen).await.map_err(listening)?;
        let address = socket.local_addr().map_err(listening)?;
        Ok(KubeletListener {
            socket,
            acceptor,
            permits: Arc::new(Semaphore::new(config.max_connections.max(1))),
            address,
        })
    }

    /// Accepts connections until dropped. Open connections are closed then.
    pub async fn serve(self, shared: Arc<SimulatorState>) {
        let mut connections = tokio::task::JoinSet::new();
        let files = Arc::new(ContainerFiles::default());
        loop {
            while connections.try_join_next().is_some() {}
            let Ok(permit) = self.permits.clone().acquire_owned().await else { return };
            let stream = match self.socket.accept().await {
                Ok((stream, _)) => stream,
                Err(error) => {
                    // Probably there are too many open files, and some must be closed first.
                    tracing::warn!(%error, "kubelet server cannot accept");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                }
            };
            let acceptor = self.acceptor.clone();
            let (shared, files) = (shared.clone(), files.clone());
            connections.spawn(async move {
                let _permit = permit;
                let Ok(Ok(stream)) = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await else {
                    return;
                };
                let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
                let caller = certificate.and_then(Caller::of).map(Arc::new);
                let service = service_fn(move |request: Request<Incoming>| {
                    let (shared, files, caller) = (shared.clone(), files.clone(), caller.clone());
                    async move {
                        let allowed =
                            auth::authorize(&shared, caller.as_deref(), request.method(), request.uri()).await;
                        Ok::<_, Infallible>(match allowed {
                            Ok(()) => handle(&shared, &files, &request),
                            Err((status, message)) => plain(status, message),
                        })
                    }
                });
                let server = auto::Builder::new(TokioExecutor::new());
                if let Err(error) = server.serve_connection_with_upgrades(TokioIo::new(stream), service).await {
                    tracing::debug!(%error, "kubelet connection ended");
                }
            });
        }
    }
}

fn tls(config: &KubeletConfig) -> Result<rustls::ServerConfig, Error> {
    let bad = |what: &str, error: &dyn std::fmt::Display| Error::Tls(format!("{what}: {error}"));
    let certificates = |pem: &[u8], what: &str| -> Result<Vec<CertificateDer<'static>>, Error> {
        let list: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        let list = list.map_err(|error| bad(what, &error))?;
        if list.is_empty() { Err(bad(what, &"no certificate found")) } else { Ok(list) }
    };
    let chain = certificates(&config.cert_pem, "server certificate")?;
    let key = PrivateKeyDer::from_pem_slice(&config.key_pem).map_err(|error| bad("server key", &error))?;
    let mut roots = rustls::RootCertStore::empty();
    for root in certificates(&config.client_ca_pem, "client CA")? {
        roots.add(root).map_err(|error| bad("client CA", &error))?;
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone())
        .build()
        .map_err(|error| bad("client CA", &error))?;
    let mut tls = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| bad("protocol", &error))?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)
        .map_err(|error| bad("server certificate", &error))?;
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(tls)
}

fn handle(shared: &Arc<SimulatorState>, files: &Arc<ContainerFiles>, request: &Request<Incoming>) -> Response<Body> {
    let parts = segments(request.uri());
    if matches!(parts[..], ["exec" | "attach" | "portForward", ..]) {
        return streaming(shared, files, request).unwrap_or_else(|(status, message)| plain(status, message));
    }
    if request.method() != Method::GET {
        return plain(StatusCode::METHOD_NOT_ALLOWED, "method not allowed\n");
    }
    let (query, node) = (request.uri().query().unwrap_or(""), selected_node(request));
    match parts.as_slice() {
        ["healthz"] | ["healthz", "ping"] => plain(StatusCode::OK, "ok"),
        ["containerLogs", namespace, pod, container] => {
            logs(shared, ContainerPath { namespace, pod, container }, query)
                .unwrap_or_else(|(status, message)| plain(status, message))
        }
        ["pods"] => text(StatusCode::OK, "application/json", pods(shared, node)),
        ["stats", "summary"] => text(StatusCode::OK, "application/json", summary(shared, node)),
        ["metrics"] => text(StatusCode::OK, CONTENT_TYPE, usage_metrics::kubelet(shared, node)),
        ["metrics", "cadvisor" | "resource"] => {
            text(StatusCode::OK, CONTENT_TYPE, usage_metrics::containers(shared, node))
        }
        _ => plain(StatusCode::NOT_FOUND, "404 page not found\n"),
    }
}

/// Requests that are upgraded to SPDY.
fn streaming(
    shared: &Arc<SimulatorState>,
    files: &Arc<ContainerFiles>,
    request: &Request<Incoming>,
) -> Result<Response<Body>, Refusal> {
    let upgrade = request.extensions().get::<OnUpgrade>().cloned();
    let accept = |known| move || Upgrade::accept(upgrade, request.headers(), known);
    let query = request.uri().query().unwrap_or("");
    match segments(request.uri()).as_slice() {
        ["exec", namespace, pod, container] => {
            exec::exec(shared, files, ContainerPath { namespace, pod, container }, query, accept(exec::PROTOCOLS))
        }
        ["attach", namespace, pod, container] => {
            exec::attach(shared, ContainerPath { namespace, pod, container }, query, accept(exec::PROTOCOLS))
        }
        ["portForward", namespace, pod] => {
            port_forward::port_forward(shared, namespace, pod, accept(port_forward::PROTOCOLS))
        }
        _ => Err((StatusCode::NOT_FOUND, "404 page not found\n".into())),
    }
}
