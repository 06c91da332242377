//! HTTP/1.1 to an S3 endpoint, with a connection for each request.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST};
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use kelson_common::tls::{Verifier, client_config, explain, system_authorities};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use url::{Position, Url};

pub type Failure = Box<dyn Error + Send + Sync>;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for sending one part and getting the head of the response, and for each further piece of a response.
pub const TRANSFER_TIMEOUT: Duration = Duration::from_secs(300);
/// Largest response in XML. A page of 1000 keys has less than a tenth.
const MAX_XML_BYTES: usize = 8 << 20;

/// Sends signed requests.
pub struct S3Http {
    /// The CAs of the endpoint; `None` for those of the system. The file is read for each connection.
    pub ca_file: Option<PathBuf>,
}

impl S3Http {
    /// Returns a successful response. The error of another one has S3's code and message, with a remedy.
    pub async fn send(&self, method: Method, url: &Url, body: Bytes) -> Result<Response<Incoming>, Failure> {
        let request = Request::builder().method(method).uri(&url[Position::BeforePath..]);
        let request = request.header(HOST, &url[Position::BeforeHost..Position::AfterPort]);
        let request = request.header(CONTENT_LENGTH, body.len()).body(Full::new(body))?;
        let response = timeout(TRANSFER_TIMEOUT, self.exchange(url, request)).await.map_err(|_| "no response")??;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        Err(refusal(status.as_u16(), &text(response).await.unwrap_or_default()).into())
    }

    async fn exchange(&self, url: &Url, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, Failure> {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let connecting = TcpStream::connect((host, url.port_or_known_default().unwrap_or_default()));
        let connected = timeout(CONNECT_TIMEOUT, connecting).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let stream = connected.map_err(|error| format!("cannot connect: {error}; check `endpoint` in the location"))?;
        if url.scheme() == "http" {
            return exchange_on(stream, request).await;
        }
        let file = self.ca_file.clone().or_else(system_authorities).ok_or("the system has no CAs: set `ca-file`")?;
        let bundle = std::fs::read(&file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        let config = client_config(Verifier::new("ca-file", &bundle)?, None)?;
        let name = ServerName::try_from(host.to_owned())?;
        let secured = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream).await;
        let stream = secured.map_err(|error| format!("{}; a private CA needs `ca-file`", explain(&error)))?;
        exchange_on(stream, request).await
    }
}

async fn exchange_on(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Full<Bytes>>,
) -> Result<Response<Incoming>, Failure> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The task ends when the response has been read or dropped.
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
}

/// Reads a response in XML.
pub async fn text(response: Response<Incoming>) -> Result<String, Failure> {
    let body = timeout(TRANSFER_TIMEOUT, Limited::new(response.into_body(), MAX_XML_BYTES).collect()).await??;
    Ok(String::from_utf8_lossy(&body.to_bytes()).into())
}

/// Describes an error document. Its other elements can repeat the signed request, and are left out.
pub fn refusal(status: u16, document: &str) -> String {
    let element = |name: &str| Some(document.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let code = element("Code").unwrap_or_default();
    let remedy = match (code, status) {
        ("NoSuchBucket", _) => "; create the bucket",
        ("RequestTimeTooSkewed", _) => "; synchronize this machine's clock",
        ("AuthorizationQueryParametersError", _) | (_, 301 | 307) => "; check `region` in the location",
        (_, 401 | 403) => "; check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, the key's rights and this machine's clock",
        _ => "",
    };
    format!("{status} {code:.64}: {:.200}{remedy}", element("Message").unwrap_or("no message"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_a_remedy_and_no_signature() {
        let document = "<Error><Code>SignatureDoesNotMatch</Code><Message>No.</Message><StringToSign>x1</StringToSign>";
        let text = refusal(403, document);
        assert!(text.starts_with("403 SignatureDoesNotMatch: No.; check AWS_") && !text.contains("x1"), "{text}");
    }
}
