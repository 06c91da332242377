//! A bounded cache of the answers of other servers.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use ring::digest;

/// The hash of a question, so that tokens are not kept and long questions take no room.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct CacheKey([u8; digest::SHA256_OUTPUT_LEN]);

impl CacheKey {
    pub fn of(question: &[u8]) -> CacheKey {
        let mut hash = [0; digest::SHA256_OUTPUT_LEN];
        hash.copy_from_slice(digest::digest(&digest::SHA256, question).as_ref());
        CacheKey(hash)
    }
}

/// Values that expire. A full cache drops the expired ones, and then others at random.
pub(crate) struct TtlCache<V> {
    capacity: usize,
    entries: Mutex<HashMap<CacheKey, (Instant, V)>>,
}

impl<V: Clone> TtlCache<V> {
    pub fn new(capacity: usize) -> TtlCache<V> {
        TtlCache { capacity, entries: Mutex::default() }
    }

    pub fn get(&self, key: &CacheKey) -> Option<V> {
        self.entries.lock().get(key).filter(|(end, _)| Instant::now() < *end).map(|(_, value)| value.clone())
    }

    pub fn insert(&self, key: CacheKey, value: V, ttl: Duration) {
        let now = Instant::now();
        let Some(end) = now.checked_add(ttl).filter(|_| !ttl.is_zero()) else { return };
        let mut entries = self.entries.lock();
        if entries.len() >= self.capacity {
            // An eighth at a time spreads the cost of the scan.
            let mut room = self.capacity - self.capacity.div_ceil(8);
            entries.retain(|_, (end, _)| {
                let is_kept = now < *end && room > 0;
                room -= usize::from(is_kept);
                is_kept
            });
        }
        entries.insert(key, (end, value));
    }

    pub fn len(&self) -> usize {
        self.entries.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_makes_room_for_the_newest_value() {
        let cache = TtlCache::new(16);
        for number in 0..100 {
            cache.insert(CacheKey::of(&[number]), number, Duration::from_secs(3600));
            assert!(cache.len() <= 16 && cache.get(&CacheKey::of(&[number])) == Some(number));
        }
        cache.insert(CacheKey::of(b"never"), 0, Duration::ZERO);
        assert_eq!(cache.get(&CacheKey::of(b"never")), None);
    }
}
