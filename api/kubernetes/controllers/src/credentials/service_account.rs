//! Requests in the name of a service account, with tokens from the TokenRequest API.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, header};
use kelson_objects::authentication::TokenRequest;
use kelson_wire::clock::{self, Instant};
use kelson_wire::kube::{ApiError, Body, BoxError, Client, Gvr, Transport, timestamp};
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::sync::Mutex;

pub(super) const NAMESPACE: &str = "kube-system";
/// Requested life of a token.
const LIFE: Duration = Duration::from_secs(3600);
/// Shortest life that API servers grant. A shorter one means that the clocks differ.
const MIN_LIFE: Duration = Duration::from_secs(600);

struct Token {
    authorization: HeaderValue,
    renew_at: Instant,
}

/// Transport with the identity of a service account. The account is created when it is first needed.
pub(super) struct AccountTransport {
    manager: Client,
    anonymous: Arc<dyn Transport>,
    account: &'static str,
    /// The lock is held during a request for a token.
    token: Mutex<Option<Token>>,
}

impl AccountTransport {
    pub(super) fn new(manager: Client, anonymous: Arc<dyn Transport>, account: &'static str) -> AccountTransport {
        AccountTransport { manager, anonymous, account, token: Mutex::new(None) }
    }

    async fn authorization(&self) -> Result<HeaderValue, BoxError> {
        let mut token = self.token.lock().await;
        if let Some(valid) = token.as_ref().filter(|token| token.renew_at > Instant::now()) {
            return Ok(valid.authorization.clone());
        }
        let response = self.request_token().await;
        let response =
            response.map_err(|error| format!("failed to get token for {NAMESPACE}/{}: {error}", self.account))?;
        let mut authorization = HeaderValue::from_str(&format!("Bearer {}", response.status().token()))?;
        authorization.set_sensitive(true);
        let expires = response.status().expiration_timestamp().and_then(timestamp::parse);
        let life = expires.and_then(|at| at.duration_since(clock::now()).ok());
        let renew_at = Instant::now() + life.unwrap_or_default().clamp(MIN_LIFE, LIFE).mul_f64(0.8);
        *token = Some(Token { authorization: authorization.clone(), renew_at });
        Ok(authorization)
    }

    async fn request_token(&self) -> Result<TokenRequest, ApiError> {
        let request = json!({
            "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
            "spec": {"expirationSeconds": LIFE.as_secs()},
        });
        let send = || {
            self.manager.create_sub::<TokenRequest>(&Gvr::SERVICE_ACCOUNTS, NAMESPACE, self.account, "token", &request)
        };
        match send().await {
            Err(error) if error.is_not_found() => {}
            outcome => return outcome,
        }
        let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": self.account}});
        match self.manager.create::<IgnoredAny>(&Gvr::SERVICE_ACCOUNTS, NAMESPACE, &account).await {
            Err(error) if !error.is_already_exists() => Err(error),
            _ => send().await,
        }
    }
}

#[async_trait::async_trait]
impl Transport for AccountTransport {
    async fn call(&self, mut request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        let authorization = self.authorization().await?;
        request.headers_mut().insert(header::AUTHORIZATION, authorization.clone());
        let response = self.anonymous.call(request).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            // The account was deleted, or the signing key replaced.
            self.token.lock().await.take_if(|token| token.authorization == authorization);
        }
        Ok(response)
    }
}
