//! From the credentials of a request to its user.
//!
//! A client certificate is checked by its connection (`server/client.rs`), everything else for each request. As in
//! kube-apiserver, the first credentials that are accepted count. Refused credentials end in 401 even if anonymous
//! requests are allowed.

mod bearer;
mod bootstrap_token;
mod request_header;
mod service_account;
mod static_tokens;

use std::net::SocketAddr;
use std::sync::Arc;

use http::request::Parts;
use kelson_common::tls::Verifier;
use kelson_generic::authentication::{
    AnonymousAccess, JwtAuthenticator, JwtContext, JwtSource, TokenWebhook, UserInfo,
};

use super::enrollment::Source;
use super::{AuthorizationMode, User};
use crate::Error;
use crate::cluster::ClusterState;
use crate::request::path::DecodedPath;
use crate::status::{ApiResult, StatusError};
use request_header::RequestHeader;
use static_tokens::StaticTokens;

pub use service_account::{
    BoundObject, KubernetesClaims, OutdatedToken, ServiceAccountTokens, TokenClaims, service_account_groups,
};

/// What a connection says about its client.
#[derive(Clone, Debug, Default)]
pub struct ConnectionIdentity {
    pub certificate: ClientCertificate,
    /// Whether the client is a proxy that may name users in headers.
    pub is_proxy: bool,
    /// Address of the client.
    pub peer: Option<SocketAddr>,
    /// For the certificate of a node, whose tunnel outlasts its request.
    pub check: Option<CertificateCheck>,
}

/// Verifies the certificate of a connection again, with the present time and CAs.
#[derive(Clone)]
pub struct CertificateCheck(Arc<dyn Fn() -> bool + Send + Sync>);

impl CertificateCheck {
    pub fn new(verify: impl Fn() -> bool + Send + Sync + 'static) -> CertificateCheck {
        CertificateCheck(Arc::new(verify))
    }

    pub fn holds(&self) -> bool {
        (self.0)()
    }
}

impl std::fmt::Debug for CertificateCheck {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("CertificateCheck")
    }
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
    pub outdated: Option<OutdatedToken>,
}

/// Why a token is refused. `None`: no authenticator knows tokens of this form.
pub type Refusal = Option<String>;

type TokenOutcome = Result<Authenticated, Refusal>;

/// Checks credentials.
pub struct Authenticator {
    anonymous: AnonymousAccess,
    allows_bootstrap_tokens: bool,
    static_tokens: StaticTokens,
    request_header: Option<RequestHeader>,
    /// `None` without keys.
    pub service_accounts: Option<ServiceAccountTokens>,
    /// `None` without OpenID providers and without a file for them.
    pub jwt: Option<Arc<JwtAuthenticator>>,
    webhook: Option<TokenWebhook>,
    /// Audiences of tokens for this API server.
    pub audiences: Vec<String>,
}

impl Authenticator {
    /// Where everything is allowed to every user, anonymous requests are refused, unless a file allows them.
    ///
    /// # Errors
    /// If a key, a certificate or a file cannot be used.
    pub async fn new(cluster: &ClusterState) -> Result<Authenticator, Error> {
        let config = &cluster.config.authentication;
        let allows_everything = cluster.config.authorization_file.is_none()
            && cluster.config.authorization_modes.contains(&AuthorizationMode::AlwaysAllow);
        let jwt = jwt_authenticator(cluster).map_err(Error::Authentication)?;
        let anonymous = jwt.as_ref().and_then(|jwt| jwt.anonymous.clone());
        let webhook = config.token_webhook.as_ref().map(|webhook| TokenWebhook::new(webhook, cluster.outbound.clone()));
        let service_accounts = match &config.signing_endpoint {
            Some(socket) => Some(ServiceAccountTokens::connect(cluster, socket).await?),
            None => ServiceAccountTokens::new(config)?,
        };
        if config.extend_token_expiration && !config.max_token_expiration.is_zero() {
            tracing::warn!(
                "tokens in pods can outlive --service-account-max-token-expiration; to prevent that, set \
                 --service-account-extend-token-expiration=false"
            );
        }
        let given = &config.api_audiences;
        let audiences = if given.is_empty() { &config.service_account_issuers } else { given };
        Ok(Authenticator {
            anonymous: anonymous.unwrap_or(AnonymousAccess::everywhere(config.anonymous && !allows_everything)),
            allows_bootstrap_tokens: config.bootstrap_tokens,
            static_tokens: StaticTokens::parse(&config.static_tokens)?,
            request_header: config.request_header.as_ref().map(RequestHeader::new).transpose()?,
            service_accounts,
            jwt: jwt.map(Arc::new),
            webhook: webhook.transpose().map_err(Error::Authentication)?,
            audiences: audiences.clone(),
        })
    }

    /// Whether a connection with this certificate chain belongs to a proxy that names users in headers.
    pub fn is_proxy(&self, chain: &[rustls_pki_types::CertificateDer<'_>]) -> bool {
        self.request_header.as_ref().is_some_and(|proxies| proxies.accepts(chain))
    }

    /// Verifies the certificates of proxies with other CAs from now on.
    pub(crate) fn replace_proxies(&self, verifier: Verifier) {
        if let Some(proxies) = &self.request_header {
            proxies.replace(verifier);
        }
    }

    /// The user of a request. Tokens and the headers in which proxies name users are removed, also those that did not
    /// count: a pod or another server that the request is passed on to must neither get nor believe them.
    ///
    /// # Errors
    /// 401 for refused credentials, and for none if anonymous requests are not allowed.
    pub async fn authenticate(
        &self,
        cluster: &ClusterState,
        connection: &ConnectionIdentity,
        parts: &mut Parts,
    ) -> ApiResult<Arc<User>> {
        let user = self.user(cluster, connection, parts).await?;
        if let Some(check) = &connection.check
            && parts.headers.contains_key(http::header::UPGRADE)
        {
            parts.extensions.insert(check.clone());
        }
        bearer::remove(&mut parts.headers);
        request_header::remove(self.request_header.as_ref(), &mut parts.headers);
        Ok(user)
    }

    async fn user(
        &self,
        cluster: &ClusterState,
        connection: &ConnectionIdentity,
        parts: &mut Parts,
    ) -> ApiResult<Arc<User>> {
        let headers = &parts.headers;
        if connection.is_proxy
            && let Some(user) = self.request_header.as_ref().and_then(|proxies| proxies.user(headers))
        {
            return Ok(Arc::new(user));
        }
        if let ClientCertificate::User(user) = &connection.certificate {
            let source = Source::of(user).filter(|source| source.can_end(cluster));
            let Some(source) = source else { return Ok(user.clone()) };
            if !Box::pin(source.has_ended(cluster)).await? {
                return Ok(user.clone());
            }
            tracing::debug!(user = user.name, "a certificate is refused: its Node or its join token is gone");
        }
        let mut refused = !matches!(connection.certificate, ClientCertificate::None);
        for token in bearer::tokens(headers).into_iter().flatten() {
            let reason = match token {
                Ok(token) => match self.token(cluster, &token, &self.audiences).await {
                    Ok(Authenticated { user, outdated, .. }) => {
                        if let Some(outdated) = outdated {
                            parts.extensions.insert(outdated);
                        }
                        return Ok(user);
                    }
                    Err(reason) => reason,
                },
                Err(malformed) => Some(malformed.into()),
            };
            tracing::debug!(reason = reason.as_deref().unwrap_or("unknown token"), "a bearer token is refused");
            refused = true;
        }
        if refused || !self.anonymous.allows(&DecodedPath::new(parts.uri.path()).text) {
            return Err(StatusError::unauthorized());
        }
        Ok(Arc::new(User::anonymous()))
    }

    /// The user of a bearer token that is meant for one of the audiences.
    ///
    /// # Errors
    /// Why it is refused.
    pub async fn token(&self, cluster: &ClusterState, token: &str, audiences: &[String]) -> TokenOutcome {
        if let Some(user) = self.static_tokens.user(token) {
            return self.for_any_audience(user, audiences);
        }
        let mut refusal = None;
        if let Some(tokens) = &self.service_accounts {
            match tokens.authenticate(cluster, token, audiences, &self.audiences).await {
                Ok(authenticated) => return Ok(authenticated),
                Err(reason) => refusal = reason,
            }
        }
        if self.allows_bootstrap_tokens
            && let Some(user) = bootstrap_token::user(cluster, token).await
        {
            return self.for_any_audience(Arc::new(user.authenticated()), audiences);
        }
        if self.jwt.is_none() && self.webhook.is_none() {
            return Err(refusal);
        }
        Box::pin(self.external_token(token, audiences, refusal)).await
    }

    /// Asks the OpenID providers, then the webhook. `refusal` is that of the authenticators before them.
    async fn external_token(&self, token: &str, audiences: &[String], refusal: Refusal) -> TokenOutcome {
        let user = |UserInfo { username, uid, groups, extra }| {
            Arc::new(User { name: username, uid, groups, extra }.authenticated())
        };
        let mut reasons = Vec::from_iter(refusal);
        if let Some(jwt) = &self.jwt {
            match jwt.authenticate(token).await {
                Ok(Some(found)) => return self.for_any_audience(user(found), audiences),
                other => reasons.extend(other.err()),
            }
        }
        if let Some(webhook) = &self.webhook {
            match webhook.authenticate(token, audiences, &self.audiences).await {
                Ok(Some((found, audiences))) => {
                    return Ok(Authenticated { user: user(found), audiences, outdated: None });
                }
                other => reasons.extend(other.err()),
            }
        }
        if reasons.is_empty() {
            return Err(None);
        }
        let reason = reasons.join(", ");
        tracing::info!(reason, "a bearer token is refused");
        Err(Some(reason))
    }

    /// Tokens without an audience are good for this API server.
    fn for_any_audience(&self, user: Arc<User>, wanted: &[String]) -> TokenOutcome {
        let audiences = common(&self.audiences, wanted);
        if audiences.is_empty() && !self.audiences.is_empty() {
            return Err(None);
        }
        Ok(Authenticated { user, audiences, outdated: None })
    }
}

fn jwt_authenticator(cluster: &ClusterState) -> Result<Option<JwtAuthenticator>, String> {
    let config = &cluster.config.authentication;
    let source = match (&config.file, &config.oidc) {
        (None, None) => return Ok(None),
        (Some(file), None) => JwtSource::File(&file.text),
        (None, Some(oidc)) => JwtSource::Flags(oidc),
        (Some(_), Some(_)) => return Err("authentication-config file and oidc-* flags are mutually exclusive".into()),
    };
    let context = JwtContext {
        http: cluster.outbound.clone(),
        registry: cluster.registry.clone(),
        reserved_issuers: config.service_account_issuers.clone(),
        networks: cluster.outbound.egress.networks(),
    };
    JwtAuthenticator::new(source, context).map(Some)
}

/// The entries of `ours` that are in `wanted`.
fn common(ours: &[String], wanted: &[String]) -> Vec<String> {
    ours.iter().filter(|audience| wanted.contains(audience)).cloned().collect()
}
