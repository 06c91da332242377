//! Connections to etcd's members outside of gRPC, and single requests of HTTP/1.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::header::HOST;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use kelson_common::tls::{Verifier, client_config, load_certificate};
use kelson_wire::remote::RemoteOptions;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_util::either::Either;
use tokio_util::task::AbortOnDropHandle;

/// A larger response is an error.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

pub(crate) type Stream = Either<TcpStream, UnixStream>;

/// The host and the port of a URL; `None` for a Unix socket.
pub(crate) fn authority(url: &str) -> Option<&str> {
    let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"))?;
    rest.split('/').next()
}

pub(crate) async fn connect(endpoint: &str) -> io::Result<Stream> {
    match authority(endpoint) {
        Some(address) => without_delay(TcpStream::connect(address).await?),
        None => Ok(Either::Right(UnixStream::connect(endpoint.trim_start_matches("unix://")).await?)),
    }
}

pub(crate) fn without_delay(stream: TcpStream) -> io::Result<Stream> {
    stream.set_nodelay(true)?;
    Ok(Either::Left(stream))
}

/// Gets a page from the client port of a member of etcd.
pub(crate) async fn get_from_etcd(etcd: &RemoteOptions, endpoint: &str, path: &str) -> io::Result<Response<Bytes>> {
    let response = async {
        let stream = connect(endpoint).await?;
        match authority(endpoint).filter(|_| endpoint.starts_with("https://")) {
            Some(address) => get(handshake_for_http1(etcd, address, stream).await?, endpoint, path).await,
            None => get(stream, endpoint, path).await,
        }
    };
    timeout(etcd.request_timeout, response).await?
}

/// Gets a page through `stream`, which leads to `url`.
pub(crate) async fn get(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    url: &str,
    path: &str,
) -> io::Result<Response<Bytes>> {
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.map_err(io::Error::other)?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let request = Request::get(path).header(HOST, authority(url).unwrap_or("localhost"));
    let request = request.body(Empty::<Bytes>::new()).map_err(io::Error::other)?;
    let (head, body) = sender.send_request(request).await.map_err(io::Error::other)?.into_parts();
    let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await.map_err(io::Error::other)?;
    Ok(Response::from_parts(head, body.to_bytes()))
}

/// Begins TLS with the member of etcd at `address`, with the certificate of the migration.
async fn handshake_for_http1<S: AsyncRead + AsyncWrite + Unpin>(
    etcd: &RemoteOptions,
    address: &str,
    stream: S,
) -> io::Result<TlsStream<S>> {
    connector(etcd, true, b"http/1.1")?.connect(server_name(host(address))?, stream).await
}

pub(crate) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

pub(crate) fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(io::Error::other)
}

pub(crate) fn connector(etcd: &RemoteOptions, shows_certificate: bool, protocol: &[u8]) -> io::Result<TlsConnector> {
    let tls = etcd.tls.as_ref().ok_or_else(|| io::Error::other("--cacert is missing"))?;
    let verifier = Verifier::new("--cacert", &tls.ca).map_err(io::Error::other)?;
    let identity = tls.identity.as_ref().filter(|_| shows_certificate);
    let identity = identity.map(|(chain, key)| load_certificate("--cert", chain, "--key", key)).transpose();
    let mut config = identity.and_then(|identity| client_config(verifier, identity)).map_err(io::Error::other)?;
    config.alpn_protocols = vec![protocol.to_vec()];
    Ok(Arc::new(config).into())
}

/// The value of a metric without labels on a page of etcd.
pub(crate) fn metric(page: &[u8], name: &str) -> Option<f64> {
    let mut lines = str::from_utf8(page).ok()?.lines();
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?.parse().ok()
}
