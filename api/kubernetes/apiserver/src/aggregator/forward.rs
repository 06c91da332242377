//! Forwards requests to the server of an aggregated API, or to a peer.

use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, HOST, HeaderMap, HeaderName, HeaderValue, LOCATION};
use http::{Response, StatusCode};
use http_body_util::BodyExt;
use kelson_kinds::features::{self, Feature};
use kelson_wire::kube::{Body, full};
use kelson_wire::url::Escaped;

use super::{AggregatedApi, Aggregator, ApiBackend, resource_metrics};
use crate::User;
use crate::cluster::ClusterState;
use crate::outbound::Server;
use crate::request::info::RequestInfo;
use crate::status::{Answer, StatusError, response_with};
use crate::subresources::connect::{is_upgrade, outgoing, relay};
use crate::subresources::proxy::remove_hop_by_hop;

/// Maximum duration until the server begins its response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Start of the headers that name the user.
const REMOTE: &str = "x-remote-";

/// A refusal as text, which is how upstream reports problems with aggregated servers.
fn refusal(status: StatusCode, message: &str) -> Response<Body> {
    response_with(status, "text/plain; charset=utf-8", full(format!("{message}\n")))
}

fn unavailable(message: &str) -> Response<Body> {
    refusal(StatusCode::SERVICE_UNAVAILABLE, message)
}

/// Replaces the credentials among the client's headers by the user. `None` if a header cannot hold a part of the user:
/// without that part the other server would see another user.
fn headers(user: &User, client: &HeaderMap) -> Option<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(client.len() + 4);
    let is_kept = |name: &HeaderName| *name != HOST && *name != AUTHORIZATION && !name.as_str().starts_with(REMOTE);
    for (name, value) in client.iter().filter(|(name, _)| is_kept(name)) {
        headers.append(name, value.clone());
    }
    let mut add = |name: &str, value: &str| {
        headers.try_append(HeaderName::try_from(name).ok()?, HeaderValue::from_bytes(value.as_bytes()).ok()?).ok()
    };
    add("x-remote-user", &user.name)?;
    for group in &user.groups {
        add("x-remote-group", group)?;
    }
    if !user.uid.is_empty() && features::enabled(Feature::RemoteRequestHeaderUID) {
        add("x-remote-uid", &user.uid)?;
    }
    for (key, values) in &user.extra {
        let key = Escaped::Component(&key.to_lowercase()).to_string();
        for value in values {
            add(&format!("x-remote-extra-{key}"), value)?;
        }
    }
    Some(headers)
}

/// An authorized request that another server answers.
pub(crate) struct ForwardedRequest<'a> {
    pub user: &'a User,
    pub parts: &'a http::request::Parts,
    pub body: &'a Bytes,
    pub info: &'a RequestInfo<'a>,
}

/// Answers a request for an aggregated API.
///
/// # Errors
/// Those of this server's own APIs. Problems with other servers are responses.
pub(crate) async fn forward(
    cluster: &ClusterState,
    aggregator: &Aggregator,
    api: &AggregatedApi,
    request: ForwardedRequest<'_>,
) -> Answer {
    let server = match &api.backend {
        ApiBackend::Server(server) => server,
        ApiBackend::Simulated { why, .. } => {
            return Err(StatusError::unavailable(format!("{} is not served: {why}", api.name)));
        }
        ApiBackend::ResourceMetrics => {
            return resource_metrics::answer(cluster, &aggregator.metrics, request.info).await;
        }
    };
    if !api.is_available {
        return Ok(unavailable("service unavailable"));
    }
    forward_to(cluster, server, request, None).await
}

/// Sends a request to `server` in the name of its user, with `marker` as a further header.
///
/// # Errors
/// As [`forward`].
pub(crate) async fn forward_to(
    cluster: &ClusterState,
    server: &Server,
    request: ForwardedRequest<'_>,
    marker: Option<(HeaderName, HeaderValue)>,
) -> Answer {
    let ForwardedRequest { user, parts, body, .. } = request;
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    // The client's header `Connection` must not remove the headers that name the user.
    let mut client = parts.headers.clone();
    let is_upgrade = is_upgrade(&parts.headers);
    if !is_upgrade {
        remove_hop_by_hop(&mut client);
    }
    let Some(mut headers) = headers(user, &client) else {
        return Ok(unavailable("error trying to reach service: net/http: invalid header field value for the user"));
    };
    headers.extend(marker);
    if is_upgrade {
        return relay(&cluster.outbound, parts, headers, server, path).await;
    }
    let request = outgoing(&parts.method, path, headers, body.clone())?;
    match cluster.outbound.send(server, request, RESPONSE_TIMEOUT).await {
        // Clients would follow it with their credentials.
        Ok(response) if response.status().is_redirection() && response.headers().contains_key(LOCATION) => Ok(refusal(
            StatusCode::BAD_GATEWAY,
            "the backend attempted to redirect this request, which is not permitted",
        )),
        Ok(mut response) => {
            remove_hop_by_hop(response.headers_mut());
            Ok(response.map(|body| body.map_err(Into::into).boxed_unsync()))
        }
        Err(error) => Ok(unavailable(&format!("error trying to reach service: {}", error.cause()))),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use http::Request;
    use kelson_wire::model::ModelStore;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::outbound::{Address, Trust};
    use crate::request::path::DecodedPath;
    use crate::{Config, Gateway};

    /// The status of a forwarded request to which the other server gives this response.
    async fn status(gateway: &Gateway, user: &str, response: &'static str) -> StatusCode {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address::Host("127.0.0.1".into(), listener.local_addr().unwrap().port());
        tokio::spawn(async move {
            let mut stream = listener.accept().await.unwrap().0;
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            let response = format!("HTTP/1.1 {response}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n");
            stream.write_all(response.as_bytes()).await.unwrap();
        });
        let backend = ApiBackend::Server(Server { address, trust: Trust::Plain, identity: None, http2: false });
        let api = AggregatedApi { backend, is_available: true, ..resource_metrics::api() };
        let (parts, ()) = Request::new(()).into_parts();
        let path = DecodedPath::new(parts.uri.path());
        let info = RequestInfo::new(&gateway.0.cluster.catalog.load(), &parts.method, &path, None);
        let request = ForwardedRequest { user: &User::new(user, &[]), parts: &parts, body: &Bytes::new(), info: &info };
        forward(&gateway.0.cluster, &gateway.0.aggregator, &api, request).await.unwrap().status()
    }

    #[test]
    fn a_name_that_is_not_ascii_is_forwarded() {
        let forwarded = headers(&User::new("zoë", &[]), &HeaderMap::new()).unwrap();
        assert_eq!(forwarded["x-remote-user"].as_bytes(), "zoë".as_bytes());
    }

    #[tokio::test]
    async fn redirects_are_not_passed_on_and_users_are_forwarded_whole_or_not_at_all() {
        let gateway = Gateway::start(Arc::new(ModelStore::new()), Config::without_controllers()).await.unwrap();
        let found = [
            status(&gateway, "ada", "304 Not Modified").await,
            status(&gateway, "ada", "302 Found\r\nlocation: /elsewhere").await,
            status(&gateway, "a\nb", "200 OK").await,
        ];
        assert_eq!(found, [304, 502, 503]);
    }

    #[test]
    fn the_user_replaces_credentials_and_claims() {
        let mut client = HeaderMap::new();
        client.insert(AUTHORIZATION, HeaderValue::from_static("Bearer secret"));
        client.insert("x-remote-user", HeaderValue::from_static("admin"));
        client.insert("x-remote-extra-a", HeaderValue::from_static("b"));
        client.insert("accept", HeaderValue::from_static("*/*"));
        let mut user = User::new("jane", &["a", "b"]);
        user.extra.insert("example.com/Key".into(), vec!["v".into()]);
        let sent = headers(&user, &client).unwrap();
        assert_eq!(sent.get("x-remote-extra-example.com%2fkey").unwrap(), "v");
        assert_eq!(sent.get("x-remote-user").unwrap(), "jane");
        assert_eq!(sent.get_all("x-remote-group").iter().collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(sent.len(), 5);
    }
}
