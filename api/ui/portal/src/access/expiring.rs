//! Answers that are used again for some seconds.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Entries at most. A full cache is emptied.
const MAX_ENTRIES: usize = 1000;

/// A cache whose entries are at most `SECONDS` old.
pub struct Expiring<V, const SECONDS: u64>(Mutex<HashMap<String, (Instant, V)>>);

impl<V, const SECONDS: u64> Default for Expiring<V, SECONDS> {
    fn default() -> Self {
        Expiring(Mutex::default())
    }
}

impl<V: Clone, const SECONDS: u64> Expiring<V, SECONDS> {
    pub fn get(&self, key: &str) -> Option<V> {
        let entries = self.0.lock();
        entries.get(key).filter(|(at, _)| at.elapsed() < Duration::from_secs(SECONDS)).map(|(_, value)| value.clone())
    }

    pub fn put(&self, key: &str, value: V) {
        let mut entries = self.0.lock();
        if entries.len() >= MAX_ENTRIES {
            entries.clear();
        }
        entries.insert(key.into(), (Instant::now(), value));
    }

    /// Frees the entries that have expired.
    pub fn sweep(&self) {
        self.0.lock().retain(|_, (at, _)| at.elapsed() < Duration::from_secs(SECONDS));
    }
}
