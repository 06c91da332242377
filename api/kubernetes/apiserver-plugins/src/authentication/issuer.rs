//! Authenticates the tokens of one issuer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kelson_objects::Object;
use parking_lot::Mutex;
use serde_json::Value;

use super::claims::ClaimMapper;
use super::config::IssuerSpec;
use super::jwt::{IdClaims, Jwt};
use super::provider::Provider;
use super::user::UserInfo;
use crate::metrics::Metric;
use crate::ttl_cache::{CacheKey, TtlCache};

/// Time for which an accepted token is not checked again, unless it expires, and the number of such tokens.
const TOKEN_TTL: Duration = Duration::from_secs(10);
const MAX_TOKENS: usize = 4096;
/// Issuers of distributed claims whose keys are kept.
const MAX_CLAIM_ISSUERS: usize = 64;

static LATENCY: Metric = Metric::histogram(
    "apiserver_authentication_jwt_authenticator_latency_seconds",
    &["jwt_issuer_hash", "result"],
    &[0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0],
    "Time to authenticate a token of an issuer.",
);

pub(super) struct Issuer {
    pub provider: Provider,
    mapper: ClaimMapper,
    accepted: TtlCache<UserInfo>,
    claim_issuers: Mutex<BTreeMap<String, Arc<Provider>>>,
}

impl Issuer {
    pub fn new(provider: Provider, mapper: ClaimMapper) -> Issuer {
        Issuer { provider, mapper, accepted: TtlCache::new(MAX_TOKENS), claim_issuers: Mutex::default() }
    }

    /// `token` is `text`, parsed, and names this issuer.
    pub async fn authenticate(&self, text: &str, token: Jwt<'_>) -> Result<UserInfo, String> {
        let key = CacheKey::of(text.as_bytes());
        let started = Instant::now();
        if let Some(user) = self.accepted.get(&key) {
            return Ok(user);
        }
        let outcome = self.check(token).await;
        let labels = [self.provider.hash.as_str(), if outcome.is_ok() { "success" } else { "failure" }];
        self.provider.environment.registry.observe(&LATENCY, &labels, started.elapsed().as_secs_f64());
        let (user, left) = outcome.map_err(|why| format!("oidc: {why}"))?;
        self.accepted.insert(key, user.clone(), left.saturating_sub(started.elapsed()).min(TOKEN_TTL));
        Ok(user)
    }

    async fn check(&self, token: Jwt<'_>) -> Result<(UserInfo, Duration), String> {
        let left = self.provider.verify(&token).await.map_err(|why| format!("verify token: oidc: {why}"))?;
        let mut claims = Value::from(token.claims);
        if let Some(name) = self.mapper.groups_claim().filter(|name| claims.get(name).is_none()) {
            let found = self.distributed_claim(IdClaims::of(&claims), name).await;
            if let Some(groups) = found.map_err(|why| format!("could not expand distributed claims: {why}"))? {
                claims[name] = groups;
            }
        }
        Ok((self.mapper.user(claims)?, left))
    }

    /// A claim that a verified token leaves to another server, which answers with a token of its own.
    async fn distributed_claim(&self, claims: &IdClaims, name: &str) -> Result<Option<Value>, String> {
        let Some(source) = claims.claim_names().get(name) else { return Ok(None) };
        let missing = || format!("id token _claim_names contained a source {source} missing in _claims_sources");
        let source = claims.claim_sources().get(source).ok_or_else(missing)?;
        let url = source.endpoint();
        if url.is_empty() {
            return Ok(None);
        }

        let answer = self.provider.get(url, source.access_token()).await?;
        let token = std::str::from_utf8(&answer).ok().and_then(|text| Jwt::parse(text.trim()));
        let token = token.ok_or_else(|| format!("the answer of {url} is not a token"))?;
        let provider = self.claim_issuer(token.issuer());
        // The old keys stay if the issuer does not answer.
        let _ = provider.renew_keys().await;
        provider.verify(&token).await.map_err(|why| format!("verify distributed claim token: {why}"))?;
        let absent = || format!("jwt returned by distributed claim endpoint {url:?} did not contain claim: {name}");
        token.claims.json().get(name).cloned().map(Some).ok_or_else(absent)
    }

    fn claim_issuer(&self, url: &str) -> Arc<Provider> {
        let mut issuers = self.claim_issuers.lock();
        if issuers.len() >= MAX_CLAIM_ISSUERS && !issuers.contains_key(url) {
            issuers.pop_first();
        }
        let provider = issuers.entry(url.into()).or_insert_with(|| {
            let mut spec: IssuerSpec = self.provider.spec.clone();
            if spec.url != url {
                (spec.url, spec.discovery_url) = (url.into(), String::new());
            }
            Arc::new(Provider::new(spec, self.provider.environment.clone()))
        });
        provider.clone()
    }
}
