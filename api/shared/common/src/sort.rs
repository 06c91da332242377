//! Stable sorts that are compiled once.
//!
//! The sorts of the standard library are compiled again for each closure, with about 25 functions each. These sort
//! indexes with an indirect call per comparison, which matters only in the innermost loops.

use std::cmp::Ordering;

/// Like [`slice::sort_by`].
pub fn by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    let swaps = swaps(items.len(), &|one, other| compare(&items[one], &items[other]));
    for (at, from) in swaps.into_iter().enumerate() {
        items.swap(at, from);
    }
}

/// Like [`slice::sort_by_key`].
pub fn by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    by(items, |one, other| key(one).cmp(&key(other)));
}

/// Returns for each position, in ascending order, the position to swap it with.
#[inline(never)]
fn swaps(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    if len < 2 {
        return Vec::new();
    }
    let mut sources: Vec<usize> = (0..len).collect();
    sources.sort_by(|one, other| compare(*one, *other));

    for at in 0..len {
        // An earlier swap has moved the item to the position that it names.
        let mut from = sources[at];
        while from < at {
            from = sources[from];
        }
        sources[at] = from;
    }
    sources
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_order_is_that_of_the_standard_stable_sort() {
        for len in 0..=5 {
            for digits in 0..5_u32.pow(len) {
                let mut items: Vec<(u32, u32)> = (0..len).map(|at| (digits / 5_u32.pow(at) % 5, at)).collect();
                let mut expected = items.clone();
                expected.sort_by_key(|(key, _)| *key);
                super::by_key(&mut items, |(key, _)| *key);
                assert_eq!(items, expected);
            }
        }
    }
}
