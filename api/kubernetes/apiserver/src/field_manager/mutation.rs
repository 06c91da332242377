//! The configurations that mutating admission policies merge into objects. They have no manager.

use kelson_kinds::validate::Path;
use kelson_tree::Value;

use super::typed::TypeRef;
use super::{configuration, merge};
use crate::registry::Resource;

/// Atomic values that an error names at most.
const MAX_NAMED: usize = 100;

/// The live object with a configuration merged into it.
///
/// # Errors
/// The configuration does not fit the schema, or has an atomic value, which would replace other values.
pub(crate) fn merge_configuration(resource: &Resource, live: &Value, config: &Value) -> Result<Value, String> {
    let ty = TypeRef::of(resource);
    configuration::check(config, ty).map_err(|why| format!("failed to convert patch object to typed object: {why}"))?;
    let mut atomic = Vec::new();
    find_atomic(config, ty, &Path::ROOT, &mut atomic);
    if !atomic.is_empty() {
        let paths = atomic.join(", ");
        return Err(format!("invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {paths}"));
    }
    Ok(merge::merge(live, config, ty))
}

/// The values of maps are not searched, as in kube-apiserver.
fn find_atomic(value: &Value, ty: TypeRef<'_>, path: &Path<'_>, found: &mut Vec<String>) {
    if (value.is_object() || value.is_array()) && ty.is_atomic() && found.len() < MAX_NAMED {
        found.push(format!(".{path}"));
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        if let (ty, true) = ty.member(name) {
            find_atomic(field, ty, &path.field(name), found);
        }
    }
    for (at, element) in value.as_array().into_iter().flatten().enumerate() {
        find_atomic(element, ty.element(), &path.index(at), found);
    }
}
