//! The members that kube-apiserver has as null, and that stored objects leave out.

use kelson_tree::Value;

use super::typed::TypeRef;
use crate::registry::Resource;

/// Adds them to a built-in object, for operations that can tell null from an absent member.
pub(crate) fn add_nulls(resource: &Resource, object: &mut Value) {
    add(object, TypeRef::of(resource));
}

pub(super) fn add(value: &mut Value, ty: TypeRef<'_>) {
    match value {
        _ if ty.structure().is_none() && ty.shape().is_none() => {}
        Value::Array(elements) => elements.iter_mut().for_each(|element| add(element, ty.element())),
        Value::Object(members) => {
            for (name, member) in members.iter_mut().filter(|(_, member)| member.is_object() || member.is_array()) {
                add(member, ty.member(name).0);
            }
            for name in ty.null_fields() {
                if !members.contains_key(name) {
                    members.insert(name.into(), Value::Null);
                }
            }
        }
        _ => {}
    }
}
