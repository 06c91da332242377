//! Calls to servers that a configuration file names: OpenID providers, and webhooks with a kubeconfig.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, Uri, header};
use kelson_generic::egress::Network;
use kelson_generic::webhook::{CallFailure, Credentials, Endpoint, FailureKind, FetchError, HttpClient};
use kelson_wire::kube::full;

use super::{Address, CallError, Outbound, Server, Trust};
use crate::pki::Identity;

/// The client certificate among credentials.
pub(super) fn identity(credentials: &Credentials) -> Option<Arc<Identity>> {
    let certificate = credentials.client_certificate.clone();
    let key = credentials.client_key.clone();
    (!certificate.is_empty()).then(|| Arc::new(Identity { certificate, key }))
}

fn server(endpoint: &Endpoint, uri: &Uri, network: Option<Network>) -> Option<Server> {
    let (trust, usual_port) = match uri.scheme_str()? {
        "http" => (Trust::Plain, 80),
        "https" if endpoint.insecure_skip_tls_verify => (Trust::Any, 443),
        "https" if endpoint.certificate_authority.is_empty() => (Trust::System, 443),
        "https" => (Trust::Bundle(endpoint.certificate_authority.clone().into()), 443),
        _ => return None,
    };
    let host = uri.host()?.trim_matches(['[', ']']).into();
    let port = uri.port_u16().unwrap_or(usual_port);
    let address = Address::Url { host, port, server_name: endpoint.tls_server_name.clone(), network };
    Some(Server { address, trust, identity: identity(&endpoint.credentials), http2: true })
}

#[async_trait::async_trait]
impl HttpClient for Outbound {
    async fn fetch(
        &self,
        endpoint: &Endpoint,
        network: Option<Network>,
        request: Request<Bytes>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, CallFailure> {
        Ok(self.try_fetch(endpoint, network, request, timeout).await?)
    }

    async fn try_fetch(
        &self,
        endpoint: &Endpoint,
        network: Option<Network>,
        mut request: Request<Bytes>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, FetchError> {
        let malformed = || FetchError::other(format!("{:?} is not a URL with https:// or http://", endpoint.url));
        let uri: Uri = endpoint.url.parse().map_err(|_| malformed())?;
        let server = server(endpoint, &uri, network).ok_or_else(malformed)?;
        let method = request.method().clone();
        *request.uri_mut() = uri;
        request.headers_mut().insert(header::USER_AGENT, HeaderValue::from_static("kube-apiserver"));
        // Reviews and audit events are posted. The documents of an OpenID provider are read without retries.
        let response = match method {
            Method::POST => self.fetch_with_retries(&server, request, timeout).await,
            _ => Outbound::fetch(self, &server, request.map(full), timeout).await,
        };
        let response = response.map_err(|error| FetchError::new(error.kind(), error.to_string()))?;
        let status = response.status();
        if status.is_client_error() || status.is_server_error() {
            let message = CallError::status(&method, status, response.body()).to_string();
            return Err(FetchError::new(FailureKind::Status(status), message));
        }
        Ok(response)
    }
}
