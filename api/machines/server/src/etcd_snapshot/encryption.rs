//! Encrypts and decrypts single values with the API server's own layer, so that all its providers work, also KMS.

use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;
use kelson_generic::encryption::EncryptedStore;
use kelson_kube::ConfigFile;
use kelson_wire::model::ModelStore;
use kelson_wire::store::Store;
use tokio::runtime::Handle;

use super::layout::resource_keys;

pub fn is_encrypted(value: &[u8]) -> bool {
    value.starts_with(b"k8s:enc:")
}

/// The providers of one EncryptionConfiguration. All methods block, and need a runtime on other threads.
pub struct ValueEncryption {
    /// Holds one value at a time.
    below: ModelStore,
    above: EncryptedStore,
}

impl ValueEncryption {
    pub fn new(configuration: String) -> Result<ValueEncryption> {
        let below = ModelStore::new();
        let file = ConfigFile::from_text(configuration);
        let allows_kms_v1 = true;
        let opening =
            EncryptedStore::new(Arc::new(below.clone()), resource_keys().into(), &file, allows_kms_v1, Arc::default());
        let above = Handle::current().block_on(opening).map_err(anyhow::Error::msg)?;
        Ok(ValueEncryption { below, above })
    }

    /// Leaves the value of a resource that the configuration does not name.
    pub fn encrypt(&self, key: &[u8], plain: Bytes) -> Result<Bytes> {
        if self.above.covers(key) { self.pass(key, plain, &self.above, &self.below) } else { Ok(plain) }
    }

    fn pass(&self, key: &[u8], value: Bytes, entry: &dyn Store, exit: &dyn Store) -> Result<Bytes> {
        let key = Bytes::copy_from_slice(key);
        Handle::current().block_on(async {
            entry.put(key.clone(), value, 0, 0).await?;
            let read = exit.get(key.clone()).await;
            self.below.delete(key, self.below.revision()).await?;
            self.below.compact(self.below.revision()).await?;
            Ok(read?.object.context("the value has vanished")?.value)
        })
    }
}

/// The clear text of a stored value.
pub fn decrypt(encryption: Option<&ValueEncryption>, key: &[u8], stored: &[u8]) -> Result<Bytes> {
    let stored = Bytes::copy_from_slice(stored);
    if !is_encrypted(&stored) {
        return Ok(stored);
    }
    let encryption = encryption.filter(|encryption| encryption.above.covers(key)).context("it has no provider")?;
    encryption.pass(key, stored, &encryption.below, &encryption.above)
}
