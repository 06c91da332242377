//! The points at which handlers let a kind take part.

use futures_util::future::BoxFuture;
use kelson_objects::tree::Object;
use kelson_objects::tree::PartialObjectMetadata;
use kelson_objects::tree::core::Pod;
use kelson_tree::Value;

use crate::request::{ApiRequest, DeleteOptions};
use crate::status::ApiResult;

/// Decides about the deletion of an object. `None` leaves it to the ordinary deletion.
type Delete = fn(&DeleteOptions, &Value) -> ApiResult<Option<DeletionStep>>;
/// Observes a change that the store has accepted.
type AfterWrite = fn(&ApiRequest<'_>, &Value, &Value);
/// Waits until the write with this revision is in effect.
type WaitApplied = for<'a> fn(&'a ApiRequest<'_>, i64) -> BoxFuture<'a, ()>;

/// What one kind adds to the handlers. Functions that take two objects get the new one first, then the old one.
pub(crate) struct KindHooks {
    /// Completes a new object after it was checked, and before validating admission.
    pub after_create: fn(&ApiRequest<'_>, &mut Value),
    /// Whether a new object is prepared and checked again for each generated name: strategies derive labels from it.
    pub depends_on_name: bool,
    /// Changes an object that is written as a whole, before it gets its defaults.
    pub before_update: fn(&mut Value, &Value),
    /// Completes a changed object after it was checked and its generation was counted.
    pub after_update: fn(&ApiRequest<'_>, &mut Value, &Value),
    pub after_write: Option<AfterWrite>,
    /// Why the object with this name cannot be deleted. As in Kubernetes, the deletion of a collection does not ask.
    pub forbids_deletion: fn(&str) -> Option<&'static str>,
    /// Takes the place of the ordinary deletion with its grace period and propagation policy.
    pub delete: Option<Delete>,
    /// Whether a further deletion of an object changes nothing, and passes no admission.
    pub is_deletion_pending: fn(&Value) -> bool,
    /// The warning for a deletion that names no propagation policy.
    pub orphan_warning: Option<&'static str>,
    /// Seconds that an object gets to end in an ordinary deletion.
    pub grace_period: fn(&DeleteOptions, GraceInputs<'_>) -> i64,
    /// Whether an object whose deletion has begun can go, now that its metadata has no finalizers.
    pub can_go: fn(&Value, &Value) -> bool,
    /// For objects that configure the server: the response to a write waits for this.
    pub wait_applied: Option<WaitApplied>,
}

impl KindHooks {
    /// The hooks of most kinds.
    pub const NONE: KindHooks = KindHooks {
        after_create: |_, _| {},
        depends_on_name: true,
        before_update: |_, _| {},
        after_update: |_, _, _| {},
        after_write: None,
        forbids_deletion: |_| None,
        delete: None,
        is_deletion_pending: |_| false,
        orphan_warning: None,
        grace_period: |_, _| 0,
        can_go: |_, old| PartialObjectMetadata::of(old).metadata().deletion_grace_period_seconds().unwrap_or(0) == 0,
        wait_applied: None,
    };
}

/// What the grace period of an object can depend on.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct GraceInputs<'a> {
    pub has_node: bool,
    /// `spec.terminationGracePeriodSeconds`.
    pub own_grace: Option<i64>,
    pub phase: &'a str,
}

impl GraceInputs<'_> {
    pub fn of(object: &Value) -> GraceInputs<'_> {
        let pod = Pod::of(object);
        GraceInputs {
            has_node: !pod.spec().node_name().is_empty(),
            own_grace: pod.spec().termination_grace_period_seconds(),
            phase: pod.status().phase(),
        }
    }
}

/// What is to become of an object.
pub(crate) enum DeletionStep<T = Value> {
    /// Nothing: its deletion is under way already.
    Leave,
    /// It stays for a while, in this form.
    Mark(T),
    Remove,
}
