//! TokenReview: checks a token and names its user. It is never stored.

use crate::strategy::Strategy;

pub(crate) const STRATEGY: Strategy =
    Strategy { resets_status: false, ..Strategy::new("authentication.k8s.io/v1", "TokenReview") };
