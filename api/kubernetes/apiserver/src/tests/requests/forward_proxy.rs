//! Clients whose kubeconfig has a `proxy-url`.

use kelson_wire::kube::{RestConfig, Transport};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::pki::{Authority, Identity, kubeconfig};

/// A name of the API server that only the proxies resolve.
const NAME: &str = "api.kelson.invalid";

async fn accept_connect(client: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(client.read_u8().await.unwrap());
    }
    assert!(head.starts_with(format!("CONNECT {NAME}:443 ").as_bytes()));
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
    client.flush().await.unwrap();
}

async fn accept_socks5(client: &mut TcpStream) {
    client.read_exact(&mut [0; 3]).await.unwrap();
    client.write_all(&[5, 0]).await.unwrap();
    let mut request = [0; 5 + NAME.len() + 2];
    client.read_exact(&mut request).await.unwrap();
    assert!(request[5..].starts_with(NAME.as_bytes()));
    client.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await.unwrap();
}

/// Starts a proxy that takes one connection to `server`, and returns its URL.
async fn start_proxy(scheme: &'static str, tls: tokio_rustls::TlsAcceptor, server: SocketAddr) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("{scheme}://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let mut client = listener.accept().await?.0;
        let mut server = TcpStream::connect(server).await?;
        if scheme == "https" {
            let mut client = tls.accept(client).await?;
            accept_connect(&mut client).await;
            return tokio::io::copy_bidirectional(&mut client, &mut server).await;
        }
        if scheme == "http" {
            accept_connect(&mut client).await
        } else {
            accept_socks5(&mut client).await
        }
        tokio::io::copy_bidirectional(&mut client, &mut server).await
    });
    url
}

/// An API server behind TLS.
struct Server {
    authority: Authority,
    identity: Identity,
    address: SocketAddr,
}

impl Server {
    async fn start(cluster: &Cluster) -> Server {
        let authority = Authority::ephemeral().unwrap();
        let identity = authority.server(&[NAME], "10.96.0.1".parse().unwrap()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let tls = authority.server_tls(&identity).unwrap();
        tokio::spawn(cluster.gateway.clone().serve(listener, tls, CancellationToken::new()));
        Server { authority, identity, address }
    }

    /// Sends a request through a new proxy that has this certificate.
    async fn post(&self, scheme: &'static str, identity: &Identity, body: &Value) -> Result<Value, String> {
        let tls = tokio_rustls::TlsAcceptor::from(self.authority.server_tls(identity).unwrap().config);
        let proxy = start_proxy(scheme, tls, self.address).await;
        let server = format!("https://{NAME}\n    proxy-url: {proxy}");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, kubeconfig(&server, self.authority.certificate(), &self.authority.admin().unwrap()))
            .unwrap();

        let client = RestConfig::load(file.path()).unwrap().transport().unwrap();
        let request = Request::post(MAPS).body(Bytes::from(body.to_string())).unwrap();
        let response = tokio::time::timeout(DEADLINE, client.call(request)).await.unwrap();
        let body = response.map_err(|error| error.to_string())?.into_body().collect().await.unwrap();
        Ok(serde_json::from_slice(&body.to_bytes()).unwrap())
    }
}

#[tokio::test]
async fn a_large_object_passes_each_kind_of_proxy_in_both_directions() {
    let cluster = Cluster::new().await;
    let server = Server::start(&cluster).await;
    for scheme in ["http", "https", "socks5"] {
        let sent = json!({"metadata": {"name": scheme}, "data": {"text": "x".repeat(900_000)}});
        let created = server.post(scheme, &server.identity, &sent).await.unwrap();
        assert!(created["data"] == sent["data"], "{scheme}: {}", created["message"]);
    }
}

#[tokio::test]
async fn a_proxy_with_a_certificate_of_another_authority_is_refused() {
    let cluster = Cluster::new().await;
    let server = Server::start(&cluster).await;
    let stranger = Authority::ephemeral().unwrap().server(&[], "10.96.0.1".parse().unwrap()).unwrap();
    let error = server.post("https", &stranger, &named("a")).await.unwrap_err();
    assert!(error.contains("proxy https://127.0.0.1:"), "{error}");
}
