//! The rules of CustomResourceDefinitions, with the messages of kube-apiserver.
//!
//! kube-apiserver checks an older form of definitions, in which what all versions have in common stands beside them.
//! The paths in its messages are of that form: `spec.validation` is the schema of all versions, and
//! `spec.versions[0].schema` that of one of several.

use std::collections::HashSet;

use kelson_tree::Value;

use super::version::{self, Common, Owner, Part};
use super::{approval, conversion, structure};
use crate::patterns;
use crate::validate::check::{joined, one_of};
use crate::validate::read::{boolean, child, has_condition, list, text};
use crate::validate::{Errors, Path, format};

/// Bytes of the compiled patterns of a definition at most: 100 of the largest ones, or 30,000 usual ones.
const MAX_PATTERN_BYTES: usize = 1 << 30;

const NAME_FIELDS: [&str; 4] = ["plural", "singular", "kind", "listKind"];

/// Findings that an update may repeat: definitions from before these rules stay as they are.
const TOLERATED: [&str; 5] = [
    "must be atomic as item of a list with x-kubernetes-list-type=set",
    "must not have unknown fields",
    "supported values: \"array\", \"boolean\", \"integer\", \"number\", \"object\", \"string\"",
    "this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property",
    "this property is in x-kubernetes-list-map-keys, so it cannot be nullable",
];

/// Checks a new definition without its metadata.
pub fn create(definition: &Value, errors: &mut Errors) {
    let spec = child(definition, "spec");
    let name = text(child(definition, "metadata"), "name");
    if !name.is_empty() && name != format!("{}.{}", text(child(spec, "names"), "plural"), text(spec, "group")) {
        let path = Path::ROOT.field("metadata");
        errors.invalid(&path.field("name"), name, "must be spec.names.plural+\".\"+spec.group");
    }
    bounded_contents(definition, None, errors);
}

/// Checks a definition that is to replace `old`.
pub fn update(definition: &Value, old: &Value, errors: &mut Errors) {
    let mut found = Errors::default();
    bounded_contents(definition, Some(old), &mut found);
    let is_tolerated = |detail: &str| TOLERATED.contains(&detail);
    // A full list may lack other errors.
    if !found.is_full() && found.0.iter().any(|error| is_tolerated(&error.detail)) {
        let mut before = Errors::default();
        bounded_contents(old, None, &mut before);
        let was_there = |detail: &str| before.0.iter().any(|error| error.detail == detail);
        found.0.retain(|error| !(is_tolerated(&error.detail) && was_there(&error.detail)));
    }
    errors.0.append(&mut found.0);
    let is_established = has_condition(child(old, "status"), "Established", "True");
    let path = Path::ROOT.field("spec");
    let names = path.field("names");
    let fields = [
        ("/spec/scope", path.field("scope"), is_established),
        ("/spec/names/kind", names.field("kind"), is_established),
        ("/spec/group", path.field("group"), true),
        ("/spec/names/plural", names.field("plural"), true),
    ];
    for (pointer, path, is_fixed) in fields {
        let new = definition.pointer(pointer);
        let old = old.pointer(pointer);
        if is_fixed && new != old {
            errors.invalid(&path, new.cloned().unwrap_or_default(), "field is immutable");
        }
    }
}

/// Adds up the programs of the different patterns below a value. False: they exceed [`MAX_PATTERN_BYTES`].
fn patterns_fit<'a>(value: &'a Value, seen: &mut HashSet<&'a str>, size: &mut usize) -> bool {
    match value {
        Value::Object(map) => {
            if let Some(pattern) = map.get("pattern").and_then(Value::as_str).filter(|pattern| seen.insert(pattern)) {
                *size += patterns::compile(pattern).size;
            }
            *size <= MAX_PATTERN_BYTES && map.values().all(|value| patterns_fit(value, seen, size))
        }
        Value::Array(values) => values.iter().all(|value| patterns_fit(value, seen, size)),
        _ => true,
    }
}

/// [`contents`] after the check that bounds the time for patterns.
fn bounded_contents(definition: &Value, old: Option<&Value>, errors: &mut Errors) {
    if patterns_fit(child(definition, "spec"), &mut HashSet::new(), &mut 0) {
        return contents(definition, old, errors);
    }
    let detail = "the patterns are too large together: use fewer of them, or lower counts of repetitions";
    errors.forbidden(&Path::ROOT.field("spec").field("versions"), detail);
}

/// The rules that hold whether the definition is new or not. What `old` has too is not checked again.
fn contents(definition: &Value, old: Option<&Value>, errors: &mut Errors) {
    let path = Path::ROOT.field("spec");
    let spec = child(definition, "spec");
    let old_spec = old.map(|old| child(old, "spec"));
    group(text(spec, "group"), &path.field("group"), errors);
    one_of(spec, "scope", &["Cluster", "Namespaced"], &path, errors);
    let is_open = boolean(spec, "preserveUnknownFields");
    required_schemas(spec, old_spec, &path, errors);
    if is_open && version::schemas(spec).any(|schema| structure::any_node(schema, has_default)) {
        let detail = "must be false in order to use defaults in the schema";
        errors.invalid(&path.field("preserveUnknownFields"), true, detail);
    }
    versions(spec, old_spec, &path, errors);
    let spec_names = child(spec, "names");
    let names_path = path.field("names");
    for name in NAME_FIELDS.into_iter().filter(|name| text(spec_names, name).is_empty()) {
        errors.required(&names_path.field(name), "");
    }
    names(spec_names, &names_path, errors);
    if let Some(first) = list(spec, "versions").first() {
        let owner = Owner::all(spec, first, Common::of(spec, old_spec));
        for part in Part::ALL.into_iter().filter(|part| part.is_shared(spec)) {
            part.check(&owner, old_spec, &path, errors);
        }
    }
    conversion::check(spec, old, &path.field("conversion"), errors);
    accepted_names(definition, errors);
    stored_versions(definition, errors);
    approval::check(definition, old, errors);
    if is_open && old_spec.is_none_or(|old| !boolean(old, "preserveUnknownFields")) {
        let detail =
            "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead";
        errors.invalid(&path.field("preserveUnknownFields"), true, detail);
    }
}

fn has_default(schema: &Value) -> bool {
    !child(schema, "default").is_null()
}

/// Checks the names in the status.
pub fn accepted_names(definition: &Value, errors: &mut Errors) {
    names(child(child(definition, "status"), "acceptedNames"), &Path::ROOT.field("status.acceptedNames"), errors);
}

/// Each version needs a schema, unless one had none before.
fn required_schemas(spec: &Value, old: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
    let was_complete = old.is_none_or(|old| version::schemas(old).count() == list(old, "versions").len());
    for (version, path) in path.field("versions").items(list(spec, "versions")) {
        let path = path.field("schema.openAPIV3Schema");
        match child(version, "schema").get("openAPIV3Schema") {
            None if was_complete => errors.required(&path, ""),
            None if boolean(version, "served") && !boolean(spec, "preserveUnknownFields") => {
                errors.required(&path, "because otherwise all fields are pruned");
            }
            _ => {}
        }
    }
}

fn group(group: &str, path: &Path<'_>, errors: &mut Errors) {
    let problems = format::dns_subdomain(group);
    if group.is_empty() {
        errors.required(path, "");
    } else if !problems.is_empty() {
        errors.invalid(path, group, problems.join(","));
    } else if !group.contains('.') {
        errors.invalid(path, group, "should be a domain with at least one dot");
    }
}

fn versions(spec: &Value, old: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
    let list_path = path.field("versions");
    let versions = list(spec, "versions");
    let label =
        |name: &str, path: &Path<'_>, errors: &mut Errors| joined(format::dns_1035_label(name), name, path, errors);
    let own_parts: Vec<Part> = Part::ALL.into_iter().filter(|part| !part.is_shared(spec)).collect();
    let common = Common::of(spec, old);
    for (version, path) in list_path.items(versions) {
        label(text(version, "name"), &path.field("name"), errors);
        version::deprecation(version, &path.field("deprecationWarning"), errors);
        let owner = Owner::one(version, common);
        for part in &own_parts {
            part.check(&owner, old, &path, errors);
        }
    }
    let unique: HashSet<&str> = versions.iter().map(|version| text(version, "name")).collect();
    let mut refuse = |detail: &str| version::refuse_all(versions, &list_path, detail, errors);
    if unique.len() < versions.len() {
        refuse("must contain unique version names");
    }
    if versions.iter().filter(|version| version.get("storage") == Some(&Value::Bool(true))).count() != 1 {
        refuse("must have exactly one version marked as storage version");
    }
    if let Some(first) = versions.first().filter(|first| !text(first, "name").is_empty()) {
        label(text(first, "name"), &path.field("version"), errors);
    }
}

fn names(names: &Value, path: &Path<'_>, errors: &mut Errors) {
    for name in NAME_FIELDS {
        let value = text(names, name);
        let is_kind = name.ends_with("ind");
        let problems = format::dns_1035_label(&if is_kind { value.to_lowercase() } else { value.to_string() });
        if !value.is_empty() && !problems.is_empty() {
            let rule = if is_kind { "may have mixed case, but should otherwise match: " } else { "" };
            errors.invalid(&path.field(name), value, format!("{rule}{}", problems.join(",")));
        }
    }
    let labels = |name: &str, errors: &mut Errors| {
        let path = path.field(name);
        for (at, label) in list(names, name).iter().filter_map(Value::as_str).enumerate() {
            joined(format::dns_1035_label(label), label, &path.index(at), errors);
        }
    };
    labels("shortNames", errors);
    let kind = text(names, "kind");
    let list_kind = text(names, "listKind");
    if !kind.is_empty() && kind == list_kind {
        errors.invalid(&path.field("listKind"), list_kind, "kind and listKind may not be the same");
    }
    labels("categories", errors);
}

/// The versions in which objects may be stored must stay.
fn stored_versions(definition: &Value, errors: &mut Errors) {
    let path = Path::ROOT.field("status");
    let path = path.field("storedVersions");
    let versions = list(child(definition, "spec"), "versions");
    let stored = list(child(definition, "status"), "storedVersions");
    if stored.is_empty() {
        return errors.invalid(&path, Value::Null, "must have at least one stored version");
    }
    let mut left: Vec<(usize, &Value)> = stored.iter().enumerate().collect();
    for version in versions {
        let name = child(version, "name");
        match left.iter().position(|(_, stored)| *stored == name) {
            Some(at) => drop(left.remove(at)),
            None if version.get("storage") == Some(&Value::Bool(true)) => {
                let detail = format!("must have the storage version {}", name.as_str().unwrap_or_default());
                errors.invalid(&path, stored.to_vec(), detail);
            }
            None => {}
        }
    }
    for (at, name) in left {
        let name = name.as_str().unwrap_or_default();
        let detail = format!(
            "missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions until a \
             storage migration ensures no data remains persisted in {name} and removes {name} from status.storedVersions"
        );
        errors.invalid(&path.index(at), name, detail);
    }
}
