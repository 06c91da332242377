//! SelfSubjectAccessReview: checks whether the user of the request may do something. It is never stored.

use crate::strategy::Strategy;

pub(crate) const STRATEGY: Strategy =
    Strategy { resets_status: false, ..Strategy::new("authorization.k8s.io/v1", "SelfSubjectAccessReview") };
