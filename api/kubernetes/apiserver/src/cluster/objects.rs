//! Reads and writes of single objects, without the checks of a request.

use bytes::Bytes;
use kelson_tree::Value;
use kelson_wire::store::{BackendError, Object, Written};

use super::ClusterState;
use crate::object::{check_depth, metadata_text};
use crate::registry::{ConversionError, Resource, Served, Storage, strategy, with_api_version};
use crate::status::{ApiResult, StatusError};
use crate::{nesting, protobuf};

/// Attempts of an unconditional write against others that write the same object.
const MAX_ATTEMPTS: usize = 64;
/// Largest Secret or ConfigMap that is stored as JSON, in bytes. Base64 and escapes can make the allowed 1 MiB of data
/// larger than the 1.5 MiB that a store accepts.
const MAX_DATA_JSON: usize = 1 << 20;
/// The empty fields `contentEncoding` and `contentType`, with which kube-apiserver ends a value in protobuf.
const ENVELOPE_END: &[u8] = b"\x1a\0\x22\0";

/// An object as the store has it, parsed.
pub(crate) struct CurrentObject {
    /// If it comes from the watch cache, its text is JSON and has its resource version.
    pub object: Object,
    /// With today's defaults, so that one that came later than the object is no change of it.
    pub value: Value,
    /// `value` without these, if the object comes from the watch cache.
    cached: Option<Value>,
}

/// An object in the form in which it is stored, with its JSON text.
#[derive(Clone)]
pub(crate) struct Encoded {
    pub tree: Value,
    pub text: Bytes,
}

/// What a write left in the store.
pub(crate) struct WriteResult {
    /// For a deletion the last state.
    pub object: Encoded,
    pub revision: i64,
    /// Whether the update removed the object. A custom resource is then in the version of the request.
    pub is_removed: bool,
}

impl CurrentObject {
    /// An object that is too deep for the parser loses its deepest values, so that it can be repaired or deleted.
    pub fn parse(cluster: &ClusterState, resource: &Resource, object: Object) -> ApiResult<CurrentObject> {
        let text = resource.in_stored_group(protobuf::stored_json(&object.value).map_err(StatusError::internal)?);
        let parsed = cluster.trees.parse_stored(&object.key, &text);
        let parsed =
            parsed.or_else(|error| nesting::shortened(&text).map_or(Err(error), |text| kelson_tree::parse(&text)));
        let value = with_defaults(resource, parsed.map_err(StatusError::internal)?)?;
        Ok(CurrentObject { object, value, cached: None })
    }

    /// The object as the watch cache has it, which may be older than the store's. `None` for custom resources whose
    /// text the cache has changed, and for another revision than `wanted`.
    pub fn cached(cluster: &ClusterState, storage: &Storage, key: &[u8], wanted: Option<i64>) -> Option<CurrentObject> {
        let resource = &*storage.resource;
        let entry = storage.cache.get(key).filter(|entry| wanted.is_none_or(|wanted| wanted == entry.revision))?;
        if resource.codec.as_ref().is_some_and(|codec| codec.has_changed_text()) {
            return None;
        }
        let (tree, text) = cluster.trees.of_entry(&entry)?;
        let object = Object {
            key: entry.key.clone(),
            value: text,
            mod_revision: entry.revision,
            create_revision: 0,
            lease: entry.lease,
        };
        Some(CurrentObject { object, value: with_defaults(resource, tree.clone()).ok()?, cached: Some(tree) })
    }

    /// Whether the store has this content already, in whichever encoding.
    pub fn is_stored_as(&self, new: &Encoded) -> bool {
        match &self.cached {
            Some(cached) => *cached == new.tree,
            None => protobuf::stored_json(&self.object.value).is_ok_and(|stored| stored == new.text),
        }
    }

    /// Checks the depth of the object that replaces this one. An object that is too deep already may stay so, unless
    /// [`CurrentObject::parse`] has dropped values of it and it is not being deleted.
    ///
    /// # Errors
    /// 400 if it is too deep.
    pub fn check_depth(&self, new: &Value) -> ApiResult<()> {
        check_depth(new).or_else(|too_deep| {
            let is_leaving = !metadata_text(&self.value, "deletionTimestamp").is_empty();
            let is_whole = is_leaving || nesting::shortened(&self.object.value).is_none();
            if is_whole && new.depth() <= self.value.depth() { Ok(()) } else { Err(too_deep) }
        })
    }
}

fn with_defaults(resource: &Resource, mut value: Value) -> ApiResult<Value> {
    if let Some(codec) = &resource.codec {
        codec.decode(&mut value);
        codec.convert(&mut value, &resource.api_version()).map_err(ConversionError)?;
    } else {
        strategy::add_defaults(resource, &mut value);
    }
    Ok(value)
}

/// Serialises an object for the store: the only time a write does so. A custom resource gets its storage version.
pub(crate) fn serialize(value: &Value, resource: &Resource, limit: usize) -> ApiResult<Encoded> {
    let mut tree = value.clone();
    if let Some(codec) = &resource.codec {
        codec.convert(&mut tree, &codec.storage_version).map_err(ConversionError)?;
    }
    if tree.text_length() > limit {
        let cause = format!("the {} is too large", resource.kind);
        return Err(StatusError::too_large_body(limit).with_cause("", cause, ""));
    }
    Ok(Encoded { text: tree.to_bytes().into(), tree })
}

impl ClusterState {
    /// The form in which the store gets the result of [`serialize`]. An object that protobuf would change stays JSON.
    pub fn stored_form(&self, resource: &Resource, json: &Bytes) -> Bytes {
        let has_data = || resource.is("", "secrets") || resource.is("", "configmaps");
        let beta_version = self.beta_storage_version(resource);
        let encode = || {
            let in_beta = beta_version.and_then(|version| with_api_version(json, version));
            let mut encoded = protobuf::encode_text(in_beta.as_deref().unwrap_or(json))?;
            encoded.extend_from_slice(ENVELOPE_END);
            let encoded = Bytes::from(encoded);
            (protobuf::stored_json(&encoded).ok()? == json).then_some(encoded)
        };
        let is_compact = (self.config.data_as_protobuf || json.len() > MAX_DATA_JSON) && has_data();
        (is_compact || beta_version.is_some()).then(encode).flatten().unwrap_or_else(|| json.clone())
    }

    /// Writes an object if its key still has the revision `expected`, and hands its tree to the watch cache.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn put(
        &self,
        resource: &Resource,
        key: Bytes,
        object: &Encoded,
        (expected, lease): (i64, i64),
    ) -> Result<Written, BackendError> {
        let stored = self.stored_form(resource, &object.text);
        if std::ptr::eq(&*stored, &*object.text) {
            self.trees.expect(&key, &stored, &object.tree);
        }
        self.store.try_put(key, stored, expected, lease).await
    }

    /// The JSON text of an object in its stored version: from the cache, or from the store if the cache has none, as it
    /// may not have seen an object that the client knows.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn read(&self, served: &Served, namespace: &str, name: &str) -> ApiResult<Option<Bytes>> {
        match served.storage.entry(namespace, name) {
            Some(entry) => Ok(Some(entry.object())),
            None => self.read_stored(served, namespace, name).await,
        }
    }

    /// [`ClusterState::read`] without the cache.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn read_stored(&self, served: &Served, namespace: &str, name: &str) -> ApiResult<Option<Bytes>> {
        let key = served.storage.resource.key(namespace, name);
        let object = self.store.get(key.into()).await?.object;
        object.map(|object| protobuf::stored_json(&object.value).map_err(StatusError::internal)).transpose()
    }

    /// Reads an object for a write.
    ///
    /// # Errors
    /// 404 if it does not exist.
    pub async fn load(&self, resource: &Resource, namespace: &str, name: &str) -> ApiResult<CurrentObject> {
        let got = self.store.get(resource.key(namespace, name).into()).await?;
        let object = got.object.ok_or_else(|| StatusError::not_found(resource, name))?;
        CurrentObject::parse(self, resource, object)
    }

    /// Stores a new object. `None`: the key is taken.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn write_new(&self, resource: &Resource, key: Bytes, value: &Value) -> ApiResult<Option<WriteResult>> {
        let object = serialize(value, resource, self.config.max_body)?;
        let lease = self.lease_for(resource, 0).await?;
        match self.put(resource, key, &object, (0, lease)).await? {
            Written::Done { revision } => Ok(Some(WriteResult { object, revision, is_removed: false })),
            Written::Conflict { .. } => Ok(None),
        }
    }

    /// The lease for a write of an object that has the lease `present`. Each write of an Event restarts its time to
    /// live.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn lease_for(&self, resource: &Resource, present: i64) -> ApiResult<i64> {
        match resource.strategy.expires {
            true => self.events.lease(&*self.stores.of(resource).store, self.config.event_ttl).await,
            false => Ok(present),
        }
    }

    /// Changes an object for the gateway itself, without the checks of a request.
    ///
    /// # Errors
    /// 404 if it does not exist.
    pub async fn change(
        &self,
        resource: &Resource,
        namespace: &str,
        name: &str,
        change: &(dyn Fn(&mut Value) + Sync),
    ) -> ApiResult<()> {
        let mut current = self.load(resource, namespace, name).await?;
        for _ in 0..MAX_ATTEMPTS {
            let CurrentObject { object, mut value, .. } = current;
            change(&mut value);
            let changed = serialize(&value, resource, self.config.max_body)?;
            match self.put(resource, object.key, &changed, (object.mod_revision, object.lease)).await? {
                Written::Done { .. } => return Ok(()),
                Written::Conflict { current: now, .. } => {
                    current = CurrentObject::parse(
                        self,
                        resource,
                        now.ok_or_else(|| StatusError::not_found(resource, name))?,
                    )?;
                }
            }
        }
        Err(StatusError::modified(resource, name))
    }
}
