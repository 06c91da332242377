//! SelfSubjectReview: the user of the request, as the server sees it. It is never stored.

use crate::strategy::Strategy;

pub(crate) const STRATEGY: Strategy =
    Strategy { resets_status: false, ..Strategy::new("authentication.k8s.io/v1", "SelfSubjectReview") };
