//! Proxies that speak HTTP's `CONNECT`.

use std::sync::Arc;

use kelson_common::tls::{Verifier, client_config, load_certificate, system_authorities};
use kelson_wire::grpc;
use kelson_wire::proxy::{TunnelError, request_tunnel};
use rustls::pki_types::ServerName;
use serde::Deserialize;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::Tunnel;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct TcpTransport {
    url: String,
    tls_config: Option<TlsFiles>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct TlsFiles {
    ca_bundle: String,
    client_key: String,
    client_cert: String,
    tls_server_name: String,
}

pub(super) enum ConnectProxy {
    Unix(String),
    Tcp { address: String, tls: Option<(TlsConnector, ServerName<'static>)> },
}

impl TlsFiles {
    fn load(&self, host: &str) -> Result<(TlsConnector, ServerName<'static>), Box<dyn std::error::Error>> {
        let read = |field: &str, path: &str| std::fs::read(path).map_err(|error| format!("{field} {path:?}: {error}"));
        let authority = match system_authorities().filter(|_| self.ca_bundle.is_empty()) {
            Some(bundle) => std::fs::read(bundle)?,
            None => read("caBundle", &self.ca_bundle)?,
        };
        let certificate = read("clientCert", &self.client_cert)?;
        let key = read("clientKey", &self.client_key)?;
        let identity = load_certificate("clientCert", &certificate, "clientKey", &key)?;
        let config = client_config(Verifier::new("caBundle", &authority)?, Some(identity))?;
        let name = if self.tls_server_name.is_empty() { host } else { &self.tls_server_name };
        Ok((Arc::new(config).into(), ServerName::try_from(name.to_string())?))
    }
}

impl ConnectProxy {
    pub fn over_tcp(transport: &TcpTransport) -> Result<ConnectProxy, String> {
        let uri = transport.url.parse::<http::Uri>().unwrap_or_default();
        let host = uri.host().unwrap_or_default();
        let (port, tls) = match (uri.scheme_str(), &transport.tls_config) {
            (Some("http"), None) => (80, None),
            (Some("http"), Some(_)) => return Err("tlsConfig must not be present when using HTTP".into()),
            (Some("https"), None) => return Err("TLSConfig must be present when using HTTPS".into()),
            (Some("https"), Some(files)) => {
                (443, Some(files.load(host.trim_matches(['[', ']'])).map_err(|error| error.to_string())?))
            }
            _ => return Err("supported connection protocols are http:// and https://".into()),
        };
        Ok(ConnectProxy::Tcp { address: format!("{host}:{}", uri.port_u16().unwrap_or(port)), tls })
    }

    async fn connect(&self) -> std::io::Result<Box<dyn Tunnel>> {
        let (address, tls) = match self {
            ConnectProxy::Unix(socket) => return Ok(Box::new(grpc::connect(socket).await?)),
            ConnectProxy::Tcp { address, tls } => (address, tls),
        };
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(match tls {
            Some((connector, name)) => Box::new(connector.connect(name.clone(), stream).await?),
            None => Box::new(stream),
        })
    }

    pub async fn dial(&self, target: &str) -> Result<Box<dyn Tunnel>, String> {
        let (ConnectProxy::Unix(proxy) | ConnectProxy::Tcp { address: proxy, .. }) = self;
        let failed = |error: TunnelError| match &error {
            TunnelError::InvalidTarget(_) => error.to_string(),
            TunnelError::Refused(status) => {
                let code = status.split(' ').next().unwrap_or_default();
                format!("proxy error from {proxy} while dialing {target}, code {code}: {status}")
            }
            _ => format!("CONNECT to {target} via proxy {proxy} failed: {error}"),
        };
        let mut stream = BufReader::new(self.connect().await.map_err(|error| failed(error.into()))?);
        request_tunnel(&mut stream, target, &[("Host", "127.0.0.1")]).await.map_err(failed)?;
        Ok(Box::new(stream))
    }
}
