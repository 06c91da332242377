//! The schemas of structures.

use std::collections::{BTreeSet, HashMap};
use std::sync::LazyLock;

use kelson_kinds::schema::{self, Field, ListKind, Shape, Type};
use kelson_kinds::versions;
use kelson_tree::{Map, Value, json};

use super::{Format, Resource};

/// The name of the schema that stands for the body of a patch.
pub(super) const PATCH: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.Patch";
/// The name of the schema of a group version's list of resources.
pub(super) const RESOURCE_LIST: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.APIResourceList";
const RESOURCE: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.APIResource";
const TIME: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.Time";
const MICRO_TIME: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime";
const QUANTITY: &str = "io.k8s.apimachinery.pkg.api.resource.Quantity";
const INT_OR_STRING: &str = "io.k8s.apimachinery.pkg.util.intstr.IntOrString";
const ANYTHING: &str = "io.k8s.apimachinery.pkg.runtime.RawExtension";

/// What the fields of every object are for. Upstream's conformance tests look for the first words of these texts.
pub(super) const API_VERSION: &str = "APIVersion defines the group and version of the object's schema.";
pub(super) const KIND: &str = "Kind of the object.";
pub(super) const METADATA: &str = "Standard object's metadata: name, labels, owners and more.";

/// What fields are for, by `Structure.field`. [`description`] has the fields of every kind.
static DESCRIPTIONS: LazyLock<HashMap<&str, &str>> =
    LazyLock::new(|| include_str!("descriptions.txt").lines().filter_map(|line| line.split_once(' ')).collect());

/// Lists the possible values of the string fields of these schemas.
pub(super) fn add_enums(schemas: &mut Map) {
    // The values of string types, by package prefix and name.
    let lines = versions::lines(include_str!("enums.txt"), versions::current());
    let enums: HashMap<_, _> = lines.filter_map(|line| line.split_once(' ')).collect();
    for ty in schema::types() {
        let Some(described) = schemas.get_mut(&ty.openapi_name()) else { continue };
        for field in &ty.fields {
            let (shape, below) = match &field.shape {
                Shape::List(item) => (&**item, "/items"),
                shape => (shape, ""),
            };
            let Shape::String(go_name) = shape else { continue };
            let name = go_name.rsplit('.').next().unwrap_or_default();
            // A type of another package is one of the core group.
            let find = |prefix| enums.get(&*format!("{prefix}.{name}"));
            let Some(values) = find(ty.package().prefix).or_else(|| find("io.k8s.api.core.v1")) else { continue };
            if let Some(property) = described.pointer_mut(&format!("/properties/{}{below}", field.name)) {
                property["enum"] = values.split(',').collect();
            }
        }
    }
}

fn description(ty: &Type, field: &Field) -> Option<&'static str> {
    if let Some(text) = DESCRIPTIONS.get(&*format!("{}.{}", ty.name, field.name)).copied() {
        return Some(text);
    }
    match field.name {
        "apiVersion" if ty.is_kind => Some(API_VERSION),
        "kind" if ty.is_kind => Some(KIND),
        "metadata" => Some(METADATA),
        "spec" => Some("Desired state."),
        "status" if ty.is_kind => Some("Observed state."),
        _ => None,
    }
}

/// The schemas of everything that the resources' operations exchange, and of what these are made of.
pub(super) fn reachable(resources: &[Resource<'_>], format: Format) -> Map {
    let mut groups = BTreeSet::new();
    let mut waiting: Vec<&'static Type> = Vec::new();
    for resource in resources {
        groups.insert((resource.group, resource.version));
        waiting.extend(resource.ty());
        waiting.extend(resource.list());
        for subresource in &resource.subresources {
            waiting.extend(subresource.kind.and_then(|(group, version, kind)| schema::kind(group, version, kind)));
        }
    }
    for kind in ["DeleteOptions", "Status"] {
        waiting.extend(schema::kind("", "v1", kind));
    }
    waiting.extend(schema::structure("meta", "ObjectMeta"));
    // The documents of custom resources, which name none here, may refer to it.
    waiting.extend(schema::kind("autoscaling", "v1", "Scale").filter(|_| resources.is_empty()));
    let mut found = Map::new();
    while let Some(ty) = waiting.pop() {
        let name = ty.openapi_name();
        if found.contains_key(&name) {
            continue;
        }
        waiting.extend(ty.fields_in(versions::current()).filter_map(|field| held(&field.shape)));
        found.insert(name.into(), structure(ty, &groups, format));
    }
    found.extend(scalars(format).into_iter().map(|(name, body)| (name.to_owned(), body)));
    found
}

/// The schemas of an APIResourceList.
pub(super) fn of_discovery(format: Format) -> [(String, Value); 2] {
    let text = json!({"type": "string"});
    let texts = json!({"type": "array", "items": {"type": "string"}});
    let resource = json!({
        "type": "object",
        "description": "A resource or subresource of a group version.",
        "required": ["name", "singularName", "namespaced", "kind", "verbs"],
        "properties": {
            "categories": texts, "group": text, "kind": text, "name": text, "namespaced": {"type": "boolean"},
            "shortNames": texts, "singularName": text, "storageVersionHash": text, "verbs": texts, "version": text,
        },
    });
    let list = json!({
        "type": "object",
        "description": "The resources of a group version.",
        "required": ["groupVersion", "resources"],
        "properties": {
            "apiVersion": text, "groupVersion": text, "kind": text,
            "resources": {"type": "array", "items": format.reference(RESOURCE)},
        },
        "x-kubernetes-group-version-kind": [{"group": "", "version": "v1", "kind": "APIResourceList"}],
    });
    [(RESOURCE.to_owned(), resource), (RESOURCE_LIST.to_owned(), list)]
}

fn held(shape: &Shape) -> Option<&'static Type> {
    match shape {
        Shape::List(item) | Shape::Map(item) => held(item),
        shape => shape.structure(),
    }
}

/// The types that are written as scalars but have names.
fn scalars(format: Format) -> Vec<(&'static str, Value)> {
    let (int_or_string, quantity) = match format {
        Format::V2 => (json!({"type": "string", "format": "int-or-string"}), json!({"type": "string"})),
        Format::V3 => (
            json!({"format": "int-or-string", "oneOf": [{"type": "integer"}, {"type": "string"}]}),
            json!({"oneOf": [{"type": "string"}, {"type": "number"}]}),
        ),
    };
    let time = json!({"type": "string", "format": "date-time"});
    let anything = json!({"type": "object"});
    vec![
        (TIME, time.clone()),
        (MICRO_TIME, time),
        (QUANTITY, quantity),
        (INT_OR_STRING, int_or_string),
        (ANYTHING, anything.clone()),
        (PATCH, anything),
    ]
}

fn structure(ty: &Type, groups: &BTreeSet<(&str, &str)>, format: Format) -> Value {
    let mut body = Map::new();
    body.insert("type".into(), "object".into());
    if !ty.description.is_empty() {
        body.insert("description".into(), ty.description.into());
    }
    let properties: Map =
        ty.fields_in(versions::current()).map(|field| (field.name.to_owned(), property(ty, field, format))).collect();
    if !properties.is_empty() {
        body.insert("properties".into(), Value::Object(properties));
    }
    let required: Vec<&str> = ty
        .fields_in(versions::current())
        .filter(|field| ty.requires(field, versions::current()))
        .map(|field| field.name)
        .collect();
    if !required.is_empty() {
        body.insert("required".into(), json!(required));
    }
    if ty.atomic {
        body.insert("x-kubernetes-map-type".into(), "atomic".into());
    }
    if ty.is_kind {
        let own = (ty.group(), ty.version());
        // DeleteOptions belong to every group that is served.
        let mut kinds: BTreeSet<(&str, &str)> = BTreeSet::from([own]);
        if own == ("", "v1") && ty.name == "DeleteOptions" {
            kinds.extend(groups);
        }
        let kinds = kinds.iter().map(|(group, version)| json!({"group": group, "version": version, "kind": ty.name}));
        body.insert("x-kubernetes-group-version-kind".into(), kinds.collect());
    }
    Value::Object(body)
}

fn property(ty: &Type, field: &Field, format: Format) -> Value {
    let mut body = match shape(&field.shape, format) {
        Value::Object(body) => body,
        _ => Map::new(),
    };
    // A reference stands alone: what else there is to say of the field goes beside it.
    if format == Format::V3
        && let Some(reference) = body.remove("$ref")
    {
        body.insert("allOf".into(), json!([{ "$ref": reference }]));
    }
    // In version 2 nothing stands beside a reference.
    if let Some(text) = description(ty, field).filter(|_| !body.contains_key("$ref")) {
        body.insert("description".into(), text.into());
    }
    if let Some(default) = &field.default {
        body.insert("default".into(), default.into());
    } else if !field.optional && field.shape.structure().is_some() {
        body.insert("default".into(), json!({}));
    }
    let flags =
        [(field.patch.merge, "merge"), (field.patch.retain_keys, "retainKeys"), (field.patch.replace, "replace")];
    let strategies: Vec<&str> = flags.into_iter().filter_map(|(set, name)| set.then_some(name)).collect();
    if !strategies.is_empty() {
        body.insert("x-kubernetes-patch-strategy".into(), strategies.join(",").into());
    }
    if let Some(key) = field.patch.key {
        body.insert("x-kubernetes-patch-merge-key".into(), key.into());
    }
    let list = match &field.list {
        ListKind::Unset => None,
        ListKind::Atomic => Some("atomic"),
        ListKind::Set => Some("set"),
        ListKind::Map(keys) => {
            body.insert("x-kubernetes-list-map-keys".into(), json!(keys));
            Some("map")
        }
    };
    if let Some(list) = list {
        body.insert("x-kubernetes-list-type".into(), list.into());
    }
    if field.atomic {
        body.insert("x-kubernetes-map-type".into(), "atomic".into());
    }
    Value::Object(body)
}

fn shape(shape: &Shape, format: Format) -> Value {
    match shape {
        Shape::String(_) => json!({"type": "string"}),
        Shape::Bool => json!({"type": "boolean"}),
        Shape::Int32 => json!({"type": "integer", "format": "int32"}),
        Shape::Int64 => json!({"type": "integer", "format": "int64"}),
        Shape::Float64 => json!({"type": "number", "format": "double"}),
        Shape::Bytes => json!({"type": "string", "format": "byte"}),
        Shape::Time => format.reference(TIME),
        Shape::MicroTime => format.reference(MICRO_TIME),
        Shape::Quantity => format.reference(QUANTITY),
        Shape::IntOrString => format.reference(INT_OR_STRING),
        Shape::Any => format.reference(ANYTHING),
        Shape::List(item) => json!({"type": "array", "items": self::shape(item, format)}),
        Shape::Map(item) => json!({"type": "object", "additionalProperties": self::shape(item, format)}),
        Shape::Struct(_) => match shape.structure() {
            Some(ty) => format.reference(&ty.openapi_name()),
            None => json!({"type": "object"}),
        },
    }
}
