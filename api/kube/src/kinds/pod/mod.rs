//! Pod: it gets time to end, and many are created from one body.

pub(crate) mod repeated;

use serde_json::Value;

use super::hooks::KindHooks;
use crate::request::DeleteOptions;

pub(super) const HOOKS: KindHooks = KindHooks { depends_on_name: false, grace_period, ..KindHooks::NONE };

/// Grace of a pod that does not say.
const DEFAULT_GRACE: i64 = 30;

/// Seconds that a pod gets to end; 0 where there is nothing to wait for.
fn grace_period(options: &DeleteOptions, pod: &Value) -> i64 {
    let unassigned = pod["spec"]["nodeName"].as_str().unwrap_or("").is_empty();
    let phase = pod["status"]["phase"].as_str().unwrap_or("");
    if unassigned || matches!(phase, "Succeeded" | "Failed") {
        return 0;
    }
    let own = || pod["spec"]["terminationGracePeriodSeconds"].as_i64();
    match options.grace_period_seconds.or_else(own).unwrap_or(DEFAULT_GRACE) {
        // Negative means "at once, but let the agent know".
        grace if grace < 0 => 1,
        grace => grace,
    }
}
