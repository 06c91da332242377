//! Kubernetes' documents that `kelson-objects` has no types for: objects of any kind, and discovery.

use kelson_objects::meta::{ListMeta, ObjectMeta};
use kelson_objects::{List, json_object};

/// An object of any kind.
#[json_object]
pub(crate) struct PartialObjectMetadata {
    api_version: String,
    kind: String,
    metadata: ObjectMeta,
}

#[json_object]
pub(crate) struct PartialObjectMetadataList {
    metadata: ListMeta,
    items: List<PartialObjectMetadata>,
}

#[json_object]
pub(crate) struct ApiGroupList {
    groups: List<ApiGroup>,
}

#[json_object]
pub(crate) struct ApiGroup {
    versions: List<GroupVersion>,
}

#[json_object]
pub(crate) struct GroupVersion {
    group_version: String,
}

#[json_object]
pub(crate) struct ApiResourceList {
    resources: List<ApiResource>,
}

#[json_object]
pub(crate) struct ApiResource {
    name: String,
    kind: String,
    namespaced: bool,
    verbs: List<String>,
}

#[json_object]
pub(crate) struct VersionInfo {
    minor: String,
}
