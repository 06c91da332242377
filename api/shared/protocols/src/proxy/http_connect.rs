//! The client's side of HTTP's `CONNECT`.

use std::io;

use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Bytes of the head of a proxy's response.
const MAX_HEAD: u64 = 64 << 10;

/// Why a proxy has opened no tunnel.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TunnelError {
    #[error("invalid address {0:?}")]
    InvalidTarget(String),
    /// The status of the response, such as `502 Bad Gateway`.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Asks the proxy at the other end of `stream` for a tunnel to `target`, which is `HOST:PORT`. Bytes behind the head of
/// the response stay in the stream.
///
/// # Errors
/// If the target does not fit into a request, the connection fails, or the status is not 200.
pub async fn request_tunnel(
    stream: &mut (impl AsyncBufRead + AsyncWrite + Unpin),
    target: &str,
    headers: &[(&str, &str)],
) -> Result<(), TunnelError> {
    // A node chooses its own address, which must not add lines to the request.
    if !target.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(TunnelError::InvalidTarget(target.into()));
    }

    let fields: String = headers.iter().flat_map(|(name, value)| [*name, ": ", *value, "\r\n"]).collect();
    stream.write_all(format!("CONNECT {target} HTTP/1.1\r\n{fields}\r\n").as_bytes()).await?;
    stream.flush().await?;

    let mut head = String::new();
    let mut limited = stream.take(MAX_HEAD);
    while !head.ends_with("\n\r\n") && !head.ends_with("\n\n") {
        if limited.read_line(&mut head).await? == 0 {
            return Err(TunnelError::Io(io::ErrorKind::UnexpectedEof.into()));
        }
    }

    let status = head.lines().next().and_then(|line| line.split_once(' ')).unwrap_or_default().1;
    match status.split(' ').next() {
        Some("200") => Ok(()),
        _ => Err(TunnelError::Refused(status.into())),
    }
}
