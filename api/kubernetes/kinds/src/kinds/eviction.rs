//! Eviction: asks for a pod to be removed, within its disruption budget.

use crate::strategy::Strategy;
use crate::validate::format;

pub(crate) const STRATEGY: Strategy =
    Strategy { name_rule: format::path_segment, allows_any_finalizer: true, ..Strategy::new("policy/v1", "Eviction") };
