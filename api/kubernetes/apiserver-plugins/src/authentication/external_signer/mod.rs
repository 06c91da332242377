//! A server on a Unix socket that signs the tokens of service accounts (`--service-account-signing-endpoint`).

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use kelson_common::tls::jws::{Base64Rules, JwsPublicKey, encode_part};
use kelson_wire::grpc;
use prost::Message;
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::metrics::{Metric, REQUEST_BUCKETS, Registry};

/// Time for which the start waits for the signer, and the pause between its attempts.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const START_PAUSE: Duration = Duration::from_millis(250);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause after keys could not be fetched.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// Longest time between two fetches of the keys, whatever the signer suggests.
const MAX_REFRESH: Duration = Duration::from_secs(7 * 24 * 3600);
/// Bytes of the id of a key.
const MAX_KEY_ID: usize = 1024;
/// Seconds that a signer must allow as the life of a token.
const MIN_LIFE: i64 = 600;

static LATENCY: Metric = Metric::histogram(
    "apiserver_externaljwt_request_duration_seconds",
    &["code", "method"],
    REQUEST_BUCKETS,
    "Time for a call to the external signer.",
);
static FETCHES: Metric =
    Metric::counter("apiserver_externaljwt_fetch_keys_request_total", &["code"], "Requests for the signer's keys.");
static SIGNATURES: Metric =
    Metric::counter("apiserver_externaljwt_sign_request_total", &["code"], "Requests for a signature.");
static FETCHED: Metric =
    Metric::gauge("apiserver_externaljwt_fetch_keys_success_timestamp", &[], "Time of the last fetch of the keys.");
static DATA_TIME: Metric =
    Metric::gauge("apiserver_externaljwt_fetch_keys_data_timestamp", &[], "Time at which the signer read these keys.");

/// A key that verifies tokens of service accounts.
pub struct VerifyingKey {
    pub id: String,
    pub key: JwsPublicKey,
    /// Whether OpenID discovery lists it. Other keys verify only older tokens.
    pub is_published: bool,
}

/// The keys that the signer has sent last.
pub struct SignerKeys {
    pub keys: Vec<VerifyingKey>,
    /// When they are fetched again.
    pub refresh_at: Instant,
}

/// The client of a signer.
pub struct ExternalSigner {
    socket: String,
    registry: Arc<Registry>,
    keys: ArcSwap<SignerKeys>,
    /// The start of the latest fetch. It is held during a fetch, so that concurrent callers share one.
    last_fetch: Mutex<Instant>,
    /// Longest life of a token.
    pub max_life: Duration,
}

impl ExternalSigner {
    /// Waits until the signer sends its keys.
    ///
    /// # Errors
    /// It does not do so within a minute, or allows only tokens of less than 10 minutes.
    pub async fn connect(socket: &str, registry: Arc<Registry>) -> Result<ExternalSigner, String> {
        let began = Instant::now();
        while grpc::connect(socket).await.is_err() && began.elapsed() < START_TIMEOUT {
            tokio::time::sleep(START_PAUSE).await;
        }
        let keys = ArcSwap::from_pointee(SignerKeys { keys: Vec::new(), refresh_at: began });
        let last_fetch = Mutex::new(began);
        let signer = ExternalSigner { socket: socket.to_owned(), registry, keys, last_fetch, max_life: Duration::ZERO };
        signer.fetch().await?;
        let Metadata { max_life } = signer.call("Metadata", (), None).await?;
        if max_life < MIN_LIFE {
            return Err(format!(
                "max token life supported by external-jwt-signer ({max_life}s) is less than acceptable (min {MIN_LIFE}s)"
            ));
        }
        Ok(ExternalSigner { max_life: Duration::from_secs(max_life.unsigned_abs()), ..signer })
    }

    /// Fetches the keys as often as the signer suggests. The earlier ones stay while that fails.
    pub async fn maintain(self: Arc<Self>) {
        loop {
            tokio::time::sleep_until(self.keys().refresh_at).await;
            if let Err(error) = self.refresh().await {
                tracing::warn!(error, "the keys of the external signer could not be fetched");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    pub fn keys(&self) -> Arc<SignerKeys> {
        self.keys.load_full()
    }

    /// The keys, fetched again if none has this id.
    pub async fn keys_for(&self, id: &str) -> Arc<SignerKeys> {
        if !id.is_empty()
            && self.keys().keys.iter().all(|key| key.id != id)
            && let Err(error) = self.refresh().await
        {
            tracing::debug!(error, "the keys of the external signer could not be fetched");
        }
        self.keys()
    }

    /// Returns the token with these claims, which are JSON.
    ///
    /// # Errors
    /// The signer fails, or its header is not that of a token which others can verify.
    pub async fn sign(&self, claims: &[u8]) -> Result<String, String> {
        let claims = encode_part(claims);
        let signed = self.call("Sign", SignRequest { claims: claims.clone() }, Some(&SIGNATURES)).await;
        let Signature { header, signature } = signed.map_err(|why| format!("while signing jwt: {why}"))?;
        let id = key_id_of(&header).map_err(|why| format!("while validating header: {why}"))?;
        if self.keys_for(&id).await.keys.iter().any(|key| key.id == id && !key.is_published) {
            return Err(format!(
                "while validating header: key used for signing JWT (kid: {id}) is excluded from OIDC discovery docs"
            ));
        }
        if signature.is_empty() {
            return Err("empty signature returned".into());
        }
        Ok(format!("{header}.{claims}.{signature}"))
    }

    /// Fetches the keys, unless a fetch has begun since this call.
    async fn refresh(&self) -> Result<(), String> {
        let asked = Instant::now();
        let mut last_fetch = self.last_fetch.lock().await;
        if *last_fetch > asked {
            return Ok(());
        }
        *last_fetch = Instant::now();
        self.fetch().await
    }

    async fn fetch(&self) -> Result<(), String> {
        let list: KeyList = self.call("FetchKeys", (), Some(&FETCHES)).await?;
        if list.refresh_seconds <= 0 {
            return Err(format!("found invalid refresh hint ({}s)", list.refresh_seconds));
        }
        if list.keys.is_empty() {
            return Err("found no keys".into());
        }
        let read_at = list.read_at.ok_or("invalid data timestamp")?;
        let keys = list.keys.into_iter().map(SentKey::parse).collect::<Result<_, _>>()?;
        let refresh_at = Instant::now() + Duration::from_secs(list.refresh_seconds.unsigned_abs()).min(MAX_REFRESH);
        self.keys.store(Arc::new(SignerKeys { keys, refresh_at }));
        self.registry.set_now(&FETCHED, &[]);
        self.registry.set(&DATA_TIME, &[], read_at.seconds as f64 + f64::from(read_at.nanos) / 1e9);
        Ok(())
    }

    async fn call<M: Message + Default>(
        &self,
        method: &str,
        request: impl Message,
        counter: Option<&'static Metric>,
    ) -> Result<M, String> {
        let started = Instant::now();
        let method = format!("/v1.ExternalJWTSigner/{method}");
        let request = grpc::frame(&request);
        let result = grpc::unary(&self.socket, &method, request, CALL_TIMEOUT).await;
        let code = result.as_ref().map_or_else(|error| error.code, |_| "OK");
        self.registry.observe(&LATENCY, &[code, &method], started.elapsed().as_secs_f64());
        if let Some(counter) = counter {
            self.registry.increment(counter, &[code]);
        }
        result.map_err(|error| error.to_string())
    }
}

/// Checks the header that a signer has made, and returns the id of its key.
fn key_id_of(header: &str) -> Result<String, String> {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Header {
        alg: String,
        kid: String,
        typ: String,
    }
    let text = Base64Rules::Canonical.decode(header).map_err(|error| format!("while unwrapping header: {error}"))?;
    let Header { alg, kid, typ } =
        serde_json::from_slice(&text).map_err(|error| format!("while parsing header JSON: {error}"))?;
    match kid.len() {
        _ if typ != "JWT" => Err("bad type".into()),
        0 => Err("key id missing".into()),
        length if length > MAX_KEY_ID => Err("key id longer than 1 kb".into()),
        _ if !["RS256", "ES256", "ES384", "ES512"].contains(&alg.as_str()) => {
            Err(format!("bad signing algorithm {alg:?}"))
        }
        _ => Ok(kid),
    }
}

#[derive(Clone, PartialEq, Message)]
struct SignRequest {
    #[prost(string, tag = "1")]
    claims: String,
}

#[derive(Clone, PartialEq, Message)]
struct Signature {
    #[prost(string, tag = "1")]
    header: String,
    #[prost(string, tag = "2")]
    signature: String,
}

#[derive(Clone, PartialEq, Message)]
struct KeyList {
    #[prost(message, repeated, tag = "1")]
    keys: Vec<SentKey>,
    #[prost(message, optional, tag = "2")]
    read_at: Option<Timestamp>,
    #[prost(int64, tag = "3")]
    refresh_seconds: i64,
}

#[derive(Clone, PartialEq, Message)]
struct SentKey {
    #[prost(string, tag = "1")]
    id: String,
    /// SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", tag = "2")]
    der: Vec<u8>,
    #[prost(bool, tag = "3")]
    is_excluded: bool,
}

impl SentKey {
    fn parse(self) -> Result<VerifyingKey, String> {
        if !(1..=MAX_KEY_ID).contains(&self.id.len()) {
            return Err(format!("found invalid public key id {:?}", self.id));
        }
        let key = JwsPublicKey::from_der("a key of the external signer", &self.der).map_err(|why| why.to_string())?;
        Ok(VerifyingKey { id: self.id, key, is_published: !self.is_excluded })
    }
}

#[derive(Clone, PartialEq, Message)]
struct Timestamp {
    #[prost(int64, tag = "1")]
    seconds: i64,
    #[prost(int32, tag = "2")]
    nanos: i32,
}

#[derive(Clone, PartialEq, Message)]
struct Metadata {
    /// In seconds.
    #[prost(int64, tag = "1")]
    max_life: i64,
}

#[cfg(test)]
mod tests;
