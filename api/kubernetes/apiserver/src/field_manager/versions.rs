//! The API versions of entries. An entry names fields as its manager saw them, so objects are converted to its version
//! before they are compared.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use kelson_tree::Value;
use kelson_wire::kube::GroupVersion;

use super::managed::ManagedFields;
use super::merge::collapse_atomic;
use super::typed::TypeRef;
use super::{configuration, nulls};
use crate::cluster::ClusterState;
use crate::registry::{Codec, ConversionError, Served, strategy};
use crate::status::{ApiResult, StatusError};

/// A resource in the version of a request, and the place of its other versions.
#[derive(Clone, Copy)]
pub struct VersionSource<'a> {
    pub cluster: &'a ClusterState,
    pub served: &'a Served,
}

/// The versions that the entries of one object use.
pub struct Versions<'a> {
    own_type: TypeRef<'a>,
    own: Option<&'a Served>,
    /// By `apiVersion`, including that of the request. `None` for that one, and for versions that are not served.
    used: BTreeMap<String, Option<Arc<Served>>>,
}

impl<'a> Versions<'a> {
    /// Finds the version of each entry, and adapts the entry to the present schema. Entries of built-in versions
    /// that no longer exist are dropped. Those of a custom resource stay, and [`Self::convert`] refuses their version.
    pub fn resolve(
        managed: &mut ManagedFields,
        api_version: &str,
        own_type: TypeRef<'a>,
        source: Option<VersionSource<'a>>,
    ) -> Versions<'a> {
        let used = BTreeMap::from([(api_version.to_string(), None)]);
        let mut versions = Versions { own_type, own: source.map(|source| source.served), used };
        managed.0.retain_mut(|entry| {
            let name = &entry.manager.api_version;
            if !versions.used.contains_key(name) {
                let Some(source) = source else { return false };
                let found = source.find(name);
                if found.is_none() && versions.codec().is_none() {
                    return false;
                }
                versions.used.insert(name.clone(), found);
            }
            collapse_atomic(&mut entry.fields, versions.ty(name));
            true
        });
        versions
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.used.keys().map(String::as_str)
    }

    fn codec(&self) -> Option<&Codec> {
        self.own?.resource.codec.as_deref()
    }

    /// The resource in another served version than that of the request.
    pub fn served(&self, api_version: &str) -> Option<&Served> {
        self.used.get(api_version)?.as_deref()
    }

    /// The type of the objects of a version.
    pub fn ty(&self, api_version: &str) -> TypeRef<'_> {
        if let Some(custom) = self.codec().and_then(|codec| codec.object_type(api_version)) {
            return TypeRef::CustomRoot(custom.schema());
        }
        self.served(api_version).map_or(self.own_type, |served| TypeRef::of(&served.resource))
    }

    /// Converts an object between two of the versions.
    ///
    /// # Errors
    /// For a custom resource: its definition lacks the version, the conversion webhook failed, or the result does not
    /// fit the schema. As in kube-apiserver, conversions do not prune: a field that only one version has is an error.
    pub fn convert<'v>(&self, object: &'v Value, from: &str, to: &str) -> ApiResult<Cow<'v, Value>> {
        if from == to {
            return Ok(Cow::Borrowed(object));
        }
        let mut object = object.clone();
        if let Some(codec) = self.codec() {
            if codec.object_type(to).is_none() {
                return Err(StatusError::plain(format!("request to convert CR to an invalid group/version: {to}")));
            }
            codec.convert_unpruned(&mut object, to).map_err(ConversionError)?;
            configuration::check(&object, self.ty(to)).map_err(StatusError::plain)?;
        } else if let (Some(from), Some(to)) = (self.served(from).or(self.own), self.served(to).or(self.own)) {
            from.to_storage(&mut object)?;
            to.to_served(&mut object)?;
            // The result has the fields that Go always writes. A value that cannot be decoded is refused later.
            let mut normal = object.clone();
            if strategy::normalize(&to.resource, &mut normal).is_ok() {
                nulls::add_nulls(&to.resource, &mut normal);
                object = normal;
            }
        }
        Ok(Cow::Owned(object))
    }
}

impl VersionSource<'_> {
    /// The same objects in a served version. As in kube-apiserver, the two groups of Events do not count as versions.
    fn find(self, api_version: &str) -> Option<Arc<Served>> {
        let resource = &self.served.resource;
        let GroupVersion { group, version } = GroupVersion::parse(api_version);
        let catalog = self.cluster.catalog.load();
        catalog
            .find(group, version, &resource.plural)
            .filter(|other| other.resource.storage == resource.storage && group == resource.group)
            .cloned()
    }
}
