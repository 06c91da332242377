//! Upgrades of requests to SPDY.

use std::time::Duration;

use http::header::{CONNECTION, HeaderName, HeaderValue, UPGRADE};
use http::{Request, Response, StatusCode};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use kelson_wire::kube::Body;
use kelson_wire::spdy::{self, Session, Stream};
use tokio::sync::mpsc;

use super::messages::Refusal;

/// Header with the protocols inside of SPDY.
pub(super) const STREAM_PROTOCOL: HeaderName = HeaderName::from_static("x-stream-protocol-version");
/// Maximum duration until the client has opened its streams.
pub(super) const CREATION_TIMEOUT: Duration = Duration::from_secs(30);

/// An accepted upgrade.
pub(super) struct Upgrade {
    pending: OnUpgrade,
    /// The protocol inside of SPDY.
    pub protocol: &'static str,
}

impl Upgrade {
    /// Accepts an upgrade to SPDY with the first of the client's protocols that is in `known`.
    ///
    /// # Errors
    /// The request asks for another protocol.
    pub fn accept(request: &Request<()>, known: &[&'static str]) -> Result<(Response<Body>, Upgrade), Refusal> {
        let headers = request.headers();
        let text = |name: &HeaderName| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("");
        let wants_spdy = text(&UPGRADE).eq_ignore_ascii_case(spdy::PROTOCOL);
        let Some(pending) = request.extensions().get::<OnUpgrade>().filter(|_| wants_spdy).cloned() else {
            let message = "unable to upgrade: missing upgrade headers in request: SPDY/3.1 is needed\n";
            return Err((StatusCode::BAD_REQUEST, message.into()));
        };
        let lines = headers.get_all(&STREAM_PROTOCOL).into_iter().filter_map(|value| value.to_str().ok());
        let wanted: Vec<&str> = lines.flat_map(|line| line.split(',')).map(str::trim).collect();
        let protocol = match wanted.as_slice() {
            [] => Some(""),
            wanted => wanted.iter().find_map(|name| known.iter().copied().find(|known| known == name)),
        };
        let Some(protocol) = protocol else {
            let message = format!("unable to upgrade: unable to negotiate protocol: client supports {wanted:?}\n");
            return Err((StatusCode::FORBIDDEN, message));
        };
        let mut response = Response::new(Body::default());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        let answers = response.headers_mut();
        answers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        answers.insert(UPGRADE, HeaderValue::from_static(spdy::PROTOCOL));
        if !protocol.is_empty() {
            answers.insert(STREAM_PROTOCOL, HeaderValue::from_static(protocol));
        }
        Ok((response, Upgrade { pending, protocol }))
    }

    /// The connection, on which only this side opens streams. `None` if the client is gone.
    pub async fn reversed_session(self) -> Option<Session> {
        Some(Session::client(TokioIo::new(self.pending.await.ok()?)))
    }

    /// The connection and the streams that the client opens. `None` if the client is gone.
    pub async fn session(self) -> Option<(Session, mpsc::Receiver<Stream>)> {
        let upgraded = self.pending.await.ok()?;
        Some(Session::server(TokioIo::new(upgraded)))
    }
}
