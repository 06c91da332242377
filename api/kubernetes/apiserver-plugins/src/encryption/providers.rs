//! The providers of one configuration. The first one of a resource encrypts, and the prefix of a stored value selects
//! those that may decrypt it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::sync::Mutex;

use super::cipher::Cipher;
use super::config::{self, EncryptionFile, KmsSpec, ProviderSpec};
use super::kms_v1::KmsV1;
use super::kms_v2::KmsV2;
use super::plugin::Plugin;
use crate::config_file::aggregate;
use crate::metrics::{Metric, Registry};
use crate::storage::GroupResource;

/// The beginning of every encrypted value.
pub(super) const ENCRYPTED: &str = "k8s:enc:";
/// Times for which the result of a probe holds.
const HEALTHY_TTL: Duration = Duration::from_secs(20);
const UNHEALTHY_TTL: Duration = Duration::from_secs(3);

static OPERATIONS: Metric = Metric::counter(
    "apiserver_storage_transformation_operations_total",
    &["resource", "status", "transformation_type", "transformer_prefix"],
    "Values that were encrypted or decrypted.",
);
static DURATION: Metric = Metric::histogram(
    "apiserver_storage_transformation_duration_seconds",
    &["transformation_type", "transformer_prefix"],
    &[5e-6, 2e-5, 8e-5, 0.00032, 0.00128, 0.00512, 0.02048, 0.08192, 0.32768, 1.31072, 5.24288],
    "Time to encrypt or decrypt a value.",
);

/// A decrypted value.
pub(super) struct Opened {
    pub plain: Vec<u8>,
    /// Whether a write would use another key.
    pub is_stale: bool,
}

enum Method {
    Identity,
    Local(Cipher),
    KmsV1(KmsV1),
    KmsV2(KmsV2),
}

/// One key, or one KMS plugin.
struct Provider {
    prefix: String,
    /// The prefix without the name of a local key.
    label: String,
    method: Method,
    /// The result of a plugin's last probe, with the time until which it holds.
    health: Mutex<Option<(Instant, Result<(), String>)>>,
}

pub(super) struct Providers {
    /// Entries of `resources`, each with its providers. Wildcards follow the names that they cover.
    rules: Vec<(String, Vec<Arc<Provider>>)>,
    plugins: Vec<Arc<Provider>>,
    registry: Arc<Registry>,
}

impl Providers {
    /// Makes no call yet.
    pub fn new(file: &EncryptionFile, allows_kms_v1: bool, registry: Arc<Registry>) -> Result<Providers, String> {
        let mut all = Providers { rules: Vec::new(), plugins: Vec::new(), registry };
        for rule in &file.resources {
            let mut providers = Vec::new();
            for spec in &rule.providers {
                if !allows_kms_v1 && spec.kms.as_ref().is_some_and(KmsSpec::is_v1) {
                    return Err("KMSv1 is deprecated and will only receive security updates going forward. Use KMSv2 \
                                instead.  Set --feature-gates=KMSv1=true to use the deprecated KMSv1 feature."
                        .into());
                }
                providers
                    .extend(Provider::all(spec, &all.registry).ok_or("a key is invalid")?.into_iter().map(Arc::new));
                all.plugins.extend(spec.kms.as_ref().and(providers.last().cloned()));
            }
            for name in &rule.resources {
                match all.rules.iter_mut().find(|(known, _)| known == name) {
                    Some((_, earlier)) => earlier.extend_from_slice(&providers),
                    None => all.rules.push((name.clone(), providers.clone())),
                }
            }
        }
        Ok(all)
    }

    fn of(&self, resource: GroupResource<'_>) -> Option<&[Arc<Provider>]> {
        self.rules.iter().find(|(name, _)| config::matches(name, resource)).map(|(_, providers)| &providers[..])
    }

    /// Whether a rule names the resource.
    pub fn covers(&self, resource: GroupResource<'_>) -> bool {
        self.of(resource).is_some()
    }

    /// The stored form of a value; `None` if it is the value itself.
    pub async fn seal(&self, resource: GroupResource<'_>, key: &[u8], plain: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let Some(provider) = self.of(resource).and_then(<[_]>::first) else { return Ok(None) };
        let started = Instant::now();
        let mut stored = provider.prefix.as_bytes().to_vec();
        let outcome = match &provider.method {
            Method::Identity => return Ok(None),
            Method::Local(cipher) => cipher.seal(plain, key, &mut stored).map_err(String::from),
            Method::KmsV1(kms) => kms.seal(plain, key, &mut stored).await,
            Method::KmsV2(kms) => kms.seal(plain, key, &mut stored),
        };
        self.record(resource, "to_storage", &provider.label, started, outcome.is_ok());
        outcome.map(|()| Some(stored))
    }

    /// Decrypts a value of a resource that a rule names. Several keys may have the same prefix.
    pub async fn open(&self, resource: GroupResource<'_>, key: &[u8], stored: &[u8]) -> Result<Opened, String> {
        let providers = self.of(resource).unwrap_or_default();
        let mut failures = Vec::new();
        for (position, provider) in providers.iter().enumerate() {
            let Some(rest) = stored.strip_prefix(provider.prefix.as_bytes()) else { continue };
            let started = Instant::now();
            let outcome = match &provider.method {
                Method::Identity if stored.starts_with(ENCRYPTED.as_bytes()) => continue,
                Method::Identity => Ok((rest.to_vec(), false)),
                Method::Local(cipher) => cipher.open(rest, key).map(|plain| (plain, false)).map_err(String::from),
                Method::KmsV1(kms) => kms.open(rest, key).await,
                Method::KmsV2(kms) => kms.open(rest, key).await,
            };
            self.record(resource, "from_storage", &provider.label, started, outcome.is_ok());
            match outcome {
                Ok((plain, is_stale)) => return Ok(Opened { plain, is_stale: is_stale || position > 0 }),
                Err(why) => failures.push(why),
            }
        }
        if !failures.is_empty() {
            return Err(aggregate(&failures));
        }
        self.record(resource, "from_storage", "unknown", Instant::now(), false);
        Err(match providers.iter().find(|provider| stored.starts_with(provider.label.as_bytes())) {
            Some(provider) if provider.label.contains("secretbox") => {
                "no matching key was found for the provided Secretbox transformer".into()
            }
            Some(_) => "no matching key was found for the provided AES transformer".into(),
            None => "no matching prefix found".into(),
        })
    }

    fn record(&self, resource: GroupResource<'_>, direction: &str, prefix: &str, started: Instant, is_done: bool) {
        let status = if is_done { "OK" } else { "unknown-non-grpc" };
        self.registry.increment(&OPERATIONS, &[&resource.to_string(), status, direction, prefix]);
        if is_done {
            self.registry.observe(&DURATION, &[direction, prefix], started.elapsed().as_secs_f64());
        }
    }

    pub fn plugins(&self) -> usize {
        self.plugins.len()
    }

    pub fn has_kms_v1(&self) -> bool {
        self.plugins.iter().any(|plugin| matches!(plugin.method, Method::KmsV1(_)))
    }

    /// The health of each KMS plugin. A plugin is asked only if its last answer is too old.
    pub async fn probe(&self) -> Vec<Result<(), String>> {
        join_all(self.plugins.iter().map(|plugin| plugin.probe())).await
    }
}

impl Provider {
    /// The providers of an entry of a file that has been checked.
    fn all(spec: &ProviderSpec, registry: &Arc<Registry>) -> Option<Vec<Provider>> {
        let provider = |prefix, label, method| Provider { prefix, label, method, health: Mutex::default() };
        type Constructor = fn(&[u8]) -> Option<Cipher>;
        let (algorithm, list, cipher): (_, _, Constructor) = match spec {
            ProviderSpec { aesgcm: Some(list), .. } => ("aesgcm", list, Cipher::gcm),
            ProviderSpec { aescbc: Some(list), .. } => ("aescbc", list, Cipher::cbc),
            ProviderSpec { secretbox: Some(list), .. } => ("secretbox", list, Cipher::secretbox),
            ProviderSpec { kms: Some(kms), .. } => {
                let plugin = Plugin::new(kms, registry.clone());
                let (version, method) = match kms.is_v1() {
                    true => (1, Method::KmsV1(KmsV1::new(plugin, kms.cachesize))),
                    false => (2, Method::KmsV2(KmsV2::new(plugin))),
                };
                let prefix = format!("{ENCRYPTED}kms:v{version}:{}:", kms.name);
                return Some(vec![provider(prefix.clone(), prefix, method)]);
            }
            _ => return Some(vec![provider(String::new(), "identity".into(), Method::Identity)]),
        };
        let label = format!("{ENCRYPTED}{algorithm}:v1:");
        let keys = list.keys.iter().map(|key| {
            Some(provider(format!("{label}{}:", key.name), label.clone(), Method::Local(cipher(&key.secret()?)?)))
        });
        keys.collect()
    }

    async fn probe(&self) -> Result<(), String> {
        let mut health = self.health.lock().await;
        if let Some((_, result)) = health.as_ref().filter(|(until, _)| Instant::now() < *until) {
            return result.clone();
        }
        let result = match &self.method {
            Method::KmsV1(kms) => kms.probe().await,
            Method::KmsV2(kms) => kms.probe().await,
            Method::Identity | Method::Local(_) => Ok(()),
        };
        if let Err(error) = &result
            && health.as_ref().is_none_or(|(_, last)| *last != result)
        {
            tracing::warn!(error, "a KMS plugin is not healthy");
        }
        *health = Some((Instant::now() + if result.is_ok() { HEALTHY_TTL } else { UNHEALTHY_TTL }, result.clone()));
        result
    }
}
