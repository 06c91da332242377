//! From the credentials of a request to its user.
//!
//! A client certificate is checked by its connection (`server/client.rs`), everything else for each request. As in
//! kube-apiserver, the first credentials that are accepted count. Refused credentials end in 401 even if anonymous
//! requests are allowed.

mod bootstrap_token;
mod request_header;
mod service_account;
mod static_tokens;

use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderMap, HeaderValue, header};

pub use service_account::{BoundObject, KubernetesClaims, ServiceAccountTokens, TokenClaims, service_account_groups};

use super::user::AUTHENTICATED;
use super::{AuthenticationConfig, User};
use crate::Error;
use crate::request::ServerState;
use crate::status::{ApiResult, StatusError};
use request_header::RequestHeader;
use static_tokens::StaticTokens;

/// WebSocket clients in browsers cannot set headers. They send the token as a subprotocol with this prefix, in
/// base64url.
const WEBSOCKET_PREFIX: &str = "base64url.bearer.authorization.k8s.io.";

/// What a connection says about its client.
#[derive(Clone, Debug, Default)]
pub struct ConnectionIdentity {
    pub certificate: ClientCertificate,
    /// Whether the client is a proxy that may name users in headers.
    pub is_proxy: bool,
    /// Address of the client.
    pub peer: Option<SocketAddr>,
}

/// The client certificate of a connection.
#[derive(Clone, Debug, Default)]
pub enum ClientCertificate {
    #[default]
    None,
    /// No authority that is trusted has signed it.
    Refused,
    User(Arc<User>),
}

/// A user, and the audiences for which the credentials are meant.
#[derive(Clone, Debug, PartialEq)]
pub struct Authenticated {
    pub user: Arc<User>,
    pub audiences: Vec<String>,
}

/// Why a token is refused. `None`: no authenticator knows tokens of this form.
pub type Refusal = Option<String>;

/// Checks credentials.
pub struct Authenticator {
    allows_anonymous: bool,
    allows_bootstrap_tokens: bool,
    static_tokens: StaticTokens,
    request_header: Option<RequestHeader>,
    /// `None` without keys.
    pub service_accounts: Option<ServiceAccountTokens>,
    /// Audiences of tokens for this API server.
    pub audiences: Vec<String>,
}

impl Authenticator {
    /// Where everything is allowed to every user, anonymous requests are refused.
    ///
    /// # Errors
    /// If a key, a certificate or the token file cannot be read.
    pub fn new(config: &AuthenticationConfig, allows_everything: bool) -> Result<Authenticator, Error> {
        let given = &config.api_audiences;
        let audiences = if given.is_empty() { &config.service_account_issuers } else { given };
        Ok(Authenticator {
            allows_anonymous: config.anonymous && !allows_everything,
            allows_bootstrap_tokens: config.bootstrap_tokens,
            static_tokens: StaticTokens::parse(&config.static_tokens)?,
            request_header: config.request_header.as_ref().map(RequestHeader::new).transpose()?,
            service_accounts: ServiceAccountTokens::new(config)?,
            audiences: audiences.clone(),
        })
    }

    /// Whether a connection with this certificate chain belongs to a proxy that names users in headers.
    pub fn is_proxy(&self, chain: &[rustls_pki_types::CertificateDer<'_>]) -> bool {
        self.request_header.as_ref().is_some_and(|proxies| proxies.accepts(chain))
    }

    /// The user of a request.
    ///
    /// # Errors
    /// 401 for refused credentials, and for none if anonymous requests are not allowed.
    pub async fn authenticate(
        &self,
        gateway: &ServerState,
        connection: &ConnectionIdentity,
        headers: &mut HeaderMap,
    ) -> ApiResult<Arc<User>> {
        if connection.is_proxy
            && let Some(user) = self.request_header.as_ref().and_then(|proxies| proxies.user(headers))
        {
            return Ok(Arc::new(user));
        }
        if let ClientCertificate::User(user) = &connection.certificate {
            return Ok(user.clone());
        }
        let mut refused = matches!(connection.certificate, ClientCertificate::Refused);
        if let Some(token) = bearer_token(headers) {
            match self.token(gateway, &token, &self.audiences).await {
                Ok(authenticated) => {
                    // Nothing behind this point needs the token, such as a server that the request is passed on to.
                    headers.remove(header::AUTHORIZATION);
                    remove_websocket_token(headers);
                    return Ok(authenticated.user);
                }
                Err(reason) => {
                    tracing::debug!(reason = reason.as_deref().unwrap_or("unknown token"), "a bearer token is refused");
                    refused = true;
                }
            }
        }
        if refused || !self.allows_anonymous {
            return Err(StatusError::unauthorized());
        }
        Ok(Arc::new(User::anonymous()))
    }

    /// The user of a bearer token that is meant for one of the audiences.
    ///
    /// # Errors
    /// Why it is refused.
    pub async fn token(
        &self,
        gateway: &ServerState,
        token: &str,
        audiences: &[String],
    ) -> Result<Authenticated, Refusal> {
        if let Some(user) = self.static_tokens.user(token) {
            return self.for_any_audience(user, audiences);
        }
        let mut refusal = None;
        if let Some(tokens) = &self.service_accounts {
            match tokens.authenticate(gateway, token, audiences, &self.audiences).await {
                Ok((user, audiences)) => return Ok(Authenticated { user: finish(user), audiences }),
                Err(reason) => refusal = reason,
            }
        }
        if self.allows_bootstrap_tokens
            && let Some(user) = bootstrap_token::user(gateway, token).await
        {
            return self.for_any_audience(finish(user), audiences);
        }
        Err(refusal)
    }

    /// Tokens without an audience are good for this API server.
    fn for_any_audience(&self, user: Arc<User>, wanted: &[String]) -> Result<Authenticated, Refusal> {
        let audiences = common(&self.audiences, wanted);
        if audiences.is_empty() && !self.audiences.is_empty() {
            return Err(None);
        }
        Ok(Authenticated { user, audiences })
    }
}

/// The entries of `ours` that are in `wanted`.
fn common(ours: &[String], wanted: &[String]) -> Vec<String> {
    ours.iter().filter(|audience| wanted.contains(audience)).cloned().collect()
}

/// Adds the group of all authenticated users.
fn finish(mut user: User) -> Arc<User> {
    if !user.is_in(AUTHENTICATED) {
        user.groups.push(AUTHENTICATED.into());
    }
    Arc::new(user)
}

/// The token of a request, if it has one.
fn bearer_token(headers: &HeaderMap) -> Option<String> {
    let authorization = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or("");
    let mut words = authorization.trim().split(' ');
    if words.next().is_some_and(|scheme| scheme.eq_ignore_ascii_case("bearer")) {
        return words.next().filter(|token| !token.is_empty()).map(String::from);
    }
    let offered = websocket_protocols(headers);
    let token = offered.iter().find_map(|protocol| protocol.strip_prefix(WEBSOCKET_PREFIX))?;
    let token = String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
    Some(token).filter(|token| !token.is_empty())
}

fn websocket_protocols(headers: &HeaderMap) -> Vec<String> {
    let values = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(|protocol| protocol.trim().to_string()).collect()
}

/// Takes the token out of the subprotocols, so that it is never answered as the chosen one.
fn remove_websocket_token(headers: &mut HeaderMap) {
    if !headers.contains_key(header::SEC_WEBSOCKET_PROTOCOL) {
        return;
    }
    let mut protocols = websocket_protocols(headers);
    protocols.retain(|protocol| !protocol.starts_with(WEBSOCKET_PREFIX));
    match HeaderValue::from_str(&protocols.join(", ")) {
        Ok(value) if !protocols.is_empty() => headers.insert(header::SEC_WEBSOCKET_PROTOCOL, value),
        _ => headers.remove(header::SEC_WEBSOCKET_PROTOCOL),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(name: header::HeaderName, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name, HeaderValue::from_str(value).unwrap())])
    }

    #[test]
    fn tokens_are_found_where_clients_put_them() {
        let token = |value: &str| bearer_token(&headers(header::AUTHORIZATION, value));
        assert_eq!(token("Bearer abc"), Some("abc".into()));
        assert_eq!(token(" bearer abc def"), Some("abc".into()));
        assert_eq!((token("Bearer "), token("Bearer"), token("Basic abc")), (None, None, None));
        let protocols = format!("v4.channel.k8s.io, {WEBSOCKET_PREFIX}YWJj");
        let mut headers = headers(header::SEC_WEBSOCKET_PROTOCOL, &protocols);
        assert_eq!(bearer_token(&headers), Some("abc".into()));
        remove_websocket_token(&mut headers);
        assert_eq!(headers[header::SEC_WEBSOCKET_PROTOCOL], "v4.channel.k8s.io");
    }
}
