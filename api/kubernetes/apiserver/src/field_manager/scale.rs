//! The entries of a `Scale`: those of its object that have the number of replicas.

use kelson_kinds::schema;
use kelson_tree::Value;

use super::managed::{Entry, ManagedFields, Manager, entries, take_entries};
use super::set::FieldSet;
use super::typed::TypeRef;
use super::update::FieldManager;
use super::versions::Versions;
use crate::nesting::MAX_STORED;
use crate::registry::{Resource, Subresource};
use crate::request::ApiRequest;

const SCALE_VERSION: &str = "autoscaling/v1";

/// The field manager of a request for a scale.
pub(crate) fn field_manager<'a>(request: &'a ApiRequest<'a>) -> FieldManager<'a> {
    let manager = Manager { api_version: SCALE_VERSION.into(), ..FieldManager::of(request).manager };
    let ty = schema::kind("autoscaling", "v1", "Scale").map_or(TypeRef::Untyped, TypeRef::Struct);
    FieldManager { manager, kind: "Scale", ty, reset: &[], source: None }
}

/// The entries of an object while its scale is written.
pub(crate) struct ScaleEntries<'a> {
    resource: &'a Resource,
    managed: ManagedFields,
    versions: Versions<'a>,
}

impl<'a> ScaleEntries<'a> {
    /// Takes the entries out of an object.
    pub fn take(request: &'a ApiRequest<'a>, object: &mut Value) -> ScaleEntries<'a> {
        let mut managed = ManagedFields::parse(take_entries(object).as_ref()).unwrap_or_default();
        let versions = FieldManager::of(request).versions(&mut managed);
        ScaleEntries { resource: &request.target.served.resource, managed, versions }
    }

    /// The number of replicas in the objects of a version. `None` if that version has no scale.
    fn replicas(&self, api_version: &str) -> Option<FieldSet> {
        let resource = self.versions.served(api_version).map_or(self.resource, |served| &served.resource);
        let names = resource.scale.spec.split('/').skip(1).map(|name| name.replace("~1", "/").replace("~0", "~"));
        let names: Vec<String> = names.take(MAX_STORED + 1).collect();
        let has_scale = resource.subresources.contains(&Subresource::Scale) && names.len() <= MAX_STORED;
        has_scale.then(|| FieldSet::of_field(&names))
    }

    /// The entry that a manager has in the scale, if it has the number of replicas.
    fn projected(&self, entry: &Entry) -> Option<Entry> {
        self.replicas(&entry.manager.api_version).filter(|replicas| entry.fields.contains(replicas))?;
        let manager = Manager { api_version: SCALE_VERSION.into(), ..entry.manager.clone() };
        Some(Entry { manager, time: entry.time.clone(), fields: FieldSet::of_field(&["spec", "replicas"]) })
    }

    /// Sets the entries of the scale before its change.
    pub fn write_scale(&self, scale: &mut Value) {
        ManagedFields(self.managed.0.iter().filter_map(|entry| self.projected(entry)).collect()).write(scale);
    }

    /// Sets the entries of the object from those of the changed scale. As in kube-apiserver, a new one has no time.
    ///
    /// An updater that still has the replicas gets a second entry for them, which the next write drops. kube-apiserver
    /// does that too, and it decides whether a later apply has a conflict.
    pub fn write_object(self, scale: &Value, object: &mut Value) {
        let mut owners = ManagedFields::parse(entries(scale)).unwrap_or_default();
        owners.0.retain(|entry| entry.fields.contains(&FieldSet::of_field(&["spec", "replicas"])));
        let mut managed = ManagedFields::default();
        let api_version = self.resource.api_version();
        for mut entry in self.managed.0.iter().cloned() {
            if let Some(before) = self.projected(&entry)
                && !(entry.manager.applies && owners.take(&before.manager).is_some())
            {
                entry.fields.subtract(&self.replicas(&entry.manager.api_version).unwrap_or_default());
            }
            managed.insert(entry);
        }
        for owner in owners.0 {
            let manager = Manager { api_version: api_version.clone(), ..owner.manager };
            let fields = self.replicas(&api_version).unwrap_or_default();
            if manager.applies {
                managed.assign(&manager, fields, None);
            } else {
                managed.insert(Entry { manager, time: None, fields });
            }
        }
        managed.write(object);
    }
}
