//! Tunnels through forward proxies: HTTP's `CONNECT`, with or without TLS, and SOCKS5.

mod http_connect;
mod socks5;
#[cfg(test)]
mod tests;

use std::io;
use std::str::FromStr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Uri;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, DuplexStream};

pub use http_connect::{TunnelError, request_tunnel};

/// Buffer for each direction of a tunnel inside TLS, in bytes.
const RELAY_BUFFER: usize = 64 << 10;

/// The bytes of a connection.
pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}

/// A proxy, parsed from `SCHEME://[USER[:PASSWORD]@]HOST[:PORT]`. The schemes are `http`, `https` and `socks5`.
#[derive(Clone)]
pub struct Proxy {
    protocol: Protocol,
    /// Host and port, without the credentials.
    address: Uri,
    credentials: Option<Arc<Credentials>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Http,
    Https,
    Socks5,
}

struct Credentials {
    user: Vec<u8>,
    password: Vec<u8>,
}

impl FromStr for Proxy {
    /// It does not quote the URL, which may have a password.
    type Err = String;

    fn from_str(url: &str) -> Result<Proxy, String> {
        let malformed = || "not a URL of the form SCHEME://[USER:PASSWORD@]HOST[:PORT]".to_string();
        let uri: Uri = url.parse().map_err(|_| malformed())?;
        let scheme = uri.scheme_str().ok_or_else(malformed)?.to_ascii_lowercase();
        let (protocol, default_port) = match scheme.as_str() {
            "http" => (Protocol::Http, 80),
            "https" => (Protocol::Https, 443),
            "socks5" => (Protocol::Socks5, 1080),
            other => return Err(format!("unsupported scheme {other:?}, must be http, https, or socks5")),
        };

        let authority = uri.authority().ok_or_else(malformed)?.as_str();
        let (user_info, host_and_port) = match authority.rsplit_once('@') {
            Some((user_info, rest)) => (Some(user_info), rest),
            None => (None, authority),
        };
        let host = uri.host().filter(|host| !host.is_empty()).ok_or_else(malformed)?;
        let port: u16 = match host_and_port.strip_prefix(host).unwrap_or_default().trim_start_matches(':') {
            "" => default_port,
            digits => digits.parse().map_err(|_| malformed())?,
        };

        let address = format!("{scheme}://{host}:{port}").parse().map_err(|_| malformed())?;
        Ok(Proxy { protocol, address, credentials: user_info.map(Credentials::parse).map(Arc::new) })
    }
}

impl std::fmt::Display for Proxy {
    /// Omits the credentials.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.address.to_string().trim_end_matches('/'))
    }
}

impl Credentials {
    fn parse(user_info: &str) -> Credentials {
        let (user, password) = user_info.split_once(':').unwrap_or((user_info, ""));
        Credentials { user: percent_decode_str(user).collect(), password: percent_decode_str(password).collect() }
    }

    /// The value of `Proxy-Authorization`.
    fn basic(&self) -> String {
        let joined = [&self.user[..], b":", &self.password[..]].concat();
        format!("Basic {}", STANDARD.encode(joined))
    }
}

impl Proxy {
    /// Where the proxy listens.
    pub fn address(&self) -> &Uri {
        &self.address
    }

    /// Whether the connection to the proxy itself has TLS.
    pub fn has_tls(&self) -> bool {
        self.protocol == Protocol::Https
    }

    /// Whether the proxy takes requests without TLS as they are, with their whole URL, instead of through a tunnel.
    pub fn forwards_requests(&self) -> bool {
        self.protocol != Protocol::Socks5
    }

    /// The value of `Proxy-Authorization` for such a request.
    pub fn authorization(&self) -> Option<String> {
        self.credentials.as_deref().map(Credentials::basic)
    }

    /// Makes a connection to the proxy a tunnel to a server that waits for its client to begin, as one with TLS does.
    /// The proxy resolves `host`, which has brackets if it is an IPv6 address.
    ///
    /// # Errors
    /// If the connection fails, or the proxy refuses.
    pub async fn open_tunnel(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Send + Unpin),
        host: &str,
        port: u16,
    ) -> io::Result<()> {
        let credentials = self.credentials.as_deref();
        if self.protocol == Protocol::Socks5 {
            let login = credentials.map(|credentials| (&credentials.user[..], &credentials.password[..]));
            return socks5::request_tunnel(stream, host, port, login).await;
        }

        let target = format!("{host}:{port}");
        let authorization = self.authorization();
        let mut headers = vec![("Host", target.as_str())];
        headers.extend(authorization.as_deref().map(|value| ("Proxy-Authorization", value)));
        request_tunnel(&mut BufReader::new(stream), &target, &headers).await.map_err(io::Error::other)
    }
}

/// Returns a stream whose writes need no flush, as HTTP/2 connections demand. A task passes its bytes to and from
/// `buffering`, until either side ends.
pub(crate) fn unbuffered(buffering: impl ByteStream + 'static) -> DuplexStream {
    let (near, far) = tokio::io::duplex(RELAY_BUFFER);
    tokio::spawn(async move {
        let (mut from_client, mut to_client) = tokio::io::split(far);
        let (mut from_proxy, mut to_proxy) = tokio::io::split(buffering);
        // The client sees a failure as the end of its stream.
        tokio::select! {
            _ = tokio::io::copy(&mut from_client, &mut to_proxy) => {}
            _ = tokio::io::copy(&mut from_proxy, &mut to_client) => {}
        }
    });
    near
}
