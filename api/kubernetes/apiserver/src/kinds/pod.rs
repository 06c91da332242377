//! Pod: it gets time to end.

use super::hooks::{GraceInputs, KindHooks};
use crate::request::DeleteOptions;

pub(super) const HOOKS: KindHooks = KindHooks { depends_on_name: false, grace_period, ..KindHooks::NONE };

/// Grace of a pod that does not say.
const DEFAULT_GRACE: i64 = 30;

/// Seconds that a pod gets to end; 0 where there is nothing to wait for.
fn grace_period(options: &DeleteOptions, pod: GraceInputs<'_>) -> i64 {
    if !pod.has_node || matches!(pod.phase, "Succeeded" | "Failed") {
        return 0;
    }
    match options.grace_period_seconds.or(pod.own_grace).unwrap_or(DEFAULT_GRACE) {
        // Negative means "at once, but let the agent know".
        grace if grace < 0 => 1,
        grace => grace,
    }
}
