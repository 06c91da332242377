//! What a create or an update does to an object beyond defaulting.
//!
//! `metadata` (uid, timestamps, generation) is the server's; here is the rest: status is not the client's to write,
//! and the strategy of a kind generates selectors, or keeps addresses that an update leaves out.

use kelson_tree::Value;

use super::edit::copy_field;
use super::{disabled, empty};
use crate::features::enabled;
use crate::resources::strategy_of;
use crate::schema::Type;
use crate::subresource::Subresource;
use crate::validate::zero_value;

/// Prepares a defaulted object for its creation; `metadata.name` and `metadata.uid` are already set.
pub fn prepare_create(object: &mut Value, ty: &'static Type) {
    prepare_template(object, &Value::Null, ty);
    let (Value::Object(map), strategy) = (object, strategy_of(ty)) else { return };
    if strategy.resets_status
        && strategy.status_gate.is_none_or(enabled)
        && let Some(field) = ty.served_field("status")
    {
        map.insert("status".into(), zero_value(&field.shape));
    }
    (strategy.prepare_create)(map);
}

/// Prepares a defaulted object for an update of the main resource (not of `/status`).
pub fn prepare_update(object: &mut Value, old: &Value, ty: &'static Type) {
    empty::remove_unchanged(object, old, ty);
    prepare_template(object, old, ty);
    let Value::Object(map) = object else { return };
    if ty.field("status").is_some() && strategy_of(ty).status_gate.is_none_or(enabled) {
        copy_field(map, old, "status");
    }
    (strategy_of(ty).prepare_update)(map, old);
}

fn prepare_template(object: &mut Value, old: &Value, ty: &Type) {
    if let Some(pointer) = strategy_of(ty).pod_template
        && let Some(Value::Object(spec)) = object.pointer_mut(pointer)
    {
        disabled::from_pod_spec(spec, old.pointer(pointer).unwrap_or(&Value::Null));
    }
}

/// Prepares a defaulted object that was written through a subresource. The caller has restored the rest.
pub fn prepare_subresource(object: &mut Value, old: &Value, ty: &'static Type, written: Subresource) {
    empty::remove_unchanged(object, old, ty);
    let strategy = strategy_of(ty);
    if written == Subresource::Status {
        (strategy.prepare_status)(object, old);
    }
    if let Some(rules) = strategy.subresource(written) {
        (rules.prepare)(object, old);
    }
}
