//! Calls to webhooks: admission, conversion and authorization post a review and read one back.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{Method, Request, header};
use kelson_common::duration::GoDuration;
use kelson_generic::admission::WebhookCredentials;
use kelson_generic::egress::Network;
use kelson_generic::webhook::Credentials;
use kelson_tree::Value;
use kelson_wire::url::format_url;

use super::endpoint::identity;
use super::{Address, CallError, Destination, Outbound, Server, Trust};
use crate::request::unicode;

/// Port of a Service where the configuration has none.
const DEFAULT_PORT: u16 = 443;

/// A server and path from a `WebhookClientConfig`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WebhookTarget {
    server: Server,
    path: String,
    credentials: Option<Credentials>,
}

impl WebhookTarget {
    /// Parses a `WebhookClientConfig` (`url` or `service`, and `caBundle`).
    ///
    /// # Errors
    /// It has neither, or the URL or the bundle is malformed.
    pub fn parse(config: &Value) -> Result<WebhookTarget, String> {
        let trust = match config["caBundle"].as_str().unwrap_or("") {
            "" => Trust::System,
            encoded => {
                let pem = STANDARD.decode(encoded).map_err(|error| format!("invalid caBundle: {error}"))?;
                Trust::Bundle(pem.into())
            }
        };
        let text = |value: &Value| value.as_str().unwrap_or("").to_string();
        if let service @ Value::Object(_) = &config["service"] {
            let port = service["port"].as_u64().and_then(|port| u16::try_from(port).ok()).unwrap_or(DEFAULT_PORT);
            let namespace = text(&service["namespace"]);
            let name = text(&service["name"]);
            let address = Address::Service { namespace, name, port };
            let server = Server { address, trust, identity: None, http2: false };
            return Ok(WebhookTarget { server, path: clean(&text(&service["path"])), credentials: None });
        }
        let url = text(&config["url"]);
        if url.is_empty() {
            return Err("webhook configuration must have either service or URL".into());
        }
        let unparsable = |why: &str| format!("Unparsable URL: parse {url:?}: {why}");
        let uri: http::Uri = url.parse().map_err(|error: http::uri::InvalidUri| unparsable(&error.to_string()))?;
        let host = uri.host().ok_or_else(|| unparsable("it has no host"))?.trim_matches(['[', ']']).to_string();
        let (trust, port) = match uri.scheme_str() {
            Some("https") => (trust, uri.port_u16().unwrap_or(DEFAULT_PORT)),
            Some("http") => (Trust::Plain, uri.port_u16().unwrap_or(80)),
            _ => return Err(unparsable("the scheme must be https")),
        };
        let address = Address::Url { host, port, server_name: String::new(), network: Some(Network::ControlPlane) };
        let server = Server { address, trust, identity: None, http2: true };
        Ok(WebhookTarget { server, path: clean(uri.path()), credentials: None })
    }

    pub fn server(&self) -> &Server {
        &self.server
    }

    /// This webhook with the client certificate and the token that are configured for it.
    pub fn with_credentials(&self, all: &WebhookCredentials) -> WebhookTarget {
        let mut target = self.clone();
        if let Address::Url { port, .. } | Address::Service { port, .. } = self.server.address {
            target.credentials = all.of(&self.server.name(), port).cloned();
            target.server.identity = target.credentials.as_ref().and_then(identity);
        }
        target
    }
}

/// Removes empty and dot segments and the last slash, like Go's `path.Join`. Go's client sends paths in this form, and
/// Go's router redirects any other.
fn clean(path: &str) -> String {
    format!("/{}", crate::request::path::clean(path).trim_matches('/'))
}

impl Outbound {
    /// Posts a review as JSON and returns the body of the response.
    ///
    /// # Errors
    /// No response came within `timeout`, or it has an error status. Callers add which webhook failed:
    /// `failed calling webhook "…": failed to call webhook: …`.
    pub async fn call_webhook(
        &self,
        target: &WebhookTarget,
        review: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let uri = format_url!(target.path, "?timeout={}", GoDuration::from(timeout));
        let mut request = Request::post(&uri)
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::ACCEPT, "application/json, */*")
            .header(header::USER_AGENT, "kube-apiserver-admission")
            .body(review.into())
            .map_err(|error| CallError::transport(&Method::POST, &uri, error.to_string()))?;
        if let Some(credentials) = &target.credentials {
            let authorization = credentials.authorization().await;
            let authorization = authorization.map_err(|why| CallError::transport(&Method::POST, &uri, why))?;
            request.headers_mut().extend(authorization.map(|value| (header::AUTHORIZATION, value)));
        }
        let response = match self.destination(&target.server).await {
            Destination::Usual => self.fetch_with_retries(&target.server, request, timeout).await?,
            Destination::Process(server) => self.fetch_with_retries(&server, request, timeout).await?,
            Destination::Skipped(why) => return Err(CallError::Skipped(why)),
            Destination::Refused(why) => {
                return Err(CallError::transport(&Method::POST, &target.server.url(request.uri()), why));
            }
        };
        if response.status().is_success() {
            let body = response.into_body();
            return Ok(unicode::repaired(&body).unwrap_or(body));
        }
        Err(CallError::status(&Method::POST, response.status(), response.body()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelson_tree::json;

    #[test]
    fn paths_and_durations_are_those_of_go() {
        for (path, cleaned) in [
            ("//validate", "/validate"),
            ("", "/"),
            ("/", "/"),
            ("a//b/", "/a/b"),
            ("/a/./b/../c", "/a/c"),
            ("/..", "/"),
        ] {
            assert_eq!(clean(path), cleaned, "{path}");
        }
        for (seconds, text) in [(10, "10s"), (60, "1m0s"), (3661, "1h1m1s")] {
            assert_eq!(GoDuration::from(Duration::from_secs(seconds)).to_string(), text);
        }
    }

    #[test]
    fn a_configuration_names_a_service_or_a_url() {
        let service = json!({"service": {"namespace": "n", "name": "s", "path": "/p"}, "caBundle": "YWJj"});
        let target = WebhookTarget::parse(&service).unwrap();
        assert_eq!(target.server.url(&"/p".parse().unwrap()), "https://s.n.svc:443/p");
        assert_eq!(target.server.trust, Trust::Bundle("abc".into()));
        let target = WebhookTarget::parse(&json!({"url": "https://[::1]:8443//v"})).unwrap();
        assert_eq!(target.server.url(&"/v".parse().unwrap()), "https://[::1]:8443/v");
        assert_eq!(target.path, "/v");
        for (bad, why) in [(json!({}), "either service or URL"), (json!({"url": "ftp://x"}), "must be https")] {
            assert!(WebhookTarget::parse(&bad).unwrap_err().contains(why), "{bad}");
        }
    }
}
