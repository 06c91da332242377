//! Shares equal values between objects. For example, the pods of a ReplicaSet share one copy of their labels and
//! owners.

use std::borrow::Borrow;
use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;

/// Minimum number of values before unused ones are removed.
const SWEEP_FLOOR: usize = 1024;

/// Set of shared values. Values that are not referenced elsewhere are removed each time the set has doubled, so it has
/// at most twice as many values as are in use.
pub struct Interner<T: ?Sized> {
    state: Mutex<State<T>>,
}

struct State<T: ?Sized> {
    /// With a random key, because users choose the values and could make them collide.
    values: HashSet<Arc<T>>,
    sweep_at: usize,
}

impl<T: Hash + Eq + ?Sized> Default for Interner<T> {
    fn default() -> Interner<T> {
        Interner::new()
    }
}

impl<T: Hash + Eq + ?Sized> Interner<T> {
    /// Creates an empty set.
    pub fn new() -> Interner<T> {
        Interner { state: Mutex::new(State { values: HashSet::new(), sweep_at: SWEEP_FLOOR }) }
    }

    /// Returns the shared copy of a value.
    pub fn share(&self, value: impl Borrow<T> + Into<Arc<T>>) -> Arc<T> {
        let mut state = self.state.lock();
        if let Some(shared) = state.values.get(value.borrow()) {
            return shared.clone();
        }
        if state.values.len() >= state.sweep_at {
            state.values.retain(|value| Arc::strong_count(value) > 1);
            state.sweep_at = (2 * state.values.len()).max(SWEEP_FLOOR);
            let capacity = state.sweep_at;
            state.values.shrink_to(capacity);
        }
        let shared: Arc<T> = value.into();
        state.values.insert(shared.clone());
        shared
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_are_one_and_unused_ones_go() {
        let interner = Interner::<str>::new();
        let one = interner.share("a");
        assert!(Arc::ptr_eq(&one, &interner.share("a")));
        for at in 0..10 * SWEEP_FLOOR {
            interner.share(at.to_string());
        }
        assert!(interner.state.lock().values.len() <= SWEEP_FLOOR);
        assert!(Arc::ptr_eq(&one, &interner.share("a")));
    }
}
