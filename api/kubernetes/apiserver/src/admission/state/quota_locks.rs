//! Locks for the charges to ResourceQuotas.

use std::hash::{BuildHasher, RandomState};

use tokio::sync::Mutex;

/// Locks that namespaces share.
const LOCKS: usize = 64;

/// Requests of one namespace wait for each other instead of running into conflicts.
pub struct QuotaLocks {
    hasher: RandomState,
    locks: Vec<Mutex<()>>,
}

impl Default for QuotaLocks {
    fn default() -> QuotaLocks {
        QuotaLocks { hasher: RandomState::new(), locks: (0..LOCKS).map(|_| Mutex::new(())).collect() }
    }
}

impl QuotaLocks {
    pub fn of(&self, namespace: &str) -> &Mutex<()> {
        let number = self.hasher.hash_one(namespace) % LOCKS as u64;
        &self.locks[usize::try_from(number).unwrap_or_default()]
    }
}
