//! Leases and their keys.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use parking_lot::RwLock;

use crate::Error;

mod clock;
mod keys;

pub use clock::{LeaseClock, Renewal};

use keys::Keys;

/// Maximum TTL of a lease in seconds, as in etcd.
pub const MAX_LEASE_TTL: i64 = 9_000_000_000;

/// Maximum number of leases, or of keys of one lease, that are copied for each lock.
const CHUNK: usize = 1024;

/// A lease and its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseInfo {
    pub id: i64,
    /// Granted TTL in seconds.
    pub ttl: i64,
    /// Remaining seconds at the last checkpoint; 0 without a checkpoint since the last renewal.
    pub remaining: i64,
    /// Sorted.
    pub keys: Vec<Bytes>,
}

/// A lease without its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseTime {
    pub id: i64,
    /// Granted TTL in seconds.
    pub ttl: i64,
    /// As in [`LeaseInfo`].
    pub remaining: i64,
}

impl LeaseTime {
    /// Seconds that the lease starts with after a restart.
    pub fn left(&self) -> i64 {
        if self.remaining > 0 { self.remaining } else { self.ttl }
    }
}

/// The backend's value for a lease: its TTL, and the remaining seconds if there was a checkpoint.
pub(crate) fn encode(ttl: i64, remaining: i64) -> Bytes {
    match remaining {
        0 => Bytes::copy_from_slice(&ttl.to_le_bytes()),
        _ => [ttl.to_le_bytes(), remaining.to_le_bytes()].concat().into(),
    }
}

/// Reverses [`encode`]; `None` for a value of another length.
pub(crate) fn decode(bytes: &[u8]) -> Option<(i64, i64)> {
    let (ttl, rest) = bytes.split_first_chunk::<8>()?;
    let remaining = if rest.is_empty() { 0 } else { i64::from_le_bytes(rest.try_into().ok()?) };
    Some((i64::from_le_bytes(*ttl), remaining))
}

struct Lease {
    ttl: i64,
    remaining: i64,
    keys: Keys,
}

/// All leases. Only the writer changes them. Readers hold the lock for a limited number of leases or keys.
#[derive(Default)]
pub(crate) struct LeaseTable {
    leases: RwLock<BTreeMap<i64, Lease>>,
}

impl LeaseTable {
    pub fn exists(&self, id: i64) -> bool {
        self.leases.read().contains_key(&id)
    }

    pub fn len(&self) -> usize {
        self.leases.read().len()
    }

    /// Adds a lease. Refuses an existing id, the id 0, and a TTL above [`MAX_LEASE_TTL`].
    pub fn grant(&self, id: i64, ttl: i64) -> Result<(), Error> {
        if id == 0 {
            return Err(Error::LeaseNotFound);
        }
        if ttl > MAX_LEASE_TTL {
            return Err(Error::LeaseTtlTooLarge);
        }
        let mut leases = self.leases.write();
        if leases.contains_key(&id) {
            return Err(Error::LeaseExists);
        }
        leases.insert(id, Lease { ttl, remaining: 0, keys: Keys::default() });
        Ok(())
    }

    /// Stores the remaining seconds (0: the full TTL) and returns the TTL; `None` for an unknown lease.
    pub fn checkpoint(&self, id: i64, remaining: i64) -> Option<i64> {
        let mut leases = self.leases.write();
        let lease = leases.get_mut(&id)?;
        lease.remaining = remaining;
        Some(lease.ttl)
    }

    /// Removes the lease and returns its keys in order.
    pub fn revoke(&self, id: i64) -> Result<Vec<Bytes>, Error> {
        let lease = self.leases.write().remove(&id).ok_or(Error::LeaseNotFound)?;
        Ok(lease.keys.into_sorted())
    }

    /// Attaches the key to the lease, if the lease exists.
    pub fn attach(&self, id: i64, key: &[u8]) {
        if let Some(lease) = self.leases.write().get_mut(&id) {
            lease.keys.insert(key);
        }
    }

    pub fn detach(&self, id: i64, key: &[u8]) {
        if let Some(lease) = self.leases.write().get_mut(&id) {
            lease.keys.remove(key);
        }
    }

    /// Returns a lease with its keys. Keys that are attached or detached during the call may be missing or included.
    pub fn get(&self, id: i64) -> Option<LeaseInfo> {
        let mut keys: Vec<Bytes> = Vec::new();
        loop {
            let leases = self.leases.read();
            // The lease was revoked during the call.
            let lease = leases.get(&id)?;
            let before = keys.len();
            let last = keys.last().cloned();
            keys.extend(lease.keys.after(last.as_deref()).take(CHUNK).map(Bytes::copy_from_slice));
            if keys.len() - before < CHUNK {
                return Some(LeaseInfo { id, ttl: lease.ttl, remaining: lease.remaining, keys });
            }
        }
    }

    /// Up to `limit` leases after the id `after` (`None`: from the first), ordered by id.
    pub fn page(&self, after: Option<i64>, limit: usize) -> Vec<LeaseTime> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let leases = self.leases.read();
        let page = leases.range((from, Bound::Unbounded)).take(limit.min(CHUNK));
        page.map(|(&id, lease)| LeaseTime { id, ttl: lease.ttl, remaining: lease.remaining }).collect()
    }

    /// All leases ordered by id. Leases that are granted or revoked during the iteration may be missing or included.
    pub fn each(&self) -> impl Iterator<Item = LeaseTime> + '_ {
        let mut page = self.page(None, CHUNK).into_iter();
        let mut last = None;
        std::iter::from_fn(move || {
            let next = page.next().or_else(|| {
                // Only a full page has a successor. An extra lookup is cheap.
                page = self.page(Some(last?), CHUNK).into_iter();
                page.next()
            })?;
            last = Some(next.id);
            Some(next)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_and_duplicates() {
        let table = LeaseTable::default();
        assert_eq!(table.grant(0, 5), Err(Error::LeaseNotFound));
        assert_eq!(table.grant(1, MAX_LEASE_TTL + 1), Err(Error::LeaseTtlTooLarge));
        assert_eq!(table.grant(1, MAX_LEASE_TTL), Ok(()));
        assert_eq!(table.grant(1, 5), Err(Error::LeaseExists));
        assert_eq!(table.revoke(2), Err(Error::LeaseNotFound));
    }

    #[test]
    fn keys_are_attached_and_detached() {
        let table = LeaseTable::default();
        table.grant(7, 60).unwrap();
        for key in ["c", "a", "b", "a"] {
            table.attach(7, key.as_bytes());
        }
        table.detach(7, b"b");
        table.attach(8, b"x");
        assert_eq!(table.get(7).unwrap().keys, ["a", "c"]);
        assert_eq!(table.get(8), None);
        assert_eq!(table.revoke(7).unwrap(), ["a", "c"]);
        assert!(!table.exists(7));
    }

    #[test]
    fn all_pages_of_leases_are_listed() {
        let table = LeaseTable::default();
        let ids: Vec<i64> = (0..3 * CHUNK as i64).map(|id| id * 2 - 1001).collect();
        ids.iter().for_each(|&id| table.grant(id, 10).unwrap());
        table.grant(i64::MAX, 3).unwrap();
        let all: Vec<i64> = table.each().map(|lease| lease.id).collect();
        assert_eq!(all.len(), ids.len() + 1);
        assert!(all.is_sorted());
    }

    #[test]
    fn many_keys_of_one_lease_are_complete_and_in_order() {
        let table = LeaseTable::default();
        table.grant(1, 10).unwrap();
        (0..2 * CHUNK + 5).rev().for_each(|number| table.attach(1, format!("{number:06}").as_bytes()));
        let keys = table.get(1).unwrap().keys;
        assert_eq!(keys.len(), 2 * CHUNK + 5);
        assert!(keys.is_sorted());
        assert_eq!(table.revoke(1), Ok(keys));
    }

    #[test]
    fn stored_leases_round_trip() {
        for (ttl, remaining) in [(1, 0), (MAX_LEASE_TTL, 7)] {
            let bytes = encode(ttl, remaining);
            assert_eq!(decode(&bytes), Some((ttl, remaining)));
            assert_eq!(decode(&bytes[1..]), None);
        }
        assert_eq!(decode(&[0; 17]), None);
    }
}
