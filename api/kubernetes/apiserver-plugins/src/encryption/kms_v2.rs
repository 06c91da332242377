//! KMS v2. The plugin encrypts one seed for each of its keys and each start of the server, and the key of a value is
//! derived from the seed. So writes make no call, and reads make one for each seed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use kelson_schema::validate::format::dns_subdomain;
use prost::Message;

use super::cipher::{Cipher, SEED, random};
use super::plugin::{KeyRequest, KeyResponse, Plugin, StatusResponse};
use crate::config_file::aggregate;
use crate::metrics::{Metric, hash_label};
use crate::ttl_cache::{CacheKey, TtlCache};

/// Time after the last confirmation of its key by the plugin for which a seed encrypts.
const WRITE_TTL: Duration = Duration::from_secs(180);
/// Time for which a decrypted seed is kept, and for which the failure to decrypt one is.
const SEED_TTL: Duration = Duration::from_secs(24 * 3600);
const FAILURE_TTL: Duration = Duration::from_secs(1);
const MAX_SEEDS: usize = 10_000;
/// Bytes of the ID of a key, of an encrypted seed, and of all annotations.
const MAX_KEY_ID: usize = 1024;
const MAX_SOURCE: usize = 1024;
const MAX_ANNOTATIONS: usize = 32 << 10;
/// Values of `source_type`.
const SOURCE_IS_KEY: i32 = 0;
const SOURCE_IS_SEED: i32 = 1;

const KEY_LABELS: &[&str] = &["apiserver_id_hash", "key_id_hash", "provider_name", "transformation_type"];
static KEY_USES: Metric =
    Metric::counter("apiserver_envelope_encryption_key_id_hash_total", KEY_LABELS, "Uses of a key of a KMS plugin.");
static KEY_USED: Metric = Metric::gauge(
    "apiserver_envelope_encryption_key_id_hash_last_timestamp_seconds",
    KEY_LABELS,
    "Time of the last use of a key of a KMS plugin.",
);
static KEY_REPORTED: Metric = Metric::gauge(
    "apiserver_envelope_encryption_key_id_hash_status_last_timestamp_seconds",
    &["apiserver_id_hash", "key_id_hash", "provider_name"],
    "Time at which a KMS plugin last named a key as its current one.",
);
static SEEDS: Metric =
    Metric::gauge("apiserver_envelope_encryption_dek_source_cache_size", &["provider_name"], "Decrypted seeds.");

/// A stored value.
#[derive(Clone, PartialEq, Message)]
struct EncryptedObject {
    #[prost(bytes = "vec", tag = "1")]
    data: Vec<u8>,
    #[prost(string, tag = "2")]
    key_id: String,
    /// The seed or key of `data`, encrypted by the plugin.
    #[prost(bytes = "vec", tag = "3")]
    source: Vec<u8>,
    #[prost(btree_map = "string, bytes", tag = "4")]
    annotations: BTreeMap<String, Vec<u8>>,
    #[prost(int32, tag = "5")]
    source_type: i32,
}

impl EncryptedObject {
    fn check(&self) -> Result<(), String> {
        check_key_id(&self.key_id).map_err(|why| format!("failed to validate key id: {why}"))?;
        let size: usize = self.annotations.iter().map(|(name, value)| name.len() + value.len()).sum();
        let is_domain = |name: &String| name.contains('.') && dns_subdomain(name.trim_end_matches('.')).is_empty();
        if !matches!(self.source_type, SOURCE_IS_KEY | SOURCE_IS_SEED) {
            Err(format!("unknown encryptedDEKSourceType: {}", self.source_type))
        } else if !(1..=MAX_SOURCE).contains(&self.source.len()) {
            Err(format!("failed to validate encrypted DEK source: it must have 1 to {MAX_SOURCE} bytes"))
        } else if size > MAX_ANNOTATIONS || !self.annotations.keys().all(is_domain) {
            Err(format!("failed to validate annotations: they need domain names, and at most {MAX_ANNOTATIONS} bytes"))
        } else {
            Ok(())
        }
    }
}

fn check_key_id(id: &str) -> Result<(), String> {
    match id.len() {
        0 => Err("keyID is empty".into()),
        1..=MAX_KEY_ID => Ok(()),
        length => Err(format!("keyID is {length} bytes, which exceeds the max size of {MAX_KEY_ID}")),
    }
}

/// The seed of new values.
#[derive(Clone)]
struct WriteSeed {
    cipher: Arc<Cipher>,
    /// Without data.
    envelope: EncryptedObject,
    expires: Instant,
}

pub(super) struct KmsV2 {
    pub plugin: Plugin,
    current: ArcSwapOption<WriteSeed>,
    /// By the envelope without data.
    seeds: TtlCache<Result<Arc<Cipher>, String>>,
}

impl KmsV2 {
    pub fn new(plugin: Plugin) -> KmsV2 {
        KmsV2 { plugin, current: ArcSwapOption::empty(), seeds: TtlCache::new(MAX_SEEDS) }
    }

    /// Asks the plugin for its health and its current key. A new key gets a new seed.
    pub async fn probe(&self) -> Result<(), String> {
        let Plugin { name, registry, .. } = &self.plugin;
        let status: StatusResponse = self.plugin.call("/v2.KeyManagementService/Status", ()).await.map_err(|why| {
            format!("failed to perform status section of the healthz check for KMS Provider {name}, error: {why}")
        })?;
        let mut problems = Vec::new();
        if status.healthz != "ok" {
            problems.push(format!("got unexpected healthz status: {}", status.healthz));
        }
        if !matches!(status.version.as_str(), "v2" | "v2beta1") {
            problems.push(format!("expected KMSv2 API version v2, got {}", status.version));
        }
        let hash = hash_label(status.key_id.as_bytes());
        match check_key_id(&status.key_id) {
            Ok(()) => {
                registry.set_now(&KEY_REPORTED, &[registry.server_hash(), &hash, name]);
                problems
                    .extend(self.renew(&status.key_id).await.err().map(|why| format!("failed to rotate DEK: {why}")));
            }
            Err(why) => problems.push(format!("got invalid KMSv2 KeyID hash {hash:?}: {why}")),
        }
        if problems.is_empty() {
            return Ok(());
        }
        Err(format!("kmsv2 Provider {name} is not healthy, error: {}", aggregate(&problems)))
    }

    async fn renew(&self, key_id: &str) -> Result<(), String> {
        let expires = Instant::now() + WRITE_TTL;
        let current = self.current.load_full().filter(|current| current.envelope.key_id == key_id);
        let renewed = match current {
            Some(current) => WriteSeed { expires, ..WriteSeed::clone(&current) },
            None => {
                let seed = random::<SEED>()?;
                let request =
                    KeyRequest { data: seed.into(), uid: uuid::Uuid::new_v4().into(), ..KeyRequest::default() };
                let sealed = self.plugin.call::<KeyResponse>("/v2.KeyManagementService/Encrypt", request).await;
                let sealed = sealed.map_err(|why| format!("failed to encrypt DEK, error: {why}"))?;
                if sealed.key_id != key_id {
                    return Err("the plugin encrypts with another key than its status names".into());
                }
                let KeyResponse { data: source, key_id, annotations } = sealed;
                let envelope =
                    EncryptedObject { data: Vec::new(), key_id, source, annotations, source_type: SOURCE_IS_SEED };
                envelope.check()?;
                WriteSeed { cipher: Arc::new(Cipher::derived(&seed).ok_or("invalid seed length")?), envelope, expires }
            }
        };
        self.remember(CacheKey::of(&renewed.envelope.encode_to_vec()), Ok(renewed.cipher.clone()));
        self.current.store(Some(Arc::new(renewed)));
        Ok(())
    }

    fn remember(&self, key: CacheKey, cipher: Result<Arc<Cipher>, String>) {
        let ttl = if cipher.is_ok() { SEED_TTL } else { FAILURE_TTL };
        self.seeds.insert(key, cipher, ttl);
        self.plugin.registry.set(&SEEDS, &[&self.plugin.name], self.seeds.len() as f64);
    }

    fn count_use(&self, key_id: &str, direction: &str) {
        let Plugin { name, registry, .. } = &self.plugin;
        let labels = [registry.server_hash(), &hash_label(key_id.as_bytes()), name, direction];
        registry.increment(&KEY_USES, &labels);
        registry.set_now(&KEY_USED, &labels);
    }

    pub fn seal(&self, plain: &[u8], context: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
        let name = &self.plugin.name;
        let current = self.current.load_full().ok_or_else(|| format!("KMS provider {name} has not answered yet"))?;
        let mut object = current.envelope.clone();
        if Instant::now() > current.expires {
            let hash = hash_label(object.key_id.as_bytes());
            return Err(format!("encryptedDEKSource with keyID hash {hash:?} expired: check the KMS provider {name}"));
        }
        current.cipher.seal(plain, context, &mut object.data)?;
        self.count_use(&object.key_id, "to_storage");
        object.encode(out).map_err(|error| error.to_string())
    }

    /// Returns the value, and whether a write would use another key of the plugin.
    pub async fn open(&self, stored: &[u8], context: &[u8]) -> Result<(Vec<u8>, bool), String> {
        let mut envelope = EncryptedObject::decode(stored).map_err(|error| error.to_string())?;
        envelope.check()?;
        let data = std::mem::take(&mut envelope.data);
        let key = CacheKey::of(&envelope.encode_to_vec());
        let cipher = match self.seeds.get(&key) {
            Some(known) => known,
            None => {
                let cipher = self.decrypt_source(&envelope).await;
                self.remember(key, cipher.clone());
                cipher
            }
        };
        let plain = cipher?.open(&data, context)?;
        self.count_use(&envelope.key_id, "from_storage");
        let has_other_key = self.current.load().as_ref().is_some_and(|now| now.envelope.key_id != envelope.key_id);
        Ok((plain, has_other_key || envelope.source_type != SOURCE_IS_SEED))
    }

    async fn decrypt_source(&self, envelope: &EncryptedObject) -> Result<Arc<Cipher>, String> {
        let EncryptedObject { key_id, source, annotations, source_type, .. } = envelope.clone();
        let request = KeyRequest { data: source, uid: uuid::Uuid::new_v4().into(), key_id, annotations };
        let opened = self.plugin.call::<KeyResponse>("/v2.KeyManagementService/Decrypt", request).await;
        let secret = opened.map_err(|why| format!("failed to decrypt DEK, error: {why}"))?.data;
        let cipher = if source_type == SOURCE_IS_SEED { Cipher::derived(&secret) } else { Cipher::gcm(&secret) };
        cipher.map(Arc::new).ok_or_else(|| "the KMS plugin returned a key of a wrong length".into())
    }
}
