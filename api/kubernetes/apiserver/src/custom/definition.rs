//! The resources that a CustomResourceDefinition defines.

use std::cmp::Reverse;
use std::sync::Arc;

use bytes::Bytes;
use kelson_kinds::custom::{Columns, CustomType, ScalePaths, strings};
use kelson_kinds::strategy::Strategy;
use kelson_tree::Value;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::conversion::WebhookConverter;
use crate::object::{list_at, text_at};
use crate::registry::{Codec, Converter, Field, Generation, ObjectType, Resource, Scale, Subresource, resource_labels};

/// The verbs of discovery, in the order of kube-apiserver.
const VERBS: [&str; 8] = ["delete", "deletecollection", "get", "list", "patch", "create", "update", "watch"];

/// A version of a custom resource.
pub struct Version {
    pub resource: Arc<Resource>,
    pub is_served: bool,
    /// Whether objects are stored in this version.
    pub is_storage: bool,
}

fn flag(value: &Value, name: &str) -> bool {
    value.get(name) == Some(&Value::Bool(true))
}

/// Where the schemas are in a definition.
#[derive(Deserialize)]
struct Definition<'a> {
    #[serde(borrow)]
    spec: Spec<'a>,
}

#[derive(Deserialize)]
struct Spec<'a> {
    #[serde(borrow)]
    versions: Vec<VersionSchema<'a>>,
}

#[derive(Deserialize)]
struct VersionSchema<'a> {
    #[serde(borrow)]
    schema: Option<Validation<'a>>,
}

#[derive(Deserialize)]
struct Validation<'a> {
    #[serde(rename = "openAPIV3Schema", borrow)]
    schema: Option<&'a RawValue>,
}

/// The JSON text of the schema of each version, as slices of the definition's text.
fn schemas(text: &Bytes) -> Vec<Bytes> {
    let slice = |version: &VersionSchema<'_>| {
        let schema = version.schema.as_ref().and_then(|validation| validation.schema);
        schema.map(|schema| text.slice_ref(schema.get().as_bytes())).unwrap_or_default()
    };
    let definition: Result<Definition<'_>, _> = serde_json::from_slice(text);
    definition.map(|definition| definition.spec.versions.iter().map(slice).collect()).unwrap_or_default()
}

fn api_version(definition: &Value, version: &Value) -> String {
    format!("{}/{}", text_at(definition, "/spec/group"), text_at(version, "/name"))
}

/// The schemas and the conversion of a definition whose JSON text is `source`. `None` if it has no storage version.
pub fn codec(definition: &Value, source: &Bytes, webhook: Option<Arc<WebhookConverter>>) -> Option<Codec> {
    let versions = list_at(definition, "/spec/versions");
    let storage = versions.iter().find(|version| flag(version, "storage"))?;
    let types = versions.iter().zip(schemas(source)).map(|(version, schema)| {
        let has_status = version.pointer("/subresources/status").is_some();
        let mut object = CustomType::new(
            schema,
            has_status,
            Columns::parse(&list_at(version, "/additionalPrinterColumns").iter().map(Into::into).collect::<Vec<_>>()),
        );
        object.preserves_unknown = flag(&definition["spec"], "preserveUnknownFields");
        object.scale = version.pointer("/subresources/scale").map(ScalePaths::read);
        (api_version(definition, version), Arc::new(object))
    });
    let converter =
        webhook.map(|webhook| Box::new(move |object, version: &str| webhook.convert_now(object, version)) as Converter);
    Some(Codec::new(api_version(definition, storage), types.collect(), converter))
}

/// The resources of a definition: one for each version, the preferred one first.
pub fn resources(definition: &Value, codec: &Arc<Codec>) -> Vec<Version> {
    let fields = selectable_fields(definition);
    let mut versions: Vec<Version> = list_at(definition, "/spec/versions")
        .iter()
        .filter_map(|version| {
            let own: Vec<&str> = list_at(version, "/selectableFields").iter().map(field_path).collect();
            let field = |path: &String| {
                let name = if own.contains(&path.as_str()) { path.clone() } else { String::new() };
                Field { name, ..Field::plain(path) }
            };
            let fields = fields.iter().map(field).collect();
            let resource = Arc::new(resource(definition, version, codec, fields)?);
            let is_served = flag(version, "served");
            let is_storage = flag(version, "storage");
            Some(Version { resource, is_served, is_storage })
        })
        .collect();
    kelson_common::sort::by_key(&mut versions, |version| Reverse(priority(&version.resource.version)));
    versions
}

/// `spec.size` for `.spec.size`.
fn field_path(field: &Value) -> &str {
    text_at(field, "/jsonPath").trim_start_matches('.')
}

/// The selectable fields of all versions, which the watch cache finds in the stored version. Those of other versions
/// have no name in a resource, so that selectors cannot use them.
fn selectable_fields(definition: &Value) -> Vec<String> {
    let mut fields = Vec::new();
    for field in list_at(definition, "/spec/versions").iter().flat_map(|version| list_at(version, "/selectableFields"))
    {
        let path = field_path(field).to_string();
        if !path.is_empty() && !fields.contains(&path) {
            fields.push(path);
        }
    }
    fields
}

fn resource(definition: &Value, version: &Value, codec: &Arc<Codec>, fields: Vec<Field>) -> Option<Resource> {
    let object = codec.object_type(&api_version(definition, version))?;
    let names = definition.pointer("/status/acceptedNames")?;
    let group = text_at(definition, "/spec/group");
    let plural = text_at(names, "/plural");
    let kind = text_at(names, "/kind");
    if plural.is_empty() || kind.is_empty() {
        return None;
    }
    let or = |text: &str, other: String| if text.is_empty() { other } else { text.to_string() };
    // Nothing would delete an object that is created after the cleanup.
    let is_terminating = !text_at(definition, "/metadata/deletionTimestamp").is_empty();
    let verbs = VERBS.into_iter().filter(|verb| !is_terminating || !matches!(*verb, "patch" | "create" | "update"));
    let is_deprecated = flag(version, "deprecated");
    Some(Resource {
        group: group.into(),
        version: text_at(version, "/name").into(),
        plural: plural.into(),
        singular: or(text_at(names, "/singular"), kind.to_lowercase()),
        kind: kind.into(),
        list_kind: or(text_at(names, "/listKind"), format!("{kind}List")),
        short_names: strings(names.get("shortNames")),
        categories: strings(names.get("categories")),
        namespaced: text_at(definition, "/spec/scope") != "Cluster",
        verbs: verbs.map(String::from).collect(),
        object: ObjectType::Custom(object.clone()),
        strategy: if is_deprecated { &Strategy::DEPRECATED_CUSTOM } else { &Strategy::CUSTOM },
        storage: format!("{group}/{}", text_at(definition, "/spec/names/plural")),
        subresources: [(object.has_status, Subresource::Status), (object.scale.is_some(), Subresource::Scale)]
            .into_iter()
            .filter_map(|(present, subresource)| present.then_some(subresource))
            .collect(),
        fields,
        generation: if object.has_status { Generation::Content } else { Generation::ContentAndStatus },
        scale: object.scale.as_ref().map(scale_pointers).unwrap_or_default(),
        labels: resource_labels(group, text_at(version, "/name"), plural).into(),
        codec: Some(codec.clone()),
        deprecation_warning: is_deprecated.then(|| deprecation_warning(definition, version)),
        is_terminating,
        ..Resource::default()
    })
}

/// The warning that a version has, or one that names the best later version.
fn deprecation_warning(definition: &Value, version: &Value) -> String {
    if let Some(warning) = version.get("deprecationWarning").and_then(Value::as_str) {
        return warning.to_string();
    }
    let order = |version: &Value| {
        let name = text_at(version, "/name");
        (priority(name), Reverse(name.to_string()))
    };
    let is_better =
        |other: &&Value| flag(other, "served") && !flag(other, "deprecated") && order(other) > order(version);
    let best = list_at(definition, "/spec/versions").iter().filter(is_better).max_by_key(|other| order(other));
    let kind = text_at(definition, "/spec/names/kind");
    let advice = best.map(|best| format!("; use {} {kind}", api_version(definition, best))).unwrap_or_default();
    format!("{} {kind} is deprecated{advice}", api_version(definition, version))
}

fn scale_pointers(paths: &ScalePaths) -> Scale {
    let pointer = |path: &str| path.replace('~', "~0").replace('/', "~1").replace('.', "/");
    Scale { spec: pointer(&paths.spec), status: pointer(&paths.status), selector: pointer(&paths.selector) }
}

/// The order of versions in discovery: `v2`, `v1`, `v1beta1`, `v1alpha1`, then everything else.
pub fn priority(version: &str) -> (u8, u32, u32) {
    let parse = || {
        let rest = version.strip_prefix('v')?;
        let end = rest.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(rest.len());
        let major = rest[..end].parse().ok()?;
        match &rest[end..] {
            "" => Some((3, major, 0)),
            stage => stage
                .strip_prefix("beta")
                .map(|minor| (2, minor))
                .or_else(|| stage.strip_prefix("alpha").map(|minor| (1, minor)))
                .and_then(|(stage, minor)| Some((stage, major, minor.parse().ok()?))),
        }
    };
    parse().unwrap_or((0, 0, 0))
}
