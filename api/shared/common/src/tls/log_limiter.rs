//! Suppresses repeated log entries, such as those of a member that retries its connection.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Minimum time between two equal entries.
const INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of remembered entries. Beyond it, new entries are suppressed until older ones expire.
const MAX_ENTRIES: usize = 1_000;

/// Entries of the last interval.
#[derive(Default)]
pub struct LogLimiter {
    entries: Mutex<HashMap<String, Instant>>,
}

impl LogLimiter {
    /// Whether an entry was not logged recently. It is then considered logged.
    pub fn is_due(&self, entry: String) -> bool {
        self.is_due_at(entry, Instant::now())
    }

    fn is_due_at(&self, entry: String, now: Instant) -> bool {
        let mut entries = self.entries.lock();
        let is_recent = |logged: &Instant| now.duration_since(*logged) < INTERVAL;
        if entries.get(&entry).is_some_and(is_recent) {
            return false;
        }
        if entries.len() >= MAX_ENTRIES {
            entries.retain(|_, logged| is_recent(logged));
        }
        let has_room = entries.len() < MAX_ENTRIES;
        if has_room {
            entries.insert(entry, now);
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_entries_come_once_in_an_interval() {
        let repeats = LogLimiter::default();
        let start = Instant::now();
        assert!(repeats.is_due_at("a".into(), start) && repeats.is_due_at("b".into(), start));
        assert!(!repeats.is_due_at("a".into(), start + INTERVAL / 2));
        assert!(repeats.is_due_at("a".into(), start + INTERVAL));
        let many =
            (0..2 * MAX_ENTRIES).filter(|number| repeats.is_due_at(number.to_string(), start + INTERVAL)).count();
        assert!(many < MAX_ENTRIES);
        assert!(repeats.is_due_at("c".into(), start + 3 * INTERVAL));
    }
}
