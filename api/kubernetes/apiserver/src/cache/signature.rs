//! A Bloom filter of the labels and selectable fields of one object.
//!
//! It rules out most objects for a selector without reading their text, which is often compressed. It takes 16 bytes
//! whatever the labels are, and needs no upkeep when objects change. An object with 8 terms passes for one other term
//! in 400, and one with 16 terms for one in 40. Clients that choose colliding terms only lose this shortcut.

use std::hash::BuildHasher;

use rustc_hash::FxBuildHasher;

/// Bits that one term sets.
const BITS_OF_TERM: u32 = 4;
/// Terms of a selector that are compared at most. A list compares them for each object while it holds the cache's lock.
const MAX_TERMS: usize = 32;

/// A set of terms. A term is a label or a selectable field, with its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Signature([u64; 2]);

impl Signature {
    /// The set with one label.
    pub fn of_label(key: &[u8], value: &str) -> Signature {
        Signature::of_hash(FxBuildHasher.hash_one((key, value)))
    }

    /// The set with one selectable field, which is named by its position.
    pub fn of_field(number: usize, value: &str) -> Signature {
        Signature::of_hash(FxBuildHasher.hash_one((number, value)))
    }

    fn of_hash(hash: u64) -> Signature {
        // The highest bits of the product depend on all bits of the hash.
        let mixed = (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut words = [0; 2];
        for number in 1..=BITS_OF_TERM {
            let bit = (mixed >> (u64::BITS - 7 * number)) & 0x7f;
            words[bit as usize / 64] |= 1 << (bit % 64);
        }
        Signature(words)
    }

    /// The terms of both sets.
    pub fn union(self, other: Signature) -> Signature {
        Signature([self.0[0] | other.0[0], self.0[1] | other.0[1]])
    }

    /// False only if the set lacks a term of `other`.
    pub fn may_contain(self, other: Signature) -> bool {
        self.union(other) == self
    }
}

/// The terms that a selector requires: of each group, an object must have at least one.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RequiredTerms(Vec<Vec<Signature>>);

impl RequiredTerms {
    /// Keeps the groups that fit [`MAX_TERMS`]. Without the others, more objects are admitted.
    pub fn new(groups: impl Iterator<Item = Vec<Signature>>) -> RequiredTerms {
        let mut room = MAX_TERMS;
        let fits = |group: &Vec<Signature>| room.checked_sub(group.len()).map(|rest| room = rest).is_some();
        RequiredTerms(groups.filter(fits).collect())
    }

    /// False only if an object with this signature cannot match.
    pub fn admit(&self, signature: Signature) -> bool {
        self.0.iter().all(|group| group.iter().any(|term| signature.may_contain(*term)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_beyond_the_bound_are_not_compared() {
        let groups = [MAX_TERMS + 1, MAX_TERMS - 1, 2, 1, 1].map(|terms| vec![Signature::of_field(0, "a"); terms]);
        let kept: Vec<usize> = RequiredTerms::new(groups.into_iter()).0.iter().map(Vec::len).collect();
        assert_eq!(kept, [MAX_TERMS - 1, 1]);
    }

    #[test]
    fn few_objects_pass_for_the_label_of_another() {
        let own = |number: usize| Signature::of_label(b"statefulset.kubernetes.io/pod-name", &format!("web-{number}"));
        let shared =
            (0..7).map(|field| Signature::of_field(field, "same")).fold(Signature::default(), Signature::union);
        let objects: Vec<_> = (0..1_000).map(|number| own(number).union(shared)).collect();

        let passing = |number| objects.iter().filter(|object| object.may_contain(own(number))).count();
        let all: Vec<usize> = (0..1_000).map(passing).collect();
        assert!(all.iter().all(|passing| *passing >= 1));
        assert!(all.iter().sum::<usize>() < 10_000, "{} of 1,000,000", all.iter().sum::<usize>());
    }
}
