//! The API on a socket: TLS, HTTP/1.1 and HTTP/2.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::request::Reply;
use super::router::handle;
use crate::error::ArmError;
use crate::region::{Region, now};

/// Connections at a time; more wait in the listener's backlog.
const MAX_CONNECTIONS: usize = 1_000;
/// Largest request body, in bytes.
const MAX_BODY: usize = 4 << 20;
/// Largest body of a request without a valid token, in bytes: a form of the token service.
const MAX_ANONYMOUS_BODY: usize = 64 << 10;
/// How long a client may take for the handshake, and for the headers or the body of a request.
const PATIENCE: Duration = Duration::from_secs(30);
/// Pause after a failed accept (no file descriptors left), so that the loop does not spin.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// The certificate or the key cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("the region's certificate: {0}")]
pub struct ServeError(String);

/// Serves a region on `listener` until `shutdown`. `certificate` (a chain) and `key` are PEM.
///
/// # Errors
/// If the certificate or the key cannot be used.
pub async fn serve(
    region: Arc<Region>,
    listener: TcpListener,
    (certificate, key): (&str, &str),
    shutdown: CancellationToken,
) -> Result<(), ServeError> {
    let acceptor = acceptor(certificate, key).map_err(|error| ServeError(error.to_string()))?;
    let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let serving = async {
        loop {
            let Ok(place) = places.clone().acquire_owned().await else { return };
            match listener.accept().await {
                Ok((stream, _)) => {
                    let (region, acceptor, shutdown) = (region.clone(), acceptor.clone(), shutdown.clone());
                    tokio::spawn(async move {
                        let _place = place;
                        tokio::select! {
                            () = connection(region, acceptor, stream) => {}
                            () = shutdown.cancelled() => {}
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "a connection could not be accepted");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    };
    tokio::select! {
        () = serving => {}
        () = shutdown.cancelled() => {}
    }
    Ok(())
}

fn acceptor(certificate: &str, key: &str) -> Result<TlsAcceptor, Box<dyn std::error::Error>> {
    let chain = CertificateDer::pem_slice_iter(certificate.as_bytes()).collect::<Result<Vec<_>, _>>()?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes())?)?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(TlsAcceptor::from(Arc::new(config)))
}

/// Boxed, so that only this crate compiles the handlers.
#[inline(never)]
fn connection(
    region: Arc<Region>,
    acceptor: TlsAcceptor,
    stream: TcpStream,
) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(serve_connection(region, acceptor, stream))
}

async fn serve_connection(region: Arc<Region>, acceptor: TlsAcceptor, stream: TcpStream) {
    // Small answers must not wait for more.
    let _ = stream.set_nodelay(true);
    let Ok(Ok(stream)) = tokio::time::timeout(PATIENCE, acceptor.accept(stream)).await else {
        tracing::debug!("TLS handshake failed");
        return;
    };
    let service = service_fn(move |request: Request<Incoming>| {
        let region = region.clone();
        async move { Ok::<_, Infallible>(receive(&region, request).await.map(Full::new)) }
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(PATIENCE);
    builder.http2().timer(TokioTimer::new()).keep_alive_interval(Some(PATIENCE));
    if let Err(error) = builder.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(%error, "a connection ended early");
    }
}

/// Reads the body and responds.
async fn receive(region: &Arc<Region>, request: Request<Incoming>) -> Response<Bytes> {
    let (parts, body) = request.into_parts();
    let authorization = parts.headers.get(http::header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let is_anonymous = region.login.check(authorization, now() / 1000).is_err()
        && !super::cluster_webhooks::is_admission(region, parts.uri.path());
    let limit = if is_anonymous { MAX_ANONYMOUS_BODY } else { MAX_BODY };
    match tokio::time::timeout(PATIENCE, Limited::new(body, limit).collect()).await {
        Ok(Ok(body)) => handle(region, Request::from_parts(parts, body.to_bytes())).await,
        // The response names what is wrong with the token.
        Ok(Err(_)) if is_anonymous => handle(region, Request::from_parts(parts, Bytes::new())).await,
        Ok(Err(error)) => {
            let message = format!("The request body cannot be read, or is longer than {} MiB: {error}", MAX_BODY >> 20);
            Reply::error(&ArmError::new(413, "RequestEntityTooLarge", message)).response()
        }
        Err(_) => {
            Reply::error(&ArmError::new(408, "RequestTimeout", "The request body did not arrive in time.")).response()
        }
    }
}
