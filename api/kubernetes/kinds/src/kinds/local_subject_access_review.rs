//! LocalSubjectAccessReview: checks whether a user may do something in one namespace. It is never stored.

use crate::strategy::Strategy;

pub(crate) const STRATEGY: Strategy =
    Strategy { resets_status: false, ..Strategy::new("authorization.k8s.io/v1", "LocalSubjectAccessReview") };
