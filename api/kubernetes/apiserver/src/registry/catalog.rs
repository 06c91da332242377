//! The resources that are served at one moment.
//!
//! A catalog never changes. A resource is added or removed by putting a new catalog in place of the old one; each
//! request keeps the catalog with which it began.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::sync::Arc;

use kelson_tree::{Map, Value};
use rustc_hash::{FxHashMap, FxHashSet};

use super::builtin::builtin;
use super::codec::api_version_of;
use super::resource::Resource;
use super::storage::Storage;
use crate::cache::Entry;
use crate::custom::{WebhookConverter, priority};
use crate::status::StatusError;

/// A resource as it is served in one version.
pub struct Served {
    pub resource: Arc<Resource>,
    pub storage: Arc<Storage>,
    /// Converts the objects of a custom resource, if its definition has a webhook.
    webhook: Option<Arc<WebhookConverter>>,
    /// Whether new objects are stored in this version.
    is_storage: bool,
    /// Whether the configuration withholds it from clients. The gateway itself still uses it.
    pub is_disabled: bool,
}

impl Served {
    pub fn new(resource: Arc<Resource>, storage: Arc<Storage>) -> Arc<Served> {
        let is_storage = Arc::ptr_eq(&resource, &storage.resource);
        Arc::new(Served { resource, storage, webhook: None, is_storage, is_disabled: false })
    }

    /// The version of a custom resource that `storage` has.
    pub fn custom(storage: Arc<Storage>, webhook: Option<Arc<WebhookConverter>>) -> Arc<Served> {
        let resource = storage.resource.clone();
        let is_storage = resource.codec.as_ref().is_none_or(|codec| codec.storage_version == resource.api_version());
        Arc::new(Served { resource, storage, webhook, is_storage, is_disabled: false })
    }

    /// This built-in resource, withheld from clients.
    pub fn disabled(&self) -> Arc<Served> {
        let resource = self.resource.clone();
        let storage = self.storage.clone();
        Arc::new(Served { resource, storage, webhook: None, is_storage: self.is_storage, is_disabled: true })
    }

    /// Whether all objects that were read so far are stored in this version.
    pub fn is_stored(&self) -> bool {
        self.is_storage && self.resource.codec.as_ref().is_none_or(|codec| !codec.has_other_versions())
    }

    /// The `apiVersion` in which new objects are stored.
    pub fn storage_version(&self) -> String {
        let stored = &self.storage.resource;
        stored.codec.as_ref().map_or_else(|| stored.api_version(), |codec| codec.storage_version.clone())
    }

    /// Whether the definition of a custom resource has changed or is gone.
    pub fn is_replaced(&self) -> bool {
        self.resource.codec.as_ref().is_some_and(|codec| codec.replaced.is_cancelled())
    }

    /// Waits until [`Served::is_replaced`].
    pub async fn replaced(&self) {
        match &self.resource.codec {
            Some(codec) => codec.replaced.cancelled().await,
            None => std::future::pending().await,
        }
    }

    /// Whether a webhook makes the objects of this version from the stored ones.
    pub fn needs_webhook(&self) -> bool {
        self.webhook.is_some() && !self.is_stored()
    }

    /// The warning for clients if that webhook is skipped.
    pub(crate) async fn conversion_warning(&self) -> Option<String> {
        self.webhook.as_ref()?.skip_warning().await
    }

    /// Converts an object of the stored version to this one. A custom resource may have any version.
    ///
    /// # Errors
    /// The conversion webhook failed.
    pub fn to_served(&self, object: &mut Value) -> Result<(), ConversionError> {
        self.convert(object, &self.resource, self.resource.strategy.converter.to_served)
    }

    /// Converts an object of this version to that of [`Storage::resource`]. A custom resource may have any version.
    ///
    /// # Errors
    /// The conversion webhook failed.
    pub fn to_storage(&self, object: &mut Value) -> Result<(), ConversionError> {
        self.convert(object, &self.storage.resource, self.resource.strategy.converter.to_storage)
    }

    fn convert(&self, object: &mut Value, target: &Resource, builtin: fn(&mut Map)) -> Result<(), ConversionError> {
        if let Some(codec) = &target.codec {
            return codec.convert(object, &target.api_version()).map_err(ConversionError);
        }
        if let Some(map) = object.as_object_mut().filter(|_| !self.is_storage) {
            builtin(map);
            map.insert("apiVersion".into(), target.api_version().into());
        }
        Ok(())
    }

    /// Converts the objects of a list together, if a webhook converts them, so that [`Served::present`] need not wait.
    ///
    /// # Errors
    /// The conversion webhook failed.
    pub async fn prepare(&self, entries: &[Arc<Entry>]) -> Result<(), ConversionError> {
        let Some(webhook) = self.webhook.as_ref().filter(|_| !self.is_stored()) else { return Ok(()) };
        let version = self.resource.api_version();
        let texts = entries.iter().map(|entry| entry.object_bytes()).filter(|text| api_version_of(text) != version);
        webhook.prepare(texts, &version).await.map_err(ConversionError)
    }

    /// The JSON text of an object in this version, from its text in the stored version.
    ///
    /// # Errors
    /// The text is no JSON, or the conversion webhook failed.
    pub fn present<'a>(&self, stored: &'a [u8]) -> Result<Cow<'a, [u8]>, ConversionError> {
        let is_custom = self.resource.codec.is_some();
        if self.is_stored() || (is_custom && api_version_of(stored) == self.resource.api_version()) {
            return Ok(Cow::Borrowed(stored));
        }
        let codec = self.resource.codec.as_ref();
        if let Some(renamed) = codec.and_then(|codec| codec.rename_version(stored, &self.resource.api_version())) {
            return Ok(Cow::Owned(renamed));
        }
        let failed = |error: serde_json::Error| ConversionError(error.to_string());
        if let Some((webhook, codec)) = self.webhook.as_ref().zip(codec) {
            let object = webhook.convert_text(stored, &self.resource.api_version()).map_err(ConversionError)?;
            let mut object = Value::clone(&object);
            codec.prune(&mut object);
            return serde_json::to_vec(&object).map(Cow::Owned).map_err(failed);
        }
        let mut object = serde_json::from_slice(stored).map_err(failed)?;
        self.to_served(&mut object)?;
        serde_json::to_vec(&object).map(Cow::Owned).map_err(failed)
    }
}

/// An object that could not be converted to another version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConversionError(pub String);

impl From<ConversionError> for StatusError {
    /// Like kube-apiserver, which knows no reason for such errors.
    fn from(error: ConversionError) -> StatusError {
        StatusError::plain(error.0)
    }
}

/// One version of a group.
pub struct GroupVersion {
    pub group: String,
    pub version: String,
    pub resources: Vec<Arc<Served>>,
    by_plural: FxHashMap<String, usize>,
}

impl GroupVersion {
    /// Whether it is a part of Kubernetes. Built-in resources come before custom ones.
    pub fn is_builtin(&self) -> bool {
        self.resources.first().is_some_and(|served| served.resource.codec.is_none())
    }

    /// The resources that clients can use. Custom resources in a built-in version are not among them.
    pub fn visible(&self) -> impl Iterator<Item = &Arc<Served>> {
        self.resources.iter().filter(|served| served.resource.codec.is_none() || !self.is_builtin())
    }
}

/// Everything that is served.
#[derive(Default)]
pub struct Catalog {
    /// Groups in order of their first resource; the versions of a group are adjacent, the preferred one first.
    versions: Vec<GroupVersion>,
    /// Position of the first version of each group.
    by_group: FxHashMap<String, usize>,
    /// What is withheld from clients, and so in none of the versions.
    disabled: Vec<Arc<Served>>,
}

/// The built-in resources that `exists` accepts. `start` makes the storage of a resource in its stored version.
pub fn builtin_resources(
    minor: u32,
    exists: impl Fn(&Resource) -> bool,
    mut start: impl FnMut(&Arc<Resource>) -> Arc<Storage>,
) -> Vec<Arc<Served>> {
    let builtin = || builtin().iter().filter(|entry| exists(&entry.resource));
    let stored = builtin().filter(|entry| entry.stored_as.is_none());
    let mut storage =
        |resource: &Arc<Resource>| if resource.unstored { Storage::none(resource) } else { start(resource) };
    let mut served: Vec<_> =
        stored.map(|entry| entry.resource_in(minor)).map(|one| Served::new(one.clone(), storage(one))).collect();
    for entry in builtin() {
        let same = |other: &&Arc<Served>| entry.is_stored_as(&other.resource);
        if let Some(storage) = served.iter().find(same).map(|other| other.storage.clone()) {
            served.push(Served::new(entry.resource_in(minor).clone(), storage));
        }
    }
    served
}

#[cfg(test)]
impl Catalog {
    /// The stable built-in resources with empty caches.
    pub fn idle() -> Catalog {
        let minor = kelson_kinds::versions::current();
        Catalog::new(builtin_resources(minor, |resource| resource.strategy.beta.is_none(), Storage::none))
    }
}

impl Catalog {
    /// The catalog of these resources.
    pub fn new(resources: impl IntoIterator<Item = Arc<Served>>) -> Catalog {
        let mut versions: Vec<GroupVersion> = Vec::new();
        let mut positions: FxHashMap<(String, String), usize> = FxHashMap::default();
        let mut groups: FxHashMap<String, usize> = FxHashMap::default();
        let (disabled, enabled): (Vec<_>, Vec<_>) = resources.into_iter().partition(|served| served.is_disabled);
        for served in enabled {
            let key = (served.resource.group.clone(), served.resource.version.clone());
            let at = *positions.entry(key).or_insert_with_key(|(group, version)| {
                let group = group.clone();
                let version = version.clone();
                versions.push(GroupVersion { group, version, resources: Vec::new(), by_plural: FxHashMap::default() });
                versions.len() - 1
            });
            groups.entry(served.resource.group.clone()).or_insert(at);
            let entry = &mut versions[at];
            entry.by_plural.insert(served.resource.plural.clone(), entry.resources.len());
            entry.resources.push(served);
        }
        versions.sort_by_key(|entry| (groups.get(&entry.group).copied(), Reverse(priority(&entry.version))));
        let mut by_group = FxHashMap::default();
        for (at, entry) in versions.iter().enumerate() {
            by_group.entry(entry.group.clone()).or_insert(at);
        }
        Catalog { versions, by_group, disabled }
    }

    /// The resource of a path, also if it is disabled.
    pub fn find(&self, group: &str, version: &str, plural: &str) -> Option<&Arc<Served>> {
        let entry = self.group(group).find(|entry| entry.version == version);
        entry.and_then(|entry| entry.by_plural.get(plural).map(|at| &entry.resources[*at])).or_else(|| {
            self.disabled.iter().find(|served| served.resource.is(group, plural) && served.resource.version == version)
        })
    }

    /// The versions of a group, the preferred one first.
    pub fn group(&self, group: &str) -> impl Iterator<Item = &GroupVersion> {
        let first = self.by_group.get(group).copied().unwrap_or(self.versions.len());
        self.versions[first..].iter().take_while(move |entry| entry.group == group)
    }

    /// Every group and version.
    pub fn versions(&self) -> &[GroupVersion] {
        &self.versions
    }

    /// Every resource in every version.
    pub fn served(&self) -> impl Iterator<Item = &Arc<Served>> {
        self.versions.iter().flat_map(|entry| &entry.resources)
    }

    /// [`Catalog::served`], and the resources that are disabled.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Served>> {
        self.served().chain(&self.disabled)
    }

    /// The storage of each resource that has one, once.
    pub fn storages(&self) -> impl Iterator<Item = &Arc<Storage>> {
        let mut seen = FxHashSet::default();
        let storages = self.all().map(|served| &served.storage).filter(|storage| !storage.resource.unstored);
        storages.filter(move |storage| seen.insert(Arc::as_ptr(&storage.cache)))
    }
}
