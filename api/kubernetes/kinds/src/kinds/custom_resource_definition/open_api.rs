//! The rules for each node of a schema, apart from its structure.

use kelson_tree::Text;
use kelson_tree::Value;

use super::rules::{RuleScope, TotalCost};
use super::{defaults, structure};
use crate::custom::Schema;
use crate::custom::schema::MAX_DEPTH;
use crate::validate::check::supported;
use crate::validate::read::{child, list, map, text};
use crate::validate::{Errors, Path};

const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];
/// Keywords of OpenAPI and JSON Schema that definitions do not support.
const UNSUPPORTED: [&str; 6] = ["id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref"];
/// Keywords that the root of a schema may have if the status has a subresource of its own, in Go's names.
const AT_ROOT: &str = "Description Type Format Title Maximum ExclusiveMaximum Minimum ExclusiveMinimum MaxLength \
                       MinLength Pattern MaxItems MinItems UniqueItems MultipleOf Required Items Properties ExternalDocs \
                       Example XPreserveUnknownFields XValidations";

/// Checks the schema of objects. Without `requires_structure`, its defaults and expressions are not checked either.
pub fn check(document: &Value, requires_structure: bool, path: &Path<'_>, errors: &mut Errors) {
    if !is_shallow(document, MAX_DEPTH) {
        return errors.forbidden(path, format!("schemas may be nested at most {MAX_DEPTH} deep"));
    }
    let before = errors.0.len();
    if document.get("nullable") == Some(&Value::Bool(true)) {
        errors.forbidden(&path.field("nullable"), "nullable cannot be true at the root");
    }
    let schema = Schema::compile(document);
    let mut found = Errors::default();
    let unsupported = structure::unsupported(document);
    let is_readable = requires_structure && unsupported.is_none();
    if is_readable {
        structure::check(document, path, &mut found);
        if found.0.is_empty() {
            defaults::check(&schema, path, &mut found);
        }
    }
    // Expressions need a valid schema.
    let rules = (is_readable && found.0.is_empty()).then(|| RuleScope::root(&schema));
    let mut checker = Checker { errors: &mut found, of_rules: Errors::default(), total: TotalCost::default() };
    checker.node(document, rules, &Context { is_root: true, ..Context::default() }, path);
    let Checker { mut of_rules, total, .. } = checker;
    total.check(path, &mut of_rules);
    errors.0.append(&mut found.0);
    errors.0.append(&mut of_rules.0);
    if let Some(why) = unsupported.filter(|_| requires_structure && errors.0.len() == before) {
        errors.invalid(path, "", why);
    }
}

fn is_shallow(schema: &Value, depth: usize) -> bool {
    depth > 0 && structure::inner(schema).all(|inner| is_shallow(inner, depth - 1))
}

/// The name of a keyword in Go: `x-kubernetes-list-type` is `XListType`.
fn go_name(keyword: &str) -> String {
    let words = keyword.strip_prefix("x-kubernetes-").map(|rest| format!("x-{rest}"));
    let words = words.as_deref().unwrap_or(keyword).split('-');
    let capital = |word: &str| word.get(..1).unwrap_or_default().to_uppercase() + word.get(1..).unwrap_or_default();
    words.map(capital).collect()
}

/// The root of a schema is limited if the status has a subresource of its own.
pub fn check_root_with_status(schema: &Value, path: &Path<'_>, errors: &mut Errors) {
    let kind = text(schema, "type");
    if !matches!(kind, "" | "object") {
        let detail =
            "only \"object\" is allowed as the type at the root of the schema if the status subresource is enabled";
        return errors.invalid(&path.field("type"), kind, detail);
    }
    let is_allowed =
        |(name, value): (&Text, &Value)| value.is_null() || AT_ROOT.split(' ').any(|allowed| allowed == go_name(name));
    if !schema.as_object().into_iter().flatten().all(is_allowed) {
        let detail = format!(
            "only [{AT_ROOT}] fields are allowed at the root of the schema if the status subresource is enabled"
        );
        errors.invalid(path, schema.clone(), detail);
    }
}

/// What the place of a schema means for it.
#[derive(Clone, Copy, Default)]
pub struct Context<'p> {
    is_root: bool,
    /// Why there may be no default.
    no_default: Option<&'p str>,
    is_in_metadata: bool,
    /// The list around the schema whose elements have no old ones.
    pub uncorrelated: Option<&'p Path<'p>>,
}

struct Checker<'e> {
    errors: &'e mut Errors,
    /// Errors of expressions, which come last.
    of_rules: Errors,
    total: TotalCost,
}

impl Checker<'_> {
    /// Checks a schema and everything below it. `rules`: the same schema for its expressions, if they can be checked.
    fn node(&mut self, schema: &Value, rules: Option<RuleScope<'_>>, context: &Context<'_>, path: &Path<'_>) {
        let before = self.errors.0.len();
        self.keywords(schema, context, path);
        self.below(schema, rules.as_ref(), context, path);
        extensions(schema, path, self.errors);
        let list_of_rules = list(schema, "x-kubernetes-validations");
        if !list_of_rules.is_empty() {
            let path = path.field("x-kubernetes-validations");
            super::rules::check_texts(list_of_rules, schema, &path, self.errors);
            if let Some(rules) = rules.filter(|_| self.errors.0.len() == before) {
                rules.check(list_of_rules, context.uncorrelated, &path, &mut self.total, &mut self.of_rules);
            }
        }
    }

    fn keywords(&mut self, schema: &Value, context: &Context<'_>, path: &Path<'_>) {
        let kind = text(schema, "type");
        if !kind.is_empty() && !TYPES.contains(&kind) {
            self.errors.not_supported(&path.field("type"), kind, &TYPES);
        }
        if let Some(why) = context.no_default.filter(|_| !child(schema, "default").is_null()) {
            self.errors.forbidden(&path.field("default"), format!("must not be set {why}"));
        }
        for name in UNSUPPORTED.into_iter().filter(|name| structure::has_keyword(schema, name)) {
            self.errors.forbidden(&path.field(name), format!("{name} is not supported"));
        }
        if kind == "null" {
            let detail = "type cannot be set to null, use nullable as an alternative";
            self.errors.forbidden(&path.field("type"), detail);
        }
        if schema.get("items").is_some_and(Value::is_array) {
            self.errors.forbidden(&path.field("items"), "items must be a schema object and not an array");
        }
        let is_set = |name: &str| schema.get(name) == Some(&Value::Bool(true));
        if context.is_in_metadata && is_set("x-kubernetes-embedded-resource") {
            let path = path.field("x-kubernetes-embedded-resource");
            self.errors.forbidden(&path, "must not be used inside of resource meta");
        }
        if is_set("uniqueItems") {
            let detail = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic";
            self.errors.forbidden(&path.field("uniqueItems"), detail);
        }
    }

    fn below(&mut self, schema: &Value, rules: Option<&RuleScope<'_>>, context: &Context<'_>, path: &Path<'_>) {
        let outer = Context { is_root: false, ..*context };
        let properties = map(schema, "properties").filter(|all| !all.is_empty());
        if let Some(values) = schema.get("additionalProperties").filter(|values| !values.is_null()) {
            let path = path.field("additionalProperties");
            if properties.is_some() && *values != Value::Bool(true) {
                self.errors.forbidden(&path, "additionalProperties and properties are mutual exclusive");
            }
            let mut context = outer;
            if context.is_in_metadata {
                context.no_default = Some("inside additionalProperties applying to object metadata");
            }
            if values.is_object() {
                self.node(values, rules.and_then(RuleScope::values), &context, &path);
            }
        }
        let properties_path = path.field("properties");
        let is_embedded = schema.get("x-kubernetes-embedded-resource") == Some(&Value::Bool(true));
        for (name, property) in properties.into_iter().flatten() {
            let mut inner = outer;
            let top_level = match name.as_str() {
                "apiVersion" => Some("in top-level apiVersion"),
                "kind" => Some("in top-level kind"),
                "metadata" => Some("in top-level metadata"),
                _ => None,
            };
            if top_level.is_some() && (context.is_root || is_embedded) {
                inner.is_in_metadata = true;
                inner.no_default = if context.is_root { top_level } else { inner.no_default };
            }
            self.node(property, rules.and_then(|rules| rules.property(name)), &inner, &properties_path.entry(name));
        }
        if let Some(not) = schema.get("not").filter(|not| !not.is_null()) {
            self.node(not, None, &outer, &path.field("not"));
        }
        for name in ["allOf", "oneOf", "anyOf"] {
            for (one, path) in path.field(name).items(list(schema, name)) {
                self.node(one, None, &outer, &path);
            }
        }
        if let Some(items) = schema.get("items").filter(|items| items.is_object()) {
            // Elements of other lists have no identity, so that there are no old ones.
            let is_map = text(schema, "x-kubernetes-list-type") == "map";
            let uncorrelated = if is_map { context.uncorrelated } else { context.uncorrelated.or(Some(path)) };
            let context = Context { uncorrelated, ..outer };
            self.node(items, rules.and_then(RuleScope::items), &context, &path.field("items"));
        }
    }
}

/// The types of lists and maps.
fn extensions(schema: &Value, path: &Path<'_>, errors: &mut Errors) {
    const LIST_TYPE: &str = "x-kubernetes-list-type";
    const MAP_TYPE: &str = "x-kubernetes-map-type";
    const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";

    let extension = |name: &str| schema.get(name).and_then(Value::as_str);
    let list_type = extension(LIST_TYPE);
    let map_type = extension(MAP_TYPE);
    if schema.get(PRESERVE) == Some(&Value::Bool(false)) {
        errors.invalid(&path.field(PRESERVE), false, "must be true or undefined");
    }
    let has_type = |wanted: &str, name: &str, errors: &mut Errors| {
        let path = path.field("type");
        let detail = format!("must be {wanted} if {name} is specified");
        match text(schema, "type") {
            found if found == wanted => return true,
            "" => errors.required(&path, detail),
            found => errors.invalid(&path, found, detail),
        }
        false
    };
    if map_type.is_some() {
        has_type("object", MAP_TYPE, errors);
        supported(schema, MAP_TYPE, &["atomic", "granular"], path, errors);
    }
    let items = child(schema, "items");
    if let Some(found) = list_type {
        if has_type("array", LIST_TYPE, errors) && found == "set" {
            let of_items = path.field("items");
            let detail = "must be atomic as item of a list with x-kubernetes-list-type=set";
            let shown = child(items, LIST_TYPE);
            match text(items, "type") {
                "array" if !matches!(text(items, LIST_TYPE), "" | "atomic") => {
                    errors.invalid(&of_items.field(LIST_TYPE), shown.clone(), detail);
                }
                "object" if text(items, MAP_TYPE) != "atomic" => {
                    errors.invalid(&of_items.field(MAP_TYPE), shown.clone(), detail);
                }
                _ => {}
            }
        }
        supported(schema, LIST_TYPE, &["atomic", "set", "map"], path, errors);
    }
    let keys: Vec<&str> = list(schema, "x-kubernetes-list-map-keys").iter().filter_map(Value::as_str).collect();
    if !keys.is_empty() && list_type != Some("map") {
        let path = path.field(LIST_TYPE);
        let detail = "must be map if x-kubernetes-list-map-keys is non-empty";
        match list_type {
            None => errors.required(&path, detail),
            Some(found) => errors.invalid(&path, found, detail),
        }
    }
    if list_type == Some("map") {
        map_keys(&keys, schema, path, errors);
    }
    if matches!(list_type, Some("map" | "set")) && items.get("nullable") == Some(&Value::Bool(true)) {
        let detail = format!("cannot be nullable when {LIST_TYPE} is {}", list_type.unwrap_or_default());
        errors.forbidden(&path.field("items").field("nullable"), detail);
    }
    if list_type == Some("map") {
        key_values(&keys, items, &path.field("items"), errors);
    }
}

/// The keys that identify the elements of a list.
fn map_keys(keys: &[&str], schema: &Value, path: &Path<'_>, errors: &mut Errors) {
    let keys_path = path.field("x-kubernetes-list-map-keys");
    let items_path = path.field("items");
    if keys.is_empty() {
        errors.required(&keys_path, "must not be empty if x-kubernetes-list-type is map");
    }
    let Some(items) = schema.get("items").filter(|items| !items.is_null()) else {
        return errors.required(&items_path, "must have a schema if x-kubernetes-list-type is map");
    };
    let kind = text(items, "type");
    if kind != "object" {
        let detail = "must be object if parent array's x-kubernetes-list-type is map";
        return errors.invalid(&items_path.field("type"), kind, detail);
    }
    let properties = items_path.field("properties");
    for (at, key) in keys.iter().enumerate() {
        match map(items, "properties").and_then(|all| all.get(*key)) {
            None => errors.invalid(&keys_path, keys.to_vec(), "entries must all be names of item properties"),
            Some(property) if matches!(text(property, "type"), "array" | "object") => {
                let detail = "must be a scalar type if parent array's x-kubernetes-list-type is map";
                errors.invalid(&properties.entry(key).field("type"), kind, detail);
            }
            Some(_) => {}
        }
        if keys[..at].contains(key) {
            errors.invalid(&keys_path, keys.to_vec(), "must not contain duplicate entries");
        }
    }
}

/// Each element must have a value for each key.
fn key_values(keys: &[&str], items: &Value, path: &Path<'_>, errors: &mut Errors) {
    let properties = path.field("properties");
    for key in keys {
        let Some(property) = map(items, "properties").and_then(|all| all.get(*key)) else { continue };
        let path = properties.entry(key);
        let is_required = list(items, "required").iter().any(|name| name == key);
        if !is_required && child(property, "default").is_null() {
            let detail =
                "this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property";
            errors.required(&path.field("default"), detail);
        }
        if property.get("nullable") == Some(&Value::Bool(true)) {
            let detail = "this property is in x-kubernetes-list-map-keys, so it cannot be nullable";
            errors.forbidden(&path.field("nullable"), detail);
        }
    }
}
