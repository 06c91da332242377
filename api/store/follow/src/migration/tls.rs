//! Trial handshakes. Clients see etcd's TLS until the cut-over, and that of the member only when there is no way back.

use std::io;

use futures_util::future::join_all;
use kelson_common::tls::explain;
use kelson_etcd::TlsSource;
use kelson_wire::remote::RemoteOptions;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, rustls};

use crate::connection::{connector, host, server_name};
use crate::error::{Error, Result};
use crate::source::SourceOptions;

/// The preface of HTTP/2 with empty settings. A server answers it with its own.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const HTTP2: &[u8] = b"h2";
/// The buffer holds all messages of a handshake.
const HANDSHAKE_BYTES: usize = 1 << 20;

/// Checks that the client of `source` could also connect to a member with the TLS of `server` at `host`.
///
/// # Errors
/// If either side refuses the certificate of the other.
pub async fn check_handshake(source: &SourceOptions, server: &dyn TlsSource, host: &str) -> Result<()> {
    let unusable = |cause| Error::Io { what: format!("cannot try TLS for {host}"), cause };
    let client = connector(&source.remote, true, HTTP2).map_err(unusable)?;
    let name = server_name(host).map_err(unusable)?;
    let (near, far) = duplex(HANDSHAKE_BYTES);
    match tokio::join!(client.connect(name, near), TlsAcceptor::from(server.config()).accept(far)) {
        (Ok(_), Ok(_)) => Ok(()),
        (Err(error), _) => Err(Error::Failed(format!(
            "clients would refuse this member after the cut-over: name a --cert-file that --cacert has signed for \
             {host} ({})",
            explain(&error)
        ))),
        (_, Err(error)) => Err(Error::Failed(format!(
            "this member would refuse etcd's clients after the cut-over: name a --trusted-ca-file that has signed \
             --cert ({})",
            explain(&error)
        ))),
    }
}

/// Checks that etcd requires client certificates. The relay checks an endpoint that is silent now before it uses it.
///
/// # Errors
/// If an endpoint answers a client without a certificate.
pub async fn check_client_auth(source: &SourceOptions) -> Result<()> {
    let answers = join_all(source.endpoints().iter().map(|endpoint| admits_anyone(&source.remote, endpoint))).await;
    let open = source.endpoints().iter().zip(answers).find(|(_, answer)| matches!(answer, Ok(true)));
    open.map_or(Ok(()), |(endpoint, _)| Err(Error::Failed(open_endpoint(endpoint))))
}

pub(super) fn open_endpoint(endpoint: &str) -> String {
    format!(
        "{endpoint} answers clients without a certificate, and the relay cannot require one: set --client-cert-auth \
         and --trusted-ca-file on etcd, or leave both out here until the cut-over"
    )
}

/// Whether `endpoint` answers a client without a certificate. Only an alert of TLS counts as a refusal.
pub(super) async fn admits_anyone(etcd: &RemoteOptions, endpoint: &str) -> io::Result<bool> {
    let Some(address) = endpoint.strip_prefix("https://") else { return Ok(true) };
    let name = server_name(host(address))?;
    let client = connector(etcd, false, HTTP2)?;
    let answer = async {
        let mut stream = client.connect(name, TcpStream::connect(address).await?).await?;
        // In TLS 1.3 the alert follows the handshake. A failed write must not hide it.
        let _ = stream.write_all(PREFACE).await;
        stream.read_u8().await
    };
    let Err(error) = timeout(etcd.connect_timeout, answer).await? else { return Ok(true) };
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::AlertReceived(_)) => Ok(false),
        _ => Err(error),
    }
}
