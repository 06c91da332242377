//! Kubernetes' documents that the schemas lack: objects of any kind, and discovery.

use crate::meta::{ListMeta, ObjectMeta};
use crate::{List, json_object};

/// An object of any kind.
#[json_object]
pub struct PartialObjectMetadata {
    api_version: String,
    kind: String,
    metadata: ObjectMeta,
}

#[json_object]
pub struct PartialObjectMetadataList {
    metadata: ListMeta,
    items: List<PartialObjectMetadata>,
}

#[json_object]
pub struct ApiGroupList {
    groups: List<ApiGroup>,
}

#[json_object]
pub struct ApiGroup {
    versions: List<GroupVersion>,
}

#[json_object]
pub struct GroupVersion {
    group_version: String,
}

#[json_object]
pub struct ApiResourceList {
    resources: List<ApiResource>,
}

#[json_object]
pub struct ApiResource {
    name: String,
    kind: String,
    namespaced: bool,
    verbs: List<String>,
}

#[json_object]
pub struct VersionInfo {
    minor: String,
    git_version: Option<String>,
}
