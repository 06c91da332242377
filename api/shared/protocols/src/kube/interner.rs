//! Shares equal values between objects. For example, the pods of a ReplicaSet share one copy of their labels and
//! owners.

use std::borrow::Borrow;
use std::collections::HashSet;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use parking_lot::Mutex;

/// Weight below which unused values are not removed.
const SWEEP_FLOOR: usize = 1 << 20;
/// Weight of a value besides its bytes. Below the floor there are thus at most 1,024 values.
const BASE_WEIGHT: usize = 1 << 10;

/// Set of shared values. Values that are not referenced elsewhere are removed each time the weight of the set has
/// doubled, so it has at most 1 MiB, or twice as much as was in use then.
pub struct Interner<T: ?Sized> {
    state: Mutex<State<T>>,
}

struct State<T: ?Sized> {
    /// With a random key, because users choose the values and could make them collide.
    values: HashSet<Arc<T>>,
    weight: usize,
    sweep_at: usize,
}

/// Estimates the size of a value by the bytes that it hashes.
fn weight_of<T: Hash + ?Sized>(value: &T) -> usize {
    struct Scale(usize);

    impl Hasher for Scale {
        fn write(&mut self, bytes: &[u8]) {
            self.0 += bytes.len();
        }

        fn finish(&self) -> u64 {
            self.0 as u64
        }
    }

    let mut scale = Scale(BASE_WEIGHT);
    value.hash(&mut scale);
    scale.0
}

impl<T: Hash + Eq + ?Sized> Default for Interner<T> {
    fn default() -> Interner<T> {
        Interner::new()
    }
}

impl<T: Hash + Eq + ?Sized> Interner<T> {
    /// Creates an empty set.
    pub fn new() -> Interner<T> {
        Interner { state: Mutex::new(State { values: HashSet::new(), weight: 0, sweep_at: SWEEP_FLOOR }) }
    }

    /// Returns the shared copy of a value.
    pub fn share(&self, value: impl Borrow<T> + Into<Arc<T>>) -> Arc<T> {
        let mut state = self.state.lock();
        if let Some(shared) = state.values.get(value.borrow()) {
            return shared.clone();
        }
        if state.weight >= state.sweep_at {
            state.values.retain(|value| Arc::strong_count(value) > 1);
            state.weight = state.values.iter().map(weight_of).sum();
            state.sweep_at = (2 * state.weight).max(SWEEP_FLOOR);
            let capacity = 2 * state.values.len();
            state.values.shrink_to(capacity);
        }
        let shared: Arc<T> = value.into();
        state.weight += weight_of(&shared);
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
        for at in 0..10_000 {
            interner.share(at.to_string());
        }
        assert!(interner.state.lock().values.len() <= 1024);
        assert!(Arc::ptr_eq(&one, &interner.share("a")));
    }

    #[test]
    fn unused_large_values_go_before_there_are_many() {
        let interner = Interner::<str>::new();
        for at in 0..100 {
            interner.share(format!("{at}{}", " ".repeat(500_000)));
            assert!(interner.state.lock().values.len() <= 3);
        }
    }
}
