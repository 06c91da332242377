//! What makes a schema structural ("Specifying a structural schema" of the Kubernetes documentation): each field has a
//! type outside of `allOf`, `anyOf`, `oneOf` and `not`, which only restrict values.

use kelson_tree::Text;
use kelson_tree::{Value, json};

use crate::validate::read::{boolean, child, list, map, text};
use crate::validate::{Errors, Path};

/// Where a schema stands, which decides what it may leave out.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Root,
    Item,
    Field,
}

/// The combination that every schema for integers and texts may have.
fn is_int_or_string(combination: Option<&Value>) -> bool {
    combination == Some(&json!([{"type": "integer"}, {"type": "string"}]))
}

/// The schemas directly inside a schema.
pub fn inner(schema: &Value) -> impl Iterator<Item = &Value> {
    let maps = ["properties", "patternProperties", "definitions", "dependencies"];
    let maps = maps.into_iter().filter_map(|name| map(schema, name)).flat_map(|all| all.values());
    let lists = ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|name| list(schema, name));
    let single = ["items", "not", "additionalProperties"].into_iter().map(|name| child(schema, name));
    maps.chain(lists).chain(single).filter(|inner| inner.is_object())
}

/// Whether a schema, or one inside it, has a property.
pub fn any_node(schema: &Value, has: fn(&Value) -> bool) -> bool {
    has(schema) || inner(schema).any(|inner| any_node(inner, has))
}

/// Whether a schema has a keyword, and says something with it.
pub fn has_keyword(schema: &Value, name: &str) -> bool {
    match child(schema, name) {
        Value::Null => false,
        Value::String(text) => !text.is_empty(),
        Value::Object(map) => !map.is_empty() || matches!(name, "additionalItems" | "dependencies"),
        _ => true,
    }
}

/// Why the structure of a schema cannot be checked.
pub fn unsupported(schema: &Value) -> Option<String> {
    let keywords = ["id", "$schema", "$ref", "patternProperties", "dependencies", "additionalItems", "definitions"];
    if let Some(name) = keywords.into_iter().find(|name| has_keyword(schema, name)) {
        return Some(format!("OpenAPIV3Schema '{}' is not supported", name.replace("$schema", "schema")));
    }
    if schema.get("x-kubernetes-preserve-unknown-fields") == Some(&Value::Bool(false)) {
        return Some("internal error: 'x-kubernetes-preserve-unknown-fields' must be true or undefined".into());
    }
    if !list(schema, "items").is_empty() {
        return Some("OpenAPIV3Schema 'items' must be a schema, but is an array".into());
    }
    inner(schema).find_map(unsupported)
}

pub fn is_structural(schema: &Value) -> bool {
    let mut errors = Errors::default();
    check(schema, &Path::ROOT, &mut errors);
    errors.0.is_empty() && unsupported(schema).is_none()
}

/// Reports what makes the schema of an object no structural one, in the order of the messages.
pub fn check(schema: &Value, path: &Path<'_>, errors: &mut Errors) {
    let mut found = Errors::default();
    invariants(schema, Level::Root, path, &mut found);
    complete_restrictions(schema, schema, path, path, &mut found);
    found.0.sort_by_cached_key(ToString::to_string);
    errors.0.append(&mut found.0);
}

/// Applies [`complete`] to the schemas in the logical operators of `one`.
fn complete_restrictions(one: &Value, schema: &Value, at: &Path<'_>, path: &Path<'_>, errors: &mut Errors) {
    for name in ["not", "allOf", "anyOf", "oneOf"] {
        let path = path.field(name);
        match one.get(name) {
            Some(Value::Array(all)) => {
                for (index, one) in all.iter().enumerate() {
                    complete(one, Some(schema), at, &path.index(index), errors);
                }
            }
            Some(one) => complete(one, Some(schema), at, &path, errors),
            None => {}
        }
    }
}

/// Fields that the root's restrictions name must be specified outside of them.
fn complete(one: &Value, schema: Option<&Value>, at: &Path<'_>, path: &Path<'_>, errors: &mut Errors) {
    let Some(schema) = schema else {
        return errors.required(at, format!("because it is defined in {path}"));
    };
    complete_restrictions(one, schema, at, path, errors);
    if let Some(items) = one.get("items") {
        complete(items, schema.get("items"), &at.field("items"), &path.field("items"), errors);
    }
    let properties = at.field("properties");
    let of_one = path.field("properties");
    for (name, property) in map(one, "properties").into_iter().flatten() {
        let known = map(schema, "properties").and_then(|all| all.get(name));
        complete(property, known, &properties.entry(name), &of_one.entry(name), errors);
    }
}

fn invariants(schema: &Value, level: Level, path: &Path<'_>, errors: &mut Errors) {
    let kind = text(schema, "type");
    match schema.get("items").filter(|items| !items.is_null()) {
        Some(items) => invariants(items, Level::Item, &path.field("items"), errors),
        None if kind == "array" => errors.required(&path.field("items"), "must be specified"),
        None => {}
    }
    let properties = path.field("properties");
    for (name, property) in map(schema, "properties").into_iter().flatten() {
        invariants(property, Level::Field, &properties.entry(name), errors);
    }
    let is_embedded = boolean(schema, "x-kubernetes-embedded-resource");
    if let Some(additional) = schema.get("additionalProperties").filter(|values| !values.is_null()) {
        let path = path.field("additionalProperties");
        if level == Level::Root {
            errors.forbidden(&path, "must not be used at the root");
        }
        if is_embedded {
            errors.forbidden(&path, "must not be used if x-kubernetes-embedded-resource is set");
        }
        if additional.is_object() {
            invariants(additional, Level::Field, &path, errors);
        }
    }
    for name in ["x-kubernetes-preserve-unknown-fields", "x-kubernetes-embedded-resource"] {
        if boolean(schema, "x-kubernetes-int-or-string") && boolean(schema, name) {
            errors.invalid(&path.field(name), true, "must be false if x-kubernetes-int-or-string is true");
        }
    }
    let allows_any_of = is_int_or_string(schema.get("anyOf"));
    let allows_first = list(schema, "allOf").first().is_some_and(|first| is_int_or_string(first.get("anyOf")));
    values(schema, allows_any_of, allows_first, path, errors);
    types(schema, kind, level, path, errors);
    if level == Level::Root || is_embedded {
        for name in ["kind", "apiVersion"] {
            let found = map(schema, "properties").and_then(|all| all.get(name)).map(|field| text(field, "type"));
            if let Some(found) = found.filter(|found| *found != "string") {
                errors.invalid(&properties.entry(name).field("type"), found, "must be string");
            }
        }
    }
    if let Some(metadata) = map(schema, "properties").and_then(|all| all.get("metadata")) {
        self::metadata(metadata, level, is_embedded, &properties.entry("metadata"), errors);
    }
    let is_open = boolean(schema, "x-kubernetes-preserve-unknown-fields");
    if is_embedded && !is_open && map(schema, "properties").is_none_or(|all| all.is_empty()) {
        let detail = "must not be empty if x-kubernetes-embedded-resource is true without \
                      x-kubernetes-preserve-unknown-fields";
        errors.required(&properties, detail);
    }
}

fn types(schema: &Value, kind: &str, level: Level, path: &Path<'_>, errors: &mut Errors) {
    let path = path.field("type");
    let may_be_empty =
        boolean(schema, "x-kubernetes-int-or-string") || boolean(schema, "x-kubernetes-preserve-unknown-fields");
    if boolean(schema, "x-kubernetes-embedded-resource") && kind != "object" {
        let detail = "must be object if x-kubernetes-embedded-resource is true";
        if kind.is_empty() {
            errors.required(&path, detail);
        } else {
            errors.invalid(&path, kind, detail);
        }
    } else if kind.is_empty() && !may_be_empty {
        let place = match level {
            Level::Root => "at the root",
            Level::Item => "for specified array items",
            Level::Field => "for specified object fields",
        };
        errors.required(&path, format!("must not be empty {place}"));
    }
    if level == Level::Root && !kind.is_empty() && kind != "object" {
        errors.invalid(&path, kind, "must be object at the root");
    }
}

/// The metadata of objects is the server's. A definition may restrict names.
fn metadata(metadata: &Value, level: Level, is_embedded: bool, path: &Path<'_>, errors: &mut Errors) {
    let kind = text(metadata, "type");
    if (level == Level::Root || is_embedded) && kind != "object" {
        errors.invalid(&path.field("type"), kind, "must be object");
    }
    let is_allowed = |(name, value): (&Text, &Value)| match name.as_str() {
        "type" | "default" => true,
        "properties" => {
            value.as_object().is_none_or(|all| all.keys().all(|name| matches!(name.as_str(), "name" | "generateName")))
        }
        _ => false,
    };
    if level == Level::Root && !metadata.as_object().into_iter().flatten().all(is_allowed) {
        let detail = "must not specify anything other than name and generateName, but metadata is implicitly specified";
        errors.forbidden(path, detail);
    }
}

/// The rules for values. `allows_any_of` and `allows_first`: `anyOf`, or that of the first `allOf`, may have types.
fn values(schema: &Value, allows_any_of: bool, allows_first: bool, path: &Path<'_>, errors: &mut Errors) {
    for name in ["anyOf", "allOf", "oneOf"] {
        let list_path = path.field(name);
        for (at, one) in list(schema, name).iter().enumerate() {
            if name != "anyOf" || !allows_any_of {
                nested(one, name == "allOf" && at == 0 && allows_first, &list_path.index(at), errors);
            }
        }
    }
    if let Some(not) = schema.get("not").filter(|not| !not.is_null()) {
        nested(not, false, &path.field("not"), errors);
    }
    let pattern = text(schema, "pattern");
    if !pattern.is_empty()
        && let Err(error) = &crate::patterns::compile(pattern).regex
    {
        let detail = format!("must be a valid regular expression, but isn't: {error}");
        errors.invalid(&path.field("pattern"), pattern, detail);
    }
}

/// What a schema that only restricts values must not say.
fn nested(schema: &Value, allows_any_of: bool, path: &Path<'_>, errors: &mut Errors) {
    values(schema, allows_any_of, false, path, errors);
    if let Some(items) = schema.get("items").filter(|items| !items.is_null()) {
        nested(items, false, &path.field("items"), errors);
    }
    let properties = path.field("properties");
    for (name, property) in map(schema, "properties").into_iter().flatten() {
        nested(property, false, &properties.entry(name), errors);
    }
    for (name, wanted) in [
        ("type", "empty"),
        ("additionalProperties", "undefined"),
        ("default", "undefined"),
        ("title", "empty"),
        ("description", "empty"),
        ("nullable", "false"),
        ("x-kubernetes-preserve-unknown-fields", "false"),
        ("x-kubernetes-embedded-resource", "false"),
        ("x-kubernetes-int-or-string", "false"),
        ("x-kubernetes-list-map-keys", "empty"),
        ("x-kubernetes-list-type", "undefined"),
        ("x-kubernetes-map-type", "undefined"),
        ("x-kubernetes-validations", "empty"),
    ] {
        let is_empty = match child(schema, name) {
            Value::Null => true,
            Value::Bool(false) => name != "default",
            Value::String(text) => wanted == "empty" && text.is_empty(),
            Value::Array(list) => wanted == "empty" && list.is_empty(),
            _ => false,
        };
        if !is_empty {
            errors.forbidden(&path.field(name), format!("must be {wanted} to be structural"));
        }
    }
    if map(schema, "properties").is_some_and(|all| all.contains_key("metadata")) {
        errors.forbidden(&properties.entry("metadata"), "must not be specified in a nested context");
    }
}
