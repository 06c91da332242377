//! An OpenID provider: its discovery document, its keys, and the checks that all of its tokens pass.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use http::{HeaderValue, Request, header};
use kelson_common::tls::jws::WebKey;
use kelson_objects::json_object;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::claims::strings;
use super::config::IssuerSpec;
use super::jwt::{Jwt, parse_key_set};
use crate::metrics::{Metric, Registry, hash_label, unix_seconds};
use crate::webhook::{DEFAULT_TIMEOUT, Endpoint, HttpClient};

/// Least time between two requests for the keys. Each token that no key verifies asks for one.
const FETCH_PAUSE: Duration = Duration::from_millis(250);
/// Age at which keys are fetched again, so that a withdrawn one ends.
const MAX_KEY_AGE: Duration = Duration::from_secs(3600);
/// Seconds by which the clock of the provider may be ahead.
const CLOCK_SKEW: f64 = 60.0;
const MAX_REDIRECTS: usize = 10;

static FETCHED: Metric = Metric::gauge(
    "apiserver_authentication_jwt_authenticator_jwks_fetch_last_timestamp_seconds",
    &["apiserver_id_hash", "jwt_issuer_hash", "result"],
    "Time of the last request for the keys of an issuer.",
);
static KEY_SET: Metric = Metric::gauge(
    "apiserver_authentication_jwt_authenticator_jwks_fetch_last_key_set_info",
    &["apiserver_id_hash", "hash", "jwt_issuer_hash"],
    "Hash of the keys of an issuer.",
);

#[json_object]
struct DiscoveryDocument {
    issuer: Value,
    #[json("jwks_uri")]
    jwks_uri: Option<String>,
}

/// What all providers of a server share.
pub(super) struct Environment {
    pub http: Arc<dyn HttpClient>,
    pub registry: Arc<Registry>,
    /// Those that tokens may be signed with.
    pub algorithms: Vec<String>,
}

pub(super) struct Provider {
    pub spec: IssuerSpec,
    /// Names the issuer in metrics.
    pub hash: String,
    pub environment: Arc<Environment>,
    /// With the time until which they are used without a new request.
    keys: ArcSwapOption<(Vec<WebKey>, Instant)>,
    /// Held during a request, so that there is one at a time.
    fetch: Mutex<FetchState>,
}

#[derive(Default)]
struct FetchState {
    /// `None` until discovery has succeeded.
    keys_url: Option<String>,
    /// The start of the last request, and its outcome unless its caller left.
    last: Option<(Instant, Option<Result<(), String>>)>,
}

impl Provider {
    pub fn new(spec: IssuerSpec, environment: Arc<Environment>) -> Provider {
        let hash = hash_label(spec.url.as_bytes());
        Provider { spec, hash, environment, keys: ArcSwapOption::empty(), fetch: Mutex::default() }
    }

    /// Removes the series of an issuer that is no longer configured.
    pub fn remove_metrics(&self) {
        [&FETCHED, &KEY_SET].into_iter().for_each(|metric| self.environment.registry.remove(metric, &self.hash));
    }

    /// Gets a document, with the CA and the network of this provider. Only the first request has the token.
    pub async fn get(&self, url: &str, mut token: &str) -> Result<Bytes, String> {
        let certificate_authority = self.spec.certificate_authority.clone();
        let mut endpoint = Endpoint { url: url.into(), certificate_authority, ..Endpoint::default() };
        for _ in 0..MAX_REDIRECTS {
            let mut request = Request::new(Bytes::new());
            if !token.is_empty() {
                let value = HeaderValue::from_str(&format!("Bearer {token}")).map_err(|_| "malformed access token")?;
                request.headers_mut().insert(header::AUTHORIZATION, value);
            }
            let response = self.environment.http.fetch(&endpoint, self.spec.network(), request, DEFAULT_TIMEOUT).await;
            let response = response.map_err(|failure| failure.message)?;
            if response.status().is_success() {
                return Ok(response.into_body());
            }
            let location = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok());
            endpoint.url = match location.unwrap_or_default() {
                absolute if absolute.starts_with("https://") => absolute.into(),
                path if path.starts_with('/') => endpoint.url.split('/').take(3).collect::<Vec<_>>().join("/") + path,
                _ => return Err(format!("{url} redirects to something other than https")),
            };
            token = "";
        }
        Err(format!("{url}: stopped after {MAX_REDIRECTS} redirects"))
    }

    /// Reads the discovery document, unless that has been done.
    pub async fn discover(&self) -> Result<(), String> {
        self.keys_url(&mut *self.fetch.lock().await).await.map(drop)
    }

    async fn keys_url(&self, state: &mut FetchState) -> Result<String, String> {
        if let Some(url) = &state.keys_url {
            return Ok(url.clone());
        }
        let issuer = &self.spec.url;
        let mut url = self.spec.discovery_url.clone();
        if url.is_empty() {
            url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        }
        let document = serde_json::from_slice::<DiscoveryDocument>(&self.get(&url, "").await?);
        let document = document.map_err(|error| format!("failed to decode provider discovery object: {error}"))?;
        let found = document.issuer();
        if found != issuer {
            return Err(format!(
                "issuer did not match the issuer returned by provider, expected {issuer:?} got {found}"
            ));
        }
        let url = document.jwks_uri().ok_or("provider did not return JWKS URL")?;
        Ok(state.keys_url.insert(url.into()).clone())
    }

    /// Makes the keys at least as new as this call. Calls at the same time share one request.
    async fn refresh(&self) -> Result<(), String> {
        let asked = Instant::now();
        let mut state = self.fetch.lock().await;
        match &state.last {
            Some((started, Some(outcome))) if *started >= asked => return outcome.clone(),
            Some((started, _)) => tokio::time::sleep_until(*started + FETCH_PAUSE).await,
            None => {}
        }
        let started = Instant::now();
        // The pause also follows a request whose caller leaves.
        state.last = Some((started, None));
        let outcome = match self.keys_url(&mut state).await {
            Ok(url) => self.fetch_keys(&url).await.map_err(|why| format!("fetching keys: {why}")),
            Err(why) => Err(format!("authenticator not initialized: {why}")),
        };
        state.last = Some((started, Some(outcome.clone())));
        outcome
    }

    async fn fetch_keys(&self, url: &str) -> Result<(), String> {
        let registry = &self.environment.registry;
        let outcome = self.get(url, "").await.and_then(|text| {
            let keys = parse_key_set(&text).ok_or("failed to decode keys")?;
            self.keys.store(Some(Arc::new((keys, Instant::now() + MAX_KEY_AGE))));
            registry.remove(&KEY_SET, &self.hash);
            registry.set(&KEY_SET, &[registry.server_hash(), &hash_label(&text), &self.hash], 1.0);
            Ok(())
        });
        let result = if outcome.is_ok() { "success" } else { "failure" };
        registry.set_now(&FETCHED, &[registry.server_hash(), &self.hash, result]);
        outcome
    }

    /// Fetches the keys again if they are old. While that fails, the old ones stay.
    pub async fn renew_keys(&self) -> Result<(), String> {
        let is_old = self.keys.load().as_ref().is_some_and(|keys| keys.1 <= Instant::now());
        if is_old { self.refresh().await } else { Ok(()) }
    }

    /// Checks algorithm, audience, times and signature. Returns the time until the token expires.
    pub async fn verify(&self, token: &Jwt<'_>) -> Result<Duration, String> {
        let allowed = &self.environment.algorithms;
        let algorithm = token.algorithm();
        if !allowed.iter().any(|one| one == algorithm) {
            return Err(format!("id token signed with unsupported algorithm, expected {allowed:?} got {algorithm:?}"));
        }
        let wanted = &self.spec.audiences;
        let audiences = strings(token.claims.aud().clone()).unwrap_or_default();
        if !audiences.iter().any(|audience| wanted.contains(audience)) {
            return Err(format!("expected audience in {wanted:?} got {audiences:?}"));
        }
        let time = |claim: &Value| claim.as_f64().or_else(|| claim.as_str()?.parse().ok());
        let left = time(token.claims.exp()).and_then(|end| Duration::try_from_secs_f64(end - unix_seconds()).ok());
        let left = left.ok_or("token is expired")?;
        let not_before = token.claims.nbf();
        if !not_before.is_null() && !time(not_before).is_some_and(|start| start <= unix_seconds() + CLOCK_SKEW) {
            return Err("the current time is before the nbf (not before) time".into());
        }
        let is_signed = || self.keys.load().as_ref().is_some_and(|keys| token.is_signed_by(&keys.0));
        if !is_signed() {
            let refreshed = tokio::time::timeout(DEFAULT_TIMEOUT, self.refresh()).await;
            refreshed.map_err(|_| "fetching keys: context deadline exceeded")??;
            if !is_signed() {
                return Err("failed to verify signature: failed to verify id token signature".into());
            }
        }
        Ok(left)
    }
}
