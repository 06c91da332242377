//! Values that are computed from cached objects, and again only after these have changed.

use std::sync::Arc;

use arc_swap::{ArcSwapOption, Guard};

use crate::cache::Cache;

/// A computed value. Reading it takes no lock.
pub struct Derived<T>(ArcSwapOption<Computed<T>>);

/// The value for one state of the caches.
pub struct Computed<T> {
    /// Sum of [`Cache::changes`].
    version: u64,
    pub value: T,
}

impl<T> Default for Derived<T> {
    fn default() -> Derived<T> {
        Derived(ArcSwapOption::empty())
    }
}

impl<T> Derived<T> {
    /// The value for the present objects of `caches`. `compute` makes it from them, possibly in several threads at
    /// once.
    pub fn get(&self, caches: &[&Cache], compute: impl FnOnce() -> T) -> Arc<Computed<T>> {
        self.at(caches.iter().map(|cache| cache.changes()).sum(), compute)
    }

    /// [`Derived::get`] for a number that grows with each change of the inputs.
    pub fn at(&self, version: u64, compute: impl FnOnce() -> T) -> Arc<Computed<T>> {
        if let Some(current) = &*self.0.load()
            && current.version == version
        {
            return current.clone();
        }
        // The objects may be newer than the version, which costs one more computation.
        let computed = Arc::new(Computed { version, value: compute() });
        self.0.store(Some(computed.clone()));
        computed
    }

    /// What `look` finds in the value, without a reference count where the value is up to date.
    pub fn read<R>(&self, caches: &[&Cache], compute: impl FnOnce() -> T, look: impl FnOnce(&T) -> R) -> R {
        let version: u64 = caches.iter().map(|cache| cache.changes()).sum();
        let current: Guard<_> = self.0.load();
        match &*current {
            Some(current) if current.version == version => look(&current.value),
            _ => look(&self.get(caches, compute).value),
        }
    }
}
