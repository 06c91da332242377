//! Asks a webhook for the user of a bearer token.

use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use serde_json::json;

use super::user::UserInfo;
use crate::ttl_cache::{CacheKey, TtlCache};
use crate::webhook::{DEFAULT_BACKOFF, DEFAULT_TIMEOUT, Endpoint, HttpClient, Webhook, check_version};

/// Accepted tokens that are kept, and refused ones. Each kind has its cache, so that guesses displace no user.
const MAX_ANSWERS: usize = 16_384;

/// A server that answers TokenReviews (`--authentication-token-webhook-*`).
#[derive(Clone, Debug)]
pub struct TokenWebhookConfig {
    pub endpoint: Endpoint,
    /// `v1` or `v1beta1`.
    pub version: String,
    /// Time for which an answer is kept.
    pub cache_ttl: Duration,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct ReviewStatus {
    authenticated: bool,
    user: UserInfo,
    audiences: Vec<String>,
    error: String,
}

pub struct TokenWebhook {
    webhook: Webhook,
    version: String,
    ttl: Duration,
    accepted: TtlCache<Arc<ReviewStatus>>,
    refused: TtlCache<Arc<ReviewStatus>>,
}

impl TokenWebhook {
    /// # Errors
    /// If the version or the endpoint cannot be used.
    pub fn new(config: &TokenWebhookConfig, http: Arc<dyn HttpClient>) -> Result<TokenWebhook, String> {
        check_version("authentication webhook", &config.version)?;
        Ok(TokenWebhook {
            webhook: Webhook::new(http, config.endpoint.clone(), DEFAULT_BACKOFF)?,
            version: config.version.clone(),
            ttl: config.cache_ttl,
            accepted: TtlCache::new(MAX_ANSWERS),
            refused: TtlCache::new(MAX_ANSWERS),
        })
    }

    /// The user of a token, with those of the `wanted` audiences that it is meant for; `None` if it is refused. An
    /// answer without audiences stands for the API server's `own`.
    ///
    /// # Errors
    /// The failure of the call, or the webhook's reason.
    pub async fn authenticate(
        &self,
        token: &str,
        wanted: &[String],
        own: &[String],
    ) -> Result<Option<(UserInfo, Vec<String>)>, String> {
        let spec = json!({"token": token, "audiences": wanted});
        let key = CacheKey::of(spec.to_string().as_bytes());
        let status = match self.accepted.get(&key).or_else(|| self.refused.get(&key)) {
            Some(status) => status,
            None => {
                let version = format!("authentication.k8s.io/{}", self.version);
                let review = json!({"kind": "TokenReview", "apiVersion": version, "metadata": {}, "spec": spec});
                let status = self.webhook.review::<ReviewStatus>(&review, DEFAULT_TIMEOUT).await;
                let status = Arc::new(status.map_err(|failure| failure.message)?);
                if !status.authenticated && !status.error.is_empty() {
                    return Err(status.error.clone());
                }
                let cache = if status.authenticated { &self.accepted } else { &self.refused };
                cache.insert(key, status.clone(), self.ttl);
                status
            }
        };
        let granted = if status.audiences.is_empty() { own } else { &status.audiences };
        let audiences: Vec<String> = wanted.iter().filter(|audience| granted.contains(audience)).cloned().collect();
        let is_accepted = status.authenticated && (wanted.is_empty() || !audiences.is_empty());
        Ok(is_accepted.then(|| (status.user.clone(), audiences)))
    }
}
