//! KMS v1, which is deprecated: each value has a key of its own, which the plugin encrypts.
//!
//! Stored: the length of the encrypted key in two bytes, that key, and the value in AES-GCM. Old values are in AES-CBC.

use std::time::Duration;

use super::cipher::{Cipher, SEED, random};
use super::plugin::{KeyResponse, Plugin, StatusResponse, VersionedRequest};
use crate::ttl_cache::{CacheKey, TtlCache};

const VERSION: &str = "v1beta1";
const DEFAULT_CACHE_SIZE: i32 = 1000;
const CACHE_TTL: Duration = Duration::from_secs(24 * 3600);

pub(super) struct KmsV1 {
    pub plugin: Plugin,
    /// Keys by their encrypted form; `None` if the cache is disabled.
    keys: Option<TtlCache<Vec<u8>>>,
}

impl KmsV1 {
    pub fn new(plugin: Plugin, cache_size: Option<i32>) -> KmsV1 {
        KmsV1 { plugin, keys: usize::try_from(cache_size.unwrap_or(DEFAULT_CACHE_SIZE)).ok().map(TtlCache::new) }
    }

    async fn call(&self, method: &str, data: &[u8]) -> Result<Vec<u8>, String> {
        let request = VersionedRequest { version: VERSION.into(), data: data.into() };
        let method = format!("/v1beta1.KeyManagementService/{method}");
        Ok(self.plugin.call::<KeyResponse>(&method, request).await?.data)
    }

    /// Has the plugin encrypt and decrypt a word.
    pub async fn probe(&self) -> Result<(), String> {
        let name = &self.plugin.name;
        let failed = |part: &str, why: String| {
            format!("failed to perform {part} section of the healthz check for KMS Provider {name}, error: {why}")
        };
        let sealed = self.call("Encrypt", b"ping").await.map_err(|why| failed("encrypt", why))?;
        self.call("Decrypt", &sealed).await.map_err(|why| failed("decrypt", why))?;
        let request = VersionedRequest { version: VERSION.into(), data: Vec::new() };
        let status: StatusResponse = self.plugin.call("/v1beta1.KeyManagementService/Version", request).await?;
        if status.version != VERSION {
            return Err(format!("KMS provider api version {} is not supported, only {VERSION} is", status.version));
        }
        Ok(())
    }

    fn remember(&self, sealed: &[u8], key: &[u8]) {
        if let Some(keys) = &self.keys {
            keys.insert(CacheKey::of(sealed), key.into(), CACHE_TTL);
        }
    }

    pub async fn seal(&self, plain: &[u8], context: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
        let key = random::<SEED>()?;
        let sealed = self.call("Encrypt", &key).await.map_err(|why| format!("failed to encrypt DEK, error: {why}"))?;
        self.remember(&sealed, &key);
        out.extend(u16::try_from(sealed.len()).map_err(|_| "the encrypted DEK is too long")?.to_be_bytes());
        out.extend(sealed);
        Ok(Cipher::gcm(&key).ok_or("invalid key size")?.seal(plain, context, out)?)
    }

    /// Returns the value, and whether it is in the old cipher.
    pub async fn open(&self, stored: &[u8], context: &[u8]) -> Result<(Vec<u8>, bool), String> {
        let split = |(length, rest): (&[u8; 2], _)| <[u8]>::split_at_checked(rest, u16::from_be_bytes(*length).into());
        let parts = stored.split_first_chunk().and_then(split);
        let (sealed, value) = parts.ok_or("invalid data encountered by envelope transformer")?;
        let key = match self.keys.as_ref().and_then(|keys| keys.get(&CacheKey::of(sealed))) {
            Some(key) => key,
            None => self.call("Decrypt", sealed).await.map_err(|why| format!("error while decrypting key: {why}"))?,
        };
        self.remember(sealed, &key);
        let (gcm, cbc) = Cipher::gcm(&key).zip(Cipher::cbc(&key)).ok_or("invalid key size")?;
        let opened = gcm.open(value, context).map(|plain| (plain, false));
        Ok(opened.or_else(|why| cbc.open(value, context).map(|plain| (plain, true)).map_err(|_| why))?)
    }
}
