//! The public limit of changes: a burst of 20 for each cluster and each set of pools, then one a minute.

use std::collections::HashMap;

use parking_lot::Mutex;

use crate::error::{ArmError, ArmResult};

/// Changes in a row.
const BURST: u64 = 20;
/// Time after which another one is allowed, in milliseconds.
const INTERVAL: u64 = 60_000;
/// Entries at which used up ones are looked for.
const CLEAN_AT: usize = 10_000;

/// When each bucket is full again, in milliseconds since 1970.
#[derive(Default)]
pub struct Throttle(Mutex<HashMap<String, u64>>);

impl Throttle {
    /// Counts a change.
    ///
    /// # Errors
    /// 429 `Throttled`.
    pub fn take(&self, key: &str, now: u64) -> ArmResult<()> {
        let mut buckets = self.0.lock();
        if buckets.len() > CLEAN_AT {
            buckets.retain(|_, full| *full > now);
        }
        let full = buckets.entry(key.into()).or_default();
        // The clock may have been set back.
        *full = (*full).min(now + BURST * INTERVAL);
        let next = (*full).max(now) + INTERVAL;
        if next > now + BURST * INTERVAL {
            let message =
                "The request is throttled: a burst of 20 changes is allowed, then one a minute. Please retry later.";
            return Err(ArmError::new(429, "Throttled", message));
        }
        *full = next;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn twenty_at_once_then_one_a_minute() {
        let throttle = Throttle::default();
        let allowed = |now| (0..30).filter(|_| throttle.take("c1", now).is_ok()).count();
        assert_eq!((allowed(1_000), allowed(1_001), allowed(61_000)), (20, 0, 1));
        throttle.take("c2", 61_000).unwrap();
    }

    #[test]
    fn a_clock_that_is_set_back_throttles_for_a_minute_at_most() {
        let throttle = Throttle::default();
        throttle.take("c1", u64::from(u32::MAX)).unwrap();
        assert_eq!([0, INTERVAL].map(|now| throttle.take("c1", now).is_ok()), [false, true]);
    }
}
