//! SelfSubjectRulesReview: lists what the user of the request may do in a namespace. It is never stored.

use crate::strategy::Strategy;

pub(crate) const STRATEGY: Strategy =
    Strategy { resets_status: false, ..Strategy::new("authorization.k8s.io/v1", "SelfSubjectRulesReview") };
