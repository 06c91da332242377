//! The records whose values a read could not verify.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::SpaceKey;

/// Most records that are remembered, in about 5 MiB. The others are found again by their next read or scrub.
const MAX_RECORDS: usize = 1 << 16;

/// Number of a segment, and the offset of a value in it.
pub(super) type Location = (u64, u64);

/// A record can be listed although it was deleted or repaired since: a running read keeps its old pointers.
#[derive(Default)]
pub(super) struct DamagedValues {
    by_key: BTreeMap<SpaceKey, Location>,
    last_failure: String,
}

impl DamagedValues {
    pub fn add(&mut self, key: &[u8], location: Location, failure: &str) {
        if self.by_key.len() < MAX_RECORDS {
            self.by_key.insert(SpaceKey::from_slice(key), location);
        }
        failure.clone_into(&mut self.last_failure);
    }

    /// Forgets a record, unless it was found damaged at another location.
    pub fn remove(&mut self, key: &[u8], location: Location) {
        let key = SpaceKey::from_slice(key);
        if self.by_key.get(&key) == Some(&location) {
            self.by_key.remove(&key);
        }
    }

    /// The first record whose key is greater than `key`.
    pub fn after(&self, key: &[u8]) -> Option<(SpaceKey, Location)> {
        let later = (Bound::Excluded(SpaceKey::from_slice(key)), Bound::Unbounded);
        self.by_key.range(later).next().map(|(key, location)| (key.clone(), *location))
    }

    pub fn count(&self) -> usize {
        self.by_key.len()
    }

    pub fn failure(&self) -> Option<String> {
        (!self.by_key.is_empty()).then(|| self.last_failure.clone())
    }
}
