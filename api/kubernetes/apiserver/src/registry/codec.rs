//! Custom resources on their way to and from the store.
//!
//! Handlers see a custom resource in the version of the request. Its schema is what validates and defaults a write.
//!
//! | direction | steps |
//! |---|---|
//! | to the store | conversion to the storage version, pruning by that version |
//! | from the store | pruning and defaults by the version of the object, conversion, pruning by the new version |
//!
//! The watch cache holds objects after their defaults, so lists and watches of the stored version only copy text.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use kelson_kinds::custom::CustomType;
use kelson_kinds::json_scan;
use kelson_tree::Value;
use tokio_util::sync::CancellationToken;

/// Converts an object to an `apiVersion`, or says why it cannot.
pub type Converter = Box<dyn Fn(Value, &str) -> Result<Value, String> + Send + Sync>;

/// The versions of one custom resource. A change of its definition's spec replaces it.
#[derive(Default)]
pub struct Codec {
    /// The `apiVersion` in which objects are written.
    pub storage_version: String,
    /// By `apiVersion`, including versions that are not served.
    types: Vec<(String, Arc<CustomType>)>,
    /// `None` if the versions differ only in their name.
    converter: Option<Converter>,
    has_changed_text: AtomicBool,
    has_other_versions: AtomicBool,
    /// Cancelled when the definition has changed or is gone. Watches end then.
    pub replaced: CancellationToken,
}

impl fmt::Debug for Codec {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Codec").field("storage_version", &self.storage_version).finish_non_exhaustive()
    }
}

/// The `apiVersion` in the text of an object.
pub fn api_version_of(text: &[u8]) -> &str {
    json_scan::member(text, 0, "apiVersion").and_then(|range| json_scan::scalar(&text[range])).unwrap_or_default()
}

/// The text of an object with another `apiVersion`; `None` if it has none.
pub fn with_api_version(text: &[u8], api_version: &str) -> Option<Vec<u8>> {
    let old = json_scan::member(text, 0, "apiVersion")?;
    Some([&text[..old.start], Value::from(api_version).to_string().as_bytes(), &text[old.end..]].concat())
}

impl Codec {
    pub fn new(storage_version: String, types: Vec<(String, Arc<CustomType>)>, converter: Option<Converter>) -> Codec {
        Codec { storage_version, types, converter, ..Codec::default() }
    }

    /// The type of the objects of an `apiVersion`.
    pub fn object_type(&self, api_version: &str) -> Option<&Arc<CustomType>> {
        self.types.iter().find(|(version, _)| version == api_version).map(|(_, object)| object)
    }

    fn type_of(&self, object: &Value) -> Option<&Arc<CustomType>> {
        self.object_type(object["apiVersion"].as_str()?)
    }

    /// Whether the text of a cached object may differ from the stored one.
    pub fn has_changed_text(&self) -> bool {
        self.has_changed_text.load(Ordering::Acquire)
    }

    /// Whether an object was read that is stored in another version than the storage version.
    pub fn has_other_versions(&self) -> bool {
        self.has_other_versions.load(Ordering::Acquire)
    }

    /// Prunes and defaults a stored object in its own version.
    pub fn decode(&self, object: &mut Value) {
        if object["apiVersion"] != self.storage_version.as_str() {
            self.has_other_versions.store(true, Ordering::Release);
        }
        if let Some(ty) = self.type_of(object) {
            ty.prune_stored(object);
            ty.add_defaults(object);
        }
    }

    /// [`Codec::decode`] for the text of an object. Text that cannot be parsed stays as it is.
    pub fn decode_text(&self, stored: Bytes) -> Bytes {
        let version = api_version_of(&stored);
        if version != self.storage_version {
            self.has_other_versions.store(true, Ordering::Release);
        }
        if self.object_type(version).is_none_or(|ty| ty.is_normal(&stored)) {
            return stored;
        }
        let Ok(mut object) = serde_json::from_slice(&stored) else { return stored };
        self.decode(&mut object);
        let decoded = object.to_string();
        if decoded.as_bytes() != stored {
            self.has_changed_text.store(true, Ordering::Release);
        }
        decoded.into()
    }

    /// Converts an object from any version to `api_version`. Blocks the thread while a webhook does it.
    ///
    /// # Errors
    /// The conversion webhook failed.
    pub fn convert(&self, object: &mut Value, api_version: &str) -> Result<(), String> {
        if object["apiVersion"] == api_version {
            return Ok(());
        }
        self.convert_unpruned(object, api_version)?;
        self.prune(object);
        Ok(())
    }

    /// [`Codec::convert`] for the text of an object. `None` unless only the name of its version changes.
    pub fn rename_version(&self, text: &[u8], api_version: &str) -> Option<Vec<u8>> {
        let is_unchanged = self.converter.is_none() && self.object_type(api_version)?.is_normal(text);
        is_unchanged.then(|| with_api_version(text, api_version))?
    }

    /// [`Codec::convert`] to another version, for a result that is converted back: it keeps undeclared fields.
    ///
    /// # Errors
    /// The conversion webhook failed.
    pub fn convert_unpruned(&self, object: &mut Value, api_version: &str) -> Result<(), String> {
        if let Some(converter) = &self.converter {
            *object = converter(object.take(), api_version)?;
        } else if let Value::Object(fields) = object {
            fields.insert("apiVersion".into(), api_version.into());
        }
        Ok(())
    }

    /// Prunes the result of a conversion.
    pub fn prune(&self, object: &mut Value) {
        if let Some(ty) = self.type_of(object) {
            ty.prune_unknown(object);
        }
    }
}
