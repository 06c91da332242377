//! The objects that the operator has created in reaction to the steps.

use std::collections::BTreeSet;

use anyhow::Result;
use kelson_objects::Object;
use kelson_objects::documents::PartialObjectMetadata;
use kelson_objects::meta::ObjectMeta;
use serde_json::Value;

use super::Driver;
use crate::check::experiment::ObjectId;
use crate::check::writes::Write;

/// Objects that were created later are not read.
const MAX_CHILDREN: usize = 500;

pub(super) struct Child {
    pub id: ObjectId,
    pub object: Value,
}

pub(super) fn metadata(object: &Value) -> &ObjectMeta {
    PartialObjectMetadata::of(object).metadata()
}

/// Whether the object stands for work that is done once.
pub(super) fn runs_to_completion(object: &Value) -> bool {
    let phase = object.pointer("/status/phase").and_then(Value::as_str);
    PartialObjectMetadata::of(object).kind() == "Job" || matches!(phase, Some("Succeeded" | "Completed" | "Failed"))
}

impl Child {
    pub fn name(&self) -> &str {
        metadata(&self.object).name()
    }

    pub fn uid(&self) -> &str {
        metadata(&self.object).uid()
    }

    pub fn has_owner(&self) -> bool {
        !metadata(&self.object).owner_references().is_empty()
    }

    pub fn is_owned_by(&self, owner: &Value) -> bool {
        metadata(&self.object).owner_references().iter().any(|reference| reference.uid() == metadata(owner).uid())
    }
}

impl Driver<'_> {
    /// Those that exist and are not being deleted, in the order of their creation.
    pub(super) async fn children(&self) -> Result<Vec<Child>> {
        let start = self.beginnings.get(1).copied().unwrap_or_default();
        let requests = self.fork.injector().trace().requests;
        let mut seen = BTreeSet::new();
        let creations = requests.iter().filter(|request| request.created && request.at >= start);
        let distinct = creations.filter(|request| seen.insert((&request.resource, &request.namespace, &request.name)));

        let mut children = Vec::new();
        for (request, write) in distinct.filter_map(|one| Some((one, Write::of(one)?))).take(MAX_CHILDREN) {
            let name = if write.is_generated { write.name + "*" } else { write.name };
            let [kind, resource, namespace] = [&request.kind, &request.resource, &request.namespace].map(String::clone);
            let id = ObjectId { kind, resource, namespace, name };
            let object = self.read(&id.resource, &id.namespace, &request.name).await?;
            let live = object.filter(|object| metadata(object).deletion_timestamp().is_none());
            children.extend(live.map(|object| Child { id, object }));
        }
        Ok(children)
    }

    pub(super) async fn read(&self, resource: &str, namespace: &str, name: &str) -> Result<Option<Value>> {
        let gvr = self.objects.resource(resource, None).await?;
        match self.fork.admin().get(&gvr, namespace, name).await {
            Err(error) if error.is_not_found() => Ok(None),
            object => Ok(Some(object?)),
        }
    }
}
