//! The OpenAPI documents, made from the schema and the list of resources that are served.
//!
//! Version 3 has one document for each group and version. Its index lists URLs with the hash of the document, so that
//! clients can cache documents without a time limit. kubectl reads three things: from the paths whether the server
//! validates fields, from the request bodies whether it accepts strategic merge patches, and from the schemas the text
//! of `explain` and how lists merge. Version 2 is one document for everything, for older clients.
//!
//! [`documents`] says when documents are made.

mod custom;
mod custom_text;
mod documents;
mod format;
mod gnostic;
mod paths;
mod resource;
pub(crate) mod resource_metrics;
mod schemas;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kelson_kinds::features::FeatureGates;
use kelson_tree::Map;

pub(crate) use custom::{CustomResource, content as custom_content};
pub(crate) use custom_text::{content as custom_text, protobuf as custom_protobuf};
pub(crate) use documents::{Content, Documents, Part, PartText, Remote, Source};
pub use format::Document;
pub(crate) use format::Format;
use kelson_kinds::schema::Type;
pub use resource::{Resource, Subresource};

/// The documents of one server.
#[derive(Debug)]
pub struct OpenApi(Arc<Documents>);

/// The content of documents for built-in resources.
fn content(resources: &[Resource<'_>], format: Format) -> Content {
    let mut paths = Map::new();
    for resource in resources {
        let name = |ty: Option<&'static Type>| ty.map(Type::openapi_name);
        let names = paths::Names { object: name(resource.ty()), list: name(resource.list()), is_custom: false };
        paths::add(&mut paths, resource, &names, format);
        paths::add_discovery(&mut paths, resource, format);
    }
    let mut schemas = schemas::reachable(resources, format);
    schemas.extend(schemas::of_discovery(format));
    Content { paths, schemas }
}

impl OpenApi {
    /// The documents for these resources; `version` is the Kubernetes version that the server says it is.
    pub fn new(resources: Vec<Resource<'static>>, version: &str) -> OpenApi {
        OpenApi::with_enums(resources, version, true)
    }

    /// [`OpenApi::new`] with or without the possible values of strings (the feature OpenAPIEnums).
    pub(crate) fn with_enums(resources: Vec<Resource<'static>>, version: &str, has_enums: bool) -> OpenApi {
        // Fields depend on the version, and a part is made when it is first requested.
        let gates = FeatureGates::current();
        let part = |resources: Vec<Resource<'static>>| {
            let inputs = format!("{version} {has_enums} {resources:?}");
            Part::new(inputs.as_bytes(), move |format| {
                let mut content = gates.sync_scope(|| content(&resources, format));
                if has_enums {
                    gates.sync_scope(|| schemas::add_enums(&mut content.schemas));
                }
                content
            })
        };
        let mut groups: BTreeMap<String, Vec<Resource<'static>>> = BTreeMap::new();
        for resource in &resources {
            groups.entry(paths::group_path(resource)).or_default().push(resource.clone());
        }
        let groups = groups.into_iter().map(|(path, resources)| (path, part(resources))).collect();
        // One part for all, as their schemas have much in common.
        OpenApi(Arc::new(Documents::new(version, groups, vec![part(resources)], Vec::new())))
    }

    pub(crate) fn documents(&self) -> &Arc<Documents> {
        &self.0
    }

    /// The index of version 3, `/openapi/v3`.
    pub fn v3_index(&self) -> Bytes {
        self.0.index()
    }

    /// The document of one group and version, by its path below `/openapi/v3/`: `api/v1` or `apis/apps/v1`.
    pub fn v3_group(&self, path: &str) -> Option<Document> {
        self.0.group(path)
    }

    /// The document of version 2, `/openapi/v2`.
    pub fn v2(&self) -> Bytes {
        self.0.v2()
    }

    /// The same in protobuf, as `openapi.v2.Document`.
    pub fn v2_protobuf(&self) -> Bytes {
        self.0.v2_protobuf()
    }
}

#[cfg(test)]
mod tests;
