//! Namespace: its deletion waits for the finalizers in its spec.

use kelson_objects::tree::Object;
use kelson_objects::tree::core::Namespace;
use kelson_tree::Value;
use kelson_wire::kube::timestamp;

use super::hooks::{DeletionStep, KindHooks};
use crate::object::{FOREGROUND, ORPHAN, metadata_mut, set_collector_finalizer};
use crate::request::DeleteOptions;
use crate::status::ApiResult;

pub(super) const HOOKS: KindHooks = KindHooks {
    delete: Some(delete),
    is_deletion_pending: |namespace| is_terminating(namespace) && has_spec_finalizers(namespace),
    can_go: |namespace, _| !has_spec_finalizers(namespace),
    ..KindHooks::NONE
};

fn is_terminating(namespace: &Value) -> bool {
    Namespace::of(namespace).metadata().deletion_timestamp().is_some()
}

fn has_spec_finalizers(namespace: &Value) -> bool {
    !Namespace::of(namespace).spec().finalizers().is_empty()
}

/// A namespace stays until its controller has emptied it and taken its finalizer away.
fn delete(options: &DeleteOptions, value: &Value) -> ApiResult<Option<DeletionStep>> {
    if is_terminating(value) {
        return Ok(has_spec_finalizers(value).then_some(DeletionStep::Leave));
    }
    let mut marked = value.clone();
    Namespace::of_mut(&mut marked).status_mut().set_phase("Terminating");
    let metadata = metadata_mut(&mut marked)?;
    metadata.insert("deletionTimestamp".into(), timestamp::now().into());
    // Unlike for other kinds, `orphanDependents: false` asks for a deletion in the foreground.
    let wanted = match (options.orphan_dependents, options.propagation_policy.as_deref()) {
        (None, None) => return Ok(Some(DeletionStep::Mark(marked))),
        (Some(true), _) | (None, Some("Orphan")) => Some(ORPHAN),
        (Some(false), _) | (None, Some("Foreground")) => Some(FOREGROUND),
        (None, Some(_)) => None,
    };
    set_collector_finalizer(metadata, wanted);
    Ok(Some(DeletionStep::Mark(marked)))
}
