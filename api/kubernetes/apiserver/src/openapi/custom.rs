//! Documents of custom resources, made from the schemas of their definitions.

use kelson_kinds::schema;
use kelson_tree::{Map, Value, json};

use super::schemas::{API_VERSION, KIND, METADATA};
use super::{Content, Format, Resource, paths, schemas};

/// A custom resource in one version.
pub(crate) struct CustomResource<'a> {
    pub resource: Resource<'a>,
    pub list_kind: &'a str,
    /// JSON text of its `openAPIV3Schema`.
    pub schema: &'a [u8],
    /// Fields that selectors can name: `spec.size`.
    pub selectable_fields: Vec<&'a str>,
}

/// Keywords of combined schemas, which version 2 does not have.
pub(super) const COMBINATIONS: [&str; 4] = ["allOf", "anyOf", "not", "oneOf"];
const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
pub(super) const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";

/// A reference to a structure of all objects.
fn meta(name: &str, format: Format) -> Value {
    let name = schema::structure("meta", name).map(schema::Type::openapi_name).unwrap_or_default();
    format.reference(&name)
}

/// The members of every object.
pub(super) fn object_properties(format: Format) -> [(&'static str, Value); 3] {
    let mut metadata = match format {
        Format::V3 => json!({"allOf": [meta("ObjectMeta", format)]}),
        Format::V2 => meta("ObjectMeta", format),
    };
    metadata["description"] = METADATA.into();
    let text = |description: &str| json!({"type": "string", "description": description});
    [("apiVersion", text(API_VERSION)), ("kind", text(KIND)), ("metadata", metadata)]
}

/// Adds the members of every object to the properties of a schema.
fn add_object_properties(schema: &mut Value, format: Format) {
    for (name, property) in object_properties(format) {
        schema["properties"][name] = property;
    }
}

fn is_set(schema: &Value, name: &str) -> bool {
    schema.get(name) == Some(&Value::Bool(true))
}

/// Calls `change` for a schema and then for those of its values.
fn visit(schema: &mut Value, change: &dyn Fn(&mut Value)) {
    change(schema);
    let Value::Object(map) = schema else { return };
    for name in ["items", "additionalProperties"] {
        map.get_mut(name).into_iter().filter(|inner| inner.is_object()).for_each(|inner| visit(inner, change));
    }
    let properties = map.get_mut("properties").and_then(Value::as_object_mut);
    properties.into_iter().flat_map(Map::values_mut).for_each(|property| visit(property, change));
}

/// Says with plain keywords what `x-kubernetes-int-or-string` means.
fn unfold(schema: &mut Value) {
    if !is_set(schema, INT_OR_STRING) {
        return;
    }
    let either = json!([{"type": "integer"}, {"type": "string"}]);
    if schema["anyOf"] == either || schema["allOf"][0]["anyOf"] == either {
        return;
    }
    if schema.get("anyOf").is_none() {
        schema["anyOf"] = either;
    } else if let Some(all) = schema["allOf"].as_array_mut() {
        all.insert(0, json!({ "anyOf": either }));
    } else {
        schema["allOf"] = json!([{ "anyOf": either }]);
    }
}

/// Removes what version 2 cannot say, and what makes older clients refuse valid objects.
fn reduce(schema: &mut Value) {
    let is_nullable = is_set(schema, "nullable");
    let is_open = is_set(schema, PRESERVE);
    let Value::Object(map) = schema else { return };
    map.retain(|name, _| !COMBINATIONS.contains(&name.as_str()) && name != "nullable");
    if is_nullable || is_open {
        map.remove("items");
        map.remove("properties");
    }
    let is_bare = match map.get("type").and_then(Value::as_str) {
        Some("array") => !map.contains_key("items"),
        Some("object") => is_open,
        _ => false,
    };
    if is_nullable || is_bare {
        map.remove("type");
    }
    let nullable = |schema: Option<&Value>| schema.is_some_and(|schema| is_set(schema, "nullable"));
    if nullable(map.get("additionalProperties")) {
        map.remove("required");
    }
    if let Some(Value::Array(mut required)) = map.remove("required") {
        let property = |name: &Value| map.get("properties")?.get(name.as_str()?);
        required.retain(|name| !nullable(property(name)));
        if !required.is_empty() {
            map.insert("required".into(), required.into());
        }
    }
}

/// Adds the members of embedded objects.
fn embed(schema: &mut Value, format: Format) {
    let is_open = format == Format::V2 && is_set(schema, PRESERVE);
    if is_open || !is_set(schema, "x-kubernetes-embedded-resource") {
        return;
    }
    add_object_properties(schema, format);
    if !schema["required"].is_array() {
        schema["required"] = json!([]);
    }
    if let Some(required) = schema["required"].as_array_mut() {
        for name in ["kind", "apiVersion"] {
            if !required.iter().any(|other| other == name) {
                required.push(name.into());
            }
        }
    }
}

impl CustomResource<'_> {
    /// `com.example.stable.v1.CronTab`.
    pub(super) fn name(&self, kind: &str) -> String {
        let group: Vec<&str> = self.resource.group.split('.').rev().collect();
        format!("{}.{}.{kind}", group.join("."), self.resource.version)
    }

    /// The schema of the objects.
    fn object(&self, format: Format) -> Value {
        let mut schema: Value = serde_json::from_slice(self.schema).unwrap_or_default();
        // With any property, kubectl refuses all others.
        if !schema.is_object() || format == Format::V2 && is_set(&schema, PRESERVE) {
            return json!({"type": "object"});
        }
        match format {
            Format::V3 => visit(&mut schema, &unfold),
            Format::V2 => visit(&mut schema, &reduce),
        }
        add_object_properties(&mut schema, format);
        visit(&mut schema, &|schema| embed(schema, format));
        schema
    }

    pub(super) fn list(&self, object: &str, format: Format) -> Value {
        let schema = json!({
            "type": "object",
            "description": format!("{} is a list of {}.", self.list_kind, self.resource.kind),
            "required": ["items"],
            "properties": {
                "apiVersion": {"type": "string", "description": API_VERSION},
                "kind": {"type": "string", "description": KIND},
                "metadata": meta("ListMeta", format),
                "items": {"type": "array", "items": format.reference(object)},
            },
        });
        self.extended(schema, self.list_kind)
    }

    fn extended(&self, mut schema: Value, kind: &str) -> Value {
        if let Value::Object(schema) = &mut schema {
            schema.extend(self.extensions(kind));
        }
        schema
    }

    /// What the schema of a kind says about it.
    pub(super) fn extensions(&self, kind: &str) -> Map {
        let kind = json!({"group": self.resource.group, "version": self.resource.version, "kind": kind});
        let mut extensions = Map::from_iter([("x-kubernetes-group-version-kind".to_owned(), json!([kind]))]);
        if !self.selectable_fields.is_empty() {
            let fields = self.selectable_fields.iter().map(|path| json!({ "fieldPath": path })).collect();
            extensions.insert("x-kubernetes-selectable-fields".into(), fields);
        }
        extensions
    }

    fn add(&self, to: &mut Content, format: Format) {
        let object = self.name(self.resource.kind);
        let list = self.name(self.list_kind);
        let names = paths::Names { object: Some(object.clone()), list: Some(list.clone()), is_custom: true };
        paths::add(&mut to.paths, &self.resource, &names, format);
        to.schemas.insert(object.as_str().into(), self.extended(self.object(format), self.resource.kind));
        to.schemas.insert(list.into(), self.list(&object, format));
    }
}

/// Paths and schemas of the resources of one group and version. A document of version 3 is complete in itself.
pub(crate) fn content(resources: &[CustomResource<'_>], format: Format) -> Content {
    let schemas = if format == Format::V3 { schemas::reachable(&[], format) } else { Map::new() };
    let mut content = Content { paths: Map::new(), schemas };
    resources.iter().for_each(|resource| resource.add(&mut content, format));
    content
}

#[cfg(test)]
mod tests {
    use super::super::{custom_text, gnostic};
    use super::*;

    fn object(schema: Value, format: Format) -> Value {
        let resource = Resource {
            group: "example.com",
            version: "v1",
            kind: "Tab",
            plural: "tabs",
            namespaced: true,
            subresources: Vec::new(),
        };
        let schema = schema.to_string();
        let selectable_fields = vec!["spec.size"];
        let custom = [CustomResource { resource, list_kind: "TabList", schema: schema.as_bytes(), selectable_fields }];
        let mut content = content(&custom, format);
        if format == Format::V2 {
            let text = custom_text::content(&custom);
            let read = |text: &str| serde_json::from_str::<Map>(text).unwrap();
            assert_eq!(read(&text.definitions), content.schemas);
            assert_eq!(read(&text.paths), content.paths);
            // The order of fields may differ.
            let whole = json!({"paths": content.paths, "definitions": content.schemas});
            assert_eq!(custom_text::protobuf(&custom).len(), gnostic::encode_part(&whole).len());
        }
        let patch = &content.paths["/apis/example.com/v1/namespaces/{namespace}/tabs/{name}"]["patch"];
        assert!(!patch.to_string().contains("strategic"), "{patch}");
        let list = &content.schemas["com.example.v1.TabList"];
        assert_eq!(list["x-kubernetes-selectable-fields"], json!([{"fieldPath": "spec.size"}]));
        content.schemas.remove("com.example.v1.Tab").unwrap()
    }

    #[test]
    fn version_2_leaves_out_what_older_clients_misread() {
        let schema = json!({"type": "object", "properties": {"spec": {
            "type": "object",
            "required": ["none", "port"],
            "properties": {
                "none": {"type": "object", "nullable": true, "properties": {"a": {"type": "string"}}},
                "port": {"x-kubernetes-int-or-string": true, "anyOf": [{"type": "integer"}, {"type": "string"}]},
                "any": {"type": "object", "x-kubernetes-preserve-unknown-fields": true,
                    "properties": {"a": {"type": "string"}}},
                "many": {"type": "array", "items": {"type": "string", "default": "x", "oneOf": [{"minLength": 1}]}},
            },
        }}});
        let spec = &object(schema, Format::V2)["properties"]["spec"];
        let want = json!({"type": "object", "required": ["port"], "properties": {
            "none": {},
            "port": {"x-kubernetes-int-or-string": true},
            "any": {"x-kubernetes-preserve-unknown-fields": true},
            "many": {"type": "array", "items": {"type": "string", "default": "x"}},
        }});
        assert_eq!(*spec, want);
        let open = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true, "properties": {"a": {}}});
        assert_eq!(object(open, Format::V2).get("properties"), None, "kubectl would refuse other properties");
    }

    #[test]
    fn embedded_objects_have_the_members_of_all_objects() {
        let schema = json!({"type": "object", "properties": {
            "template": {"type": "object", "x-kubernetes-embedded-resource": true},
            "port": {"x-kubernetes-int-or-string": true},
        }});
        let properties = &object(schema, Format::V3)["properties"];
        assert_eq!(properties["template"]["required"], json!(["kind", "apiVersion"]));
        assert_eq!(properties["template"]["properties"]["metadata"], properties["metadata"]);
        assert_eq!(properties["port"]["anyOf"], json!([{"type": "integer"}, {"type": "string"}]));
    }
}
