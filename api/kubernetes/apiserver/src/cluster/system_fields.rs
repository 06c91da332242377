//! The metadata that only the server gives a new object.

use kelson_tree::{Value, json};
use kelson_wire::kube::timestamp;
use rand::RngExt;

use crate::object::{metadata_mut, new_uid};
use crate::registry::{Generation, Resource};
use crate::status::ApiResult;

/// Letters of generated suffixes: no vowels, so no words.
const SUFFIX: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
const SUFFIX_LENGTH: usize = 5;
/// Longest name that a suffix is added to; a longer one is cut.
const MAX_GENERATED: usize = 63 - SUFFIX_LENGTH;
/// Names tried for one `generateName`.
pub(crate) const MAX_NAMES: usize = 8;

/// Stamps what the server gives a new object.
pub(crate) fn fill(resource: &Resource, namespace: &str, value: &mut Value) -> ApiResult<()> {
    clear(resource, namespace, value)?;
    stamp(resource, value)
}

/// Removes from a new object what only the server writes, and sets its namespace.
pub(crate) fn clear(resource: &Resource, namespace: &str, value: &mut Value) -> ApiResult<()> {
    let metadata = metadata_mut(value)?;
    for field in
        ["creationTimestamp", "deletionGracePeriodSeconds", "deletionTimestamp", "resourceVersion", "selfLink", "uid"]
    {
        metadata.remove(field);
    }
    set_namespace(resource, namespace, value)
}

/// Gives an object the namespace of its request, or none if the resource has no namespaces.
pub(crate) fn set_namespace(resource: &Resource, namespace: &str, value: &mut Value) -> ApiResult<()> {
    let metadata = metadata_mut(value)?;
    if resource.namespaced {
        metadata.insert("namespace".into(), namespace.into());
    } else {
        metadata.remove("namespace");
    }
    Ok(())
}

/// Gives a new object its identity.
pub(crate) fn stamp(resource: &Resource, value: &mut Value) -> ApiResult<()> {
    let metadata = metadata_mut(value)?;
    metadata.insert("uid".into(), new_uid().into());
    metadata.insert("creationTimestamp".into(), timestamp::now().into());
    if resource.generation != Generation::None {
        metadata.insert("generation".into(), json!(1));
    }
    Ok(())
}

/// A name with a random suffix.
pub(crate) fn generate_name(base: &str) -> String {
    let mut name = base[..base.floor_char_boundary(MAX_GENERATED)].to_string();
    let mut random = rand::rng();
    name.extend((0..SUFFIX_LENGTH).map(|_| char::from(SUFFIX[random.random_range(0..SUFFIX.len())])));
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_names_fit_and_keep_their_base() {
        let name = generate_name("web-");
        assert!(name.starts_with("web-") && name.len() == 9);
        assert_eq!(generate_name(&"ä".repeat(60)).len(), 58 + 5);
        assert_eq!(generate_name(&"a".repeat(300)).len(), 63);
    }
}
