//! CustomResourceDefinition: adds a resource to the API. [`crate::custom`] has the rules of that resource's objects.

mod approval;
mod conversion;
mod defaults;
mod open_api;
mod rules;
pub mod status;
mod structure;
mod table;
mod validate;
mod version;
mod warnings;

use kelson_tree::{Map, Value, json};

use crate::defaults::edit::{child_mut, map_text, set_default};
use crate::strategy::{Generation, Revalidation, Strategy};
use crate::validate::COLLECTIONS_BELOW_ROOT;
use crate::validate::read::list;

pub(crate) const STRATEGY: Strategy = Strategy {
    storage_path: Some("apiextensions.k8s.io/customresourcedefinitions"),
    generation: Generation::Spec,
    conditional_updates: true,
    defaults: &[("CustomResourceDefinitionSpec", default_spec), ("CustomResourceDefinition", default_status)],
    prepare_create: status::record_storage_version,
    prepare_update: |definition, _| status::record_storage_version(definition),
    allows_any_finalizer: true,
    validate: validate::create,
    revalidation: Revalidation::ContentOrAnnotations,
    ratchets: false,
    validate_update: validate::update,
    validate_status_update: |definition, _, errors| validate::accepted_names(definition, errors),
    warn_create: |definition, warnings| warnings.extend(warnings::warnings(definition, None)),
    warn_update: |definition, old, warnings| warnings.extend(warnings::warnings(definition, Some(old))),
    table: table::TABLE,
    ..Strategy::new("apiextensions.k8s.io/v1", "CustomResourceDefinition")
};

fn default_spec(spec: &mut Map) {
    default_names(spec);
    if let Some(Value::Array(versions)) = spec.get_mut("versions") {
        drop_empty_keywords(versions);
    }
}

/// The names that follow from the kind.
fn default_names(spec: &mut Map) {
    let Some(names) = child_mut(spec, "names") else { return };
    let kind = map_text(names, "kind").to_owned();
    if !kind.is_empty() {
        set_default(names, "singular", kind.to_lowercase());
        set_default(names, "listKind", format!("{kind}List"));
    }
}

/// Removes the empty keywords that decoding has left at the roots of schemas, unless validation is to refuse them. If
/// the schemas are otherwise equal, kube-apiserver checks the first one for all versions.
fn drop_empty_keywords(versions: &mut [Value]) {
    const ROOT: &str = "/schema/openAPIV3Schema";
    let is_empty = |name: &str, value: &Value| {
        COLLECTIONS_BELOW_ROOT.contains(&name) && (*value == json!([]) || *value == json!({}))
    };
    let take_empty = |version: &mut Value| -> Map {
        let Some(Value::Object(root)) = version.pointer_mut(ROOT) else { return Map::new() };
        let (empty, rest) = std::mem::take(root).into_iter().partition(|(name, value)| is_empty(name, value));
        *root = rest;
        empty
    };
    let empty: Vec<_> = versions.iter_mut().map(take_empty).collect();
    if empty.iter().all(Map::is_empty) {
        return;
    }

    let is_shared = versions.windows(2).all(|pair| pair[0].get("schema") == pair[1].get("schema"));
    let has_any_status = versions.iter().any(version::has_status);
    for (at, version) in versions.iter_mut().enumerate() {
        let (is_limited, checked) = if is_shared { (has_any_status, 0) } else { (version::has_status(version), at) };
        if is_limited && let Some(Value::Object(root)) = version.pointer_mut(ROOT) {
            root.extend(empty[checked].clone());
        }
    }
}

/// A status without stored versions has the current one.
fn default_status(definition: &mut Map) {
    if definition.get("status").is_none_or(|status| list(status, "storedVersions").is_empty()) {
        status::record_storage_version(definition);
    }
}
