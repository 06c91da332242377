//! The quotas that still count pods which have ended. Time is passed in.
//!
//! Kubernetes' quota controller usually frees their share before a workload replaces them. Ours takes longer, because
//! it waits for charged objects and lists them. So a refused replacement waits for that count, and is tried again.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use kelson_wire::clock::Instant;
use kelson_wire::kube::work_queue::Key;
use parking_lot::Mutex;

/// A count that takes longer is not waited for: its write may be refused for good.
const PATIENCE: Duration = Duration::from_secs(1);

/// When the first and the last pod have ended that a quota still counts.
struct Ends {
    first: Instant,
    last: Instant,
}

/// By the key of the quota.
#[derive(Default)]
pub(crate) struct PendingCounts(Mutex<BTreeMap<Key, Ends>>);

impl PendingCounts {
    pub(crate) fn request(&self, quota: Key, now: Instant) {
        self.0.lock().entry(quota).or_insert(Ends { first: now, last: now }).last = now;
    }

    /// Notes the success of a count that has begun at `begun`.
    pub(crate) fn finish(&self, quota: &Key, begun: Instant) {
        let mut all = self.0.lock();
        match all.get_mut(quota) {
            Some(ends) if ends.last > begun => ends.first = ends.first.max(begun),
            _ => _ = all.remove(quota),
        }
    }

    /// Whether a quota of the namespace still counts a pod that had ended at `since`, and is worth waiting for.
    pub(crate) fn is_pending(&self, namespace: &str, since: Instant, now: Instant) -> bool {
        let all = self.0.lock();
        let later = all.range::<str, _>((Bound::Excluded(namespace), Bound::Unbounded));
        let similar = later.map_while(|(key, ends)| Some((key.strip_prefix(namespace)?, ends)));
        let mut own = similar.filter(|(rest, _)| rest.starts_with('/'));
        own.any(|(_, ends)| ends.first <= since && now < ends.first + PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pods_that_ended_earlier_in_the_same_namespace_are_waited_for() {
        let (counts, quota, start) = (PendingCounts::default(), Key::from("shop/all"), Instant::now());
        let at = |millis| start + Duration::from_millis(millis);
        counts.request("shop-2/all".into(), at(0));
        assert!(!counts.is_pending("shop", at(1), at(1)));
        counts.request(quota.clone(), at(10));
        assert!(counts.is_pending("shop", at(10), at(20)) && !counts.is_pending("sho", at(10), at(20)));
        assert!(!counts.is_pending("shop", at(10), at(10) + PATIENCE));

        counts.request(quota.clone(), at(40));
        counts.finish(&quota, at(30));
        assert!(!counts.is_pending("shop", at(20), at(50)) && counts.is_pending("shop", at(40), at(50)));
        counts.finish(&quota, at(50));
        assert!(!counts.is_pending("shop", at(60), at(60)));
    }
}
