//! The points at which handlers let a kind take part.

use futures_util::future::BoxFuture;
use serde_json::Value;

use crate::request::{ApiRequest, DeleteOptions};
use crate::status::ApiResult;

/// Decides about the deletion of an object. `None` leaves it to the ordinary deletion.
type Delete = fn(&DeleteOptions, &Value) -> ApiResult<Option<DeletionStep>>;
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
    /// Observes a change that the store has accepted.
    pub after_write: fn(&ApiRequest<'_>, &Value, &Value),
    /// Takes the place of the ordinary deletion with its grace period and propagation policy.
    pub delete: Option<Delete>,
    /// The warning for a deletion that names no propagation policy.
    pub orphan_warning: Option<&'static str>,
    /// Seconds that an object gets to end in an ordinary deletion. It may get only the members that
    /// `handlers/deletion_outline.rs` lists.
    pub grace_period: fn(&DeleteOptions, &Value) -> i64,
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
        after_write: |_, _, _| {},
        delete: None,
        orphan_warning: None,
        grace_period: |_, _| 0,
        can_go: |_, old| old["metadata"]["deletionGracePeriodSeconds"].as_i64().unwrap_or(0) == 0,
        wait_applied: None,
    };
}

/// What is to become of an object.
pub(crate) enum DeletionStep {
    /// Nothing: its deletion is under way already.
    Leave,
    /// It stays for a while, in this form.
    Mark(Value),
    Remove,
}
