//! `/openapi/v2` and `/openapi/v3`: the schemas of everything that is served.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode, header};
use kelson_kinds::features::{self, Feature};
use kelson_kinds::schema;
use kelson_kinds::versions;
use kelson_wire::kube::{Body, full};
use parking_lot::Mutex;

use crate::aggregator::{AggregatedApi, ApiBackend};
use crate::openapi::{
    self, Content, CustomResource, Documents, Format, OpenApi, Part, PartText, Remote, Source, resource_metrics,
};
use crate::registry::{Catalog, ObjectType, Resource, builtin};
use crate::request::info::RequestInfo;
use crate::request::negotiation;
use crate::request::route::Route;
use crate::status::{Answer, StatusError, moved, response_with};
use crate::{Config, KubernetesVersion};

/// The documents of the built-in resources with default settings, which the gateways of a process share.
static BUILTIN: OnceLock<Arc<Documents>> = OnceLock::new();

/// The release that the documents describe.
fn git_version() -> String {
    format!("v{}", KubernetesVersion::of_minor(versions::current()).unwrap_or(KubernetesVersion::NEWEST))
}

/// The documents of the built-in resources that are served.
fn builtin_documents(config: &Config, catalog: &Catalog) -> Arc<Documents> {
    let make = || {
        let is_served = |resource: &&Resource| catalog.served().any(|one| std::ptr::eq(&*one.resource, *resource));
        let minor = config.features.emulated_minor();
        let resources = builtin().iter().map(|entry| &**entry.resource_in(minor)).filter(is_served);
        let has_enums = features::enabled(Feature::OpenAPIEnums);
        OpenApi::with_enums(resources.map(describe).collect(), &git_version(), has_enums).documents().clone()
    };
    let default = Config::default();
    let is_default = config.version == default.version
        && config.features == default.features
        && config.runtime_config == default.runtime_config;
    if is_default { BUILTIN.get_or_init(make).clone() } else { make() }
}

/// Content type of the version 2 document in protobuf. The name in `Accept` is no valid media type.
const PROTOBUF_SENT: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";

/// The name of that document in `Accept`.
const PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf";

/// Clients may keep a document that they requested by its hash: here for a year.
const KEEP: HeaderValue = HeaderValue::from_static("public, max-age=31536000, immutable");

fn describe(resource: &Resource) -> openapi::Resource<'_> {
    openapi::Resource {
        group: &resource.group,
        version: &resource.version,
        kind: &resource.kind,
        plural: &resource.plural,
        namespaced: resource.namespaced,
        subresources: resource
            .subresources
            .iter()
            .map(|sub| openapi::Subresource { name: sub.name(), kind: sub.kind(&resource.kind), verbs: sub.verbs() })
            .collect(),
    }
}

/// The documents of the newest catalog for which they were requested.
#[derive(Default)]
pub struct OpenApiCache {
    current: Mutex<Option<Current>>,
    /// The documents of the built-in resources, which are the same in all catalogs of a gateway.
    builtin: OnceLock<Arc<Documents>>,
}

struct Current {
    catalog: Weak<Catalog>,
    apis: Weak<Vec<Arc<AggregatedApi>>>,
    documents: Arc<Documents>,
}

/// What the documents of custom resources are made of, as text.
fn inputs(resources: &[Arc<Resource>]) -> Vec<u8> {
    let mut inputs = Vec::new();
    for resource in resources {
        let ObjectType::Custom(object) = &resource.object else { continue };
        let fields = selectable_fields(resource);
        inputs.extend(format!("{:?} {} {fields:?}", describe(resource), resource.list_kind).into_bytes());
        inputs.extend(object.document_hash());
        inputs.push(object.preserves_unknown.into());
    }
    inputs
}

fn selectable_fields(resource: &Resource) -> Vec<&str> {
    resource.fields.iter().map(|field| field.name.as_str()).filter(|name| !name.is_empty()).collect()
}

fn custom(resource: &Resource) -> Option<CustomResource<'_>> {
    let ObjectType::Custom(object) = &resource.object else { return None };
    Some(CustomResource {
        resource: describe(resource),
        list_kind: &resource.list_kind,
        // The schema of a definition without pruning need not be structural.
        schema: if object.preserves_unknown { &[] } else { &object.document },
        selectable_fields: selectable_fields(resource),
    })
}

/// The custom resources of a group version.
struct CustomGroup(Vec<Arc<Resource>>);

impl CustomGroup {
    fn resources(&self) -> Vec<CustomResource<'_>> {
        self.0.iter().filter_map(|resource| custom(resource)).collect()
    }
}

impl Source for CustomGroup {
    fn content(&self, format: Format) -> Content {
        openapi::custom_content(&self.resources(), format)
    }

    fn version_2(&self) -> PartText {
        openapi::custom_text(&self.resources())
    }

    fn version_2_protobuf(&self) -> Vec<u8> {
        openapi::custom_protobuf(&self.resources())
    }
}

/// The part of a group version. One that is known already stays, with what was made of it.
fn custom_part(resources: Vec<Arc<Resource>>, known: Option<&Arc<Part>>) -> Arc<Part> {
    let new = Part::new(&inputs(&resources), CustomGroup(resources));
    known.filter(|known| known.hash == new.hash).cloned().unwrap_or(new)
}

/// The documents of a catalog. `known`: earlier ones.
fn documents(
    builtin: &Arc<Documents>,
    catalog: &Catalog,
    apis: &[Arc<AggregatedApi>],
    known: Option<&Documents>,
) -> Arc<Documents> {
    let mut added = BTreeMap::new();
    let mut only_v3 = BTreeMap::new();
    // Custom resources in a built-in version are not served.
    for entry in catalog.versions().iter().filter(|entry| !entry.is_builtin()) {
        let is_custom = |resource: &&Arc<Resource>| matches!(resource.object, ObjectType::Custom(_));
        let resources: Vec<_> =
            entry.resources.iter().map(|served| &served.resource).filter(is_custom).cloned().collect();
        if !resources.is_empty() {
            let path = format!("apis/{}/{}", entry.group, entry.version);
            let known = known.and_then(|known| known.groups().get(&path));
            // Version 2 is one document, in which the names of these schemas could be those of built-in ones.
            let prefix = entry.group.rsplit('.').chain([&*entry.version]).collect::<Vec<_>>().join(".");
            let is_taken = schema::packages().iter().any(|package| package.prefix == prefix);
            (if is_taken { &mut only_v3 } else { &mut added }).insert(path, custom_part(resources, known));
        }
    }
    if apis.iter().any(|api| api.is_available && api.backend == ApiBackend::ResourceMetrics) {
        added.insert(resource_metrics::PATH.to_string(), resource_metrics::PART.clone());
    }
    let remote: Vec<Remote> = apis
        .iter()
        .filter(|api| api.is_available && api.is_remote())
        .map(|api| Remote {
            path: format!("apis/{}/{}", api.group, api.version),
            content: api.document.as_ref().map(|document| (document.tag.clone(), document.content.clone())),
        })
        .collect();
    if added.is_empty() && only_v3.is_empty() && remote.is_empty() {
        return builtin.clone();
    }
    let parts = builtin.parts().iter().chain(added.values()).cloned().collect();
    let mut groups = builtin.groups().clone();
    for (path, part) in added.into_iter().chain(only_v3) {
        groups.entry(path).or_insert(part);
    }
    Arc::new(Documents::new(&git_version(), groups, parts, remote))
}

impl OpenApiCache {
    fn get(&self, config: &Config, catalog: &Arc<Catalog>, apis: &Arc<Vec<Arc<AggregatedApi>>>) -> Arc<Documents> {
        let of_catalog = Arc::downgrade(catalog);
        let of_apis = Arc::downgrade(apis);
        let mut cached = self.current.lock();
        if let Some(current) = &*cached
            && current.catalog.ptr_eq(&of_catalog)
            && current.apis.ptr_eq(&of_apis)
        {
            return current.documents.clone();
        }
        let builtin = self.builtin.get_or_init(|| builtin_documents(config, catalog));
        let documents = documents(builtin, catalog, apis, cached.as_ref().map(|current| &*current.documents));
        *cached = Some(Current { catalog: of_catalog, apis: of_apis, documents: documents.clone() });
        documents
    }

    /// Handles `/openapi/…`.
    ///
    /// # Errors
    /// 404 for a path that is no document, 406 if the client accepts nothing that the server has.
    pub fn handle(
        &self,
        config: &Config,
        catalog: &Arc<Catalog>,
        apis: &Arc<Vec<Arc<AggregatedApi>>>,
        info: &RequestInfo<'_>,
        parts: &Parts,
    ) -> Answer {
        let route = &info.route;
        let documents = self.get(config, catalog, apis);
        let is_protobuf = matches!(route, Route::OpenApiV2) && negotiation::wants(&parts.headers, PROTOBUF);
        if !is_protobuf {
            negotiation::accept(&parts.headers, negotiation::Offer { protobuf: false, ..negotiation::Offer::PLAIN })?;
        }
        match route {
            Route::OpenApiV2 if is_protobuf => {
                Ok(respond(parts, &documents.hash, PROTOBUF_SENT, || documents.v2_protobuf()))
            }
            Route::OpenApiV2 => Ok(respond(parts, &documents.hash, JSON, || documents.v2())),
            Route::OpenApiV3(path) if path.is_empty() => {
                Ok(respond(parts, &documents.hash, JSON, || documents.index()))
            }
            Route::OpenApiV3(path) => group(parts, &documents, path, info.query.get("hash")),
            _ => Err(StatusError::no_such_path()),
        }
    }
}

const JSON: &str = "application/json";

/// The document of one group version. By its hash, `wanted`, clients may keep it for good.
fn group(parts: &Parts, documents: &Documents, path: &str, wanted: &str) -> Answer {
    let part = documents.groups().get(path).ok_or_else(StatusError::no_such_path)?;
    if !wanted.is_empty() && wanted != part.hash {
        return moved(&format!("/openapi/v3/{path}?hash={}", part.hash));
    }
    let text = || documents.group(path).map(|document| document.json).unwrap_or_default();
    let mut response = respond(parts, &part.hash, JSON, text);
    if !wanted.is_empty() {
        response.headers_mut().insert(header::CACHE_CONTROL, KEEP);
    }
    Ok(response)
}

/// A document, or 304 if the client has it.
fn respond(parts: &Parts, hash: &str, media_type: &'static str, body: impl FnOnce() -> Bytes) -> Response<Body> {
    let tag = format!("\"{hash}\"");
    let known = parts.headers.get(header::IF_NONE_MATCH).and_then(|value| value.to_str().ok()).unwrap_or("");
    let is_known = known.split(',').any(|known| known.trim().trim_start_matches("W/") == tag);
    let status = if is_known { StatusCode::NOT_MODIFIED } else { StatusCode::OK };
    let mut response = response_with(status, media_type, full(if is_known { Bytes::new() } else { body() }));
    let headers = response.headers_mut();
    headers.insert(header::VARY, HeaderValue::from_static("Accept"));
    if let Ok(tag) = HeaderValue::from_str(&tag) {
        headers.insert(header::ETAG, tag);
    }
    response
}
