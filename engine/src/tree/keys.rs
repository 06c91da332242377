//! The sorted keys of a node in one allocation. Copies of the node share it, and each change creates a new one.
//!
//! The common prefix is stored once. The next four bytes of all keys are stored next to each other as numbers, the
//! *heads*. A search reads a few adjacent cache lines and compares complete keys only if their heads are equal. Most of
//! the time of a search in a large index is spent waiting for memory.

use std::cmp::Ordering;
use std::hint::black_box;
use std::iter::zip;
use std::ops::Range;
use std::sync::Arc;

type Number = [u8; 4];

/// Size of a cache line in bytes.
const LINE: usize = 64;
/// Maximum number of cache lines that a search reads for keys of usual length.
const LINES: usize = 8;

/// Layout: number of keys, length of the common prefix, heads, end offsets of the suffixes, common prefix, suffixes. No
/// keys are an empty slice.
#[derive(Clone, Default)]
pub(super) struct Keys(Arc<[u8]>);

/// The parts of the allocation.
struct Parts<'a> {
    heads: &'a [Number],
    /// Relative to the first suffix.
    ends: &'a [Number],
    prefix: &'a [u8],
    suffixes: &'a [u8],
}

/// Returns the first four bytes of a suffix as a number with the same order. The number is signed, because SIMD
/// instructions compare signed numbers.
fn head(suffix: &[u8]) -> i32 {
    let mut first = Number::default();
    zip(&mut first, suffix).for_each(|(to, byte)| *to = *byte);
    (u32::from_be_bytes(first) ^ 1 << 31).cast_signed()
}

fn number(number: usize) -> Number {
    (number as u32).to_ne_bytes()
}

/// Length of the common prefix of two keys.
pub(crate) fn common_prefix(one: &[u8], other: &[u8]) -> usize {
    let mut equal = 0;
    for (one, other) in zip(one.as_chunks().0, other.as_chunks().0) {
        match u64::from_le_bytes(*one) ^ u64::from_le_bytes(*other) {
            0 => equal += size_of::<u64>(),
            difference => return equal + difference.trailing_zeros() as usize / 8,
        }
    }
    equal + zip(&one[equal..], &other[equal..]).take_while(|(one, other)| one == other).count()
}

impl<'a> Parts<'a> {
    /// Start offset of a suffix.
    fn from(&self, index: usize) -> usize {
        index.checked_sub(1).map_or(0, |before| u32::from_ne_bytes(self.ends[before]) as usize)
    }

    fn suffix(&self, index: usize) -> &'a [u8] {
        &self.suffixes[self.from(index)..self.from(index + 1)]
    }

    /// Replaces `removed` keys at an index by the key with the suffix `added`.
    fn splice(&self, index: usize, removed: usize, added: Option<&[u8]>) -> Keys {
        let after = index + removed;
        let from = self.from(index);
        let until = self.from(after);
        let length = added.map_or(0, <[u8]>::len);
        let count = self.heads.len() - removed + usize::from(added.is_some());
        let size =
            (2 + 2 * count) * size_of::<Number>() + self.prefix.len() + self.suffixes.len() - (until - from) + length;
        let mut bytes = Vec::with_capacity(size);
        bytes.extend([number(count), number(self.prefix.len())].as_flattened());
        bytes.extend(self.heads[..index].as_flattened());
        bytes.extend(added.map(|suffix| head(suffix).to_ne_bytes()).as_slice().as_flattened());
        bytes.extend(self.heads[after..].as_flattened());
        bytes.extend(self.ends[..index].as_flattened());
        bytes.extend(added.map(|_| number(from + length)).as_slice().as_flattened());
        let moved = |end: &Number| number(u32::from_ne_bytes(*end) as usize - (until - from) + length);
        self.ends[after..].iter().for_each(|end| bytes.extend(moved(end)));
        for part in [self.prefix, &self.suffixes[..from], added.unwrap_or_default(), &self.suffixes[until..]] {
            bytes.extend(part);
        }
        Keys(bytes.into())
    }
}

impl Keys {
    /// Creates keys from their common prefix and their sorted suffixes.
    fn from_suffixes<'k>(prefix: &[u8], suffixes: impl Iterator<Item = &'k [u8]> + Clone) -> Keys {
        let count = suffixes.clone().count();
        let length = suffixes.clone().map(<[u8]>::len).sum::<usize>();
        let mut bytes = Vec::with_capacity((2 + 2 * count) * size_of::<Number>() + prefix.len() + length);
        bytes.extend([number(count), number(prefix.len())].as_flattened());
        suffixes.clone().for_each(|suffix| bytes.extend(head(suffix).to_ne_bytes()));
        let mut end = 0;
        for suffix in suffixes.clone() {
            end += suffix.len();
            bytes.extend(number(end));
        }
        bytes.extend(prefix);
        suffixes.for_each(|suffix| bytes.extend(suffix));
        Keys(bytes.into())
    }

    /// Creates keys from a sorted list.
    pub fn from_sorted(keys: &[Vec<u8>]) -> Keys {
        let (Some(first), Some(last)) = (keys.first(), keys.last()) else { return Keys::default() };
        let prefix = &first[..common_prefix(first, last)];
        Keys::from_suffixes(prefix, keys.iter().map(|key| &key[prefix.len()..]))
    }

    fn parts(&self) -> Parts<'_> {
        let (numbers, _) = self.0.as_chunks();
        let [count, prefix, numbers @ ..] = numbers else {
            return Parts { heads: &[], ends: &[], prefix: &[], suffixes: &[] };
        };
        let [count, prefix] = [count, prefix].map(|number| u32::from_ne_bytes(*number) as usize);
        let (heads, numbers) = numbers.split_at(count);
        let (prefix, suffixes) = self.0[(2 + 2 * count) * size_of::<Number>()..].split_at(prefix);
        Parts { heads, ends: &numbers[..count], prefix, suffixes }
    }

    pub fn len(&self) -> usize {
        self.parts().heads.len()
    }

    /// Loads the memory that a search will read.
    pub fn prefetch(&self) {
        self.0.iter().step_by(LINE).take(LINES).for_each(|byte| _ = black_box(*byte));
    }

    /// Total size of the stored prefix and suffixes in bytes.
    pub fn key_bytes(&self) -> usize {
        let parts = self.parts();
        parts.prefix.len() + parts.suffixes.len()
    }

    pub fn get(&self, index: usize) -> Vec<u8> {
        let parts = self.parts();
        [parts.prefix, parts.suffix(index)].concat()
    }

    fn all(&self) -> Vec<Vec<u8>> {
        (0..self.len()).map(|index| self.get(index)).collect()
    }

    /// Visits a range of keys in order until `visit` returns `false`. Returns the last result.
    pub fn visit(&self, mut indices: Range<usize>, mut visit: impl FnMut(usize, &[u8]) -> bool) -> bool {
        let parts = self.parts();
        let mut key = parts.prefix.to_vec();
        let mut from = parts.from(indices.start);
        indices.all(|index| {
            let until = parts.from(index + 1);
            key.truncate(parts.prefix.len());
            key.extend_from_slice(&parts.suffixes[from..until]);
            from = until;
            visit(index, &key)
        })
    }

    /// Returns the index of the key, or the index at which it would be inserted.
    pub fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let parts = self.parts();
        let Some(suffix) = key.strip_prefix(parts.prefix) else {
            return Err(if key < parts.prefix { 0 } else { parts.heads.len() });
        };
        let head = head(suffix);
        let count = |holds: fn(&i32, &i32) -> bool| {
            parts.heads.iter().map(|other| u32::from(holds(&i32::from_ne_bytes(*other), &head))).sum::<u32>() as usize
        };
        let mut low = count(i32::lt);
        let mut high = count(i32::le);
        while low < high {
            let middle = (low + high) / 2;
            match parts.suffix(middle).cmp(suffix) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Number of keys less than `key`.
    pub fn lower_bound(&self, key: &[u8]) -> usize {
        self.find(key).unwrap_or_else(|index| index)
    }

    /// Number of keys less than or equal to `key`.
    pub fn upper_bound(&self, key: &[u8]) -> usize {
        self.find(key).map_or_else(|index| index, |index| index + 1)
    }

    /// Inserts a key at its sorted position.
    pub fn insert(&mut self, index: usize, key: &[u8]) {
        let parts = self.parts();
        *self = match key.strip_prefix(parts.prefix) {
            Some(suffix) if !parts.heads.is_empty() => parts.splice(index, 0, Some(suffix)),
            _ => {
                let mut all = self.all();
                all.insert(index, key.to_vec());
                Keys::from_sorted(&all)
            }
        };
    }

    pub fn remove(&mut self, index: usize) {
        *self = self.parts().splice(index, 1, None);
    }

    /// Copies a range of keys.
    fn part(&self, indices: Range<usize>) -> Keys {
        let parts = self.parts();
        let suffixes = indices.map(|index| parts.suffix(index));
        let (Some(first), Some(last)) = (suffixes.clone().next(), suffixes.clone().next_back()) else {
            return Keys::default();
        };
        let more = common_prefix(first, last);
        Keys::from_suffixes(&[parts.prefix, &first[..more]].concat(), suffixes.map(|suffix| &suffix[more..]))
    }

    /// Removes and returns the keys from `index`.
    pub fn split_off(&mut self, index: usize) -> Keys {
        let end = self.part(index..self.len());
        *self = self.part(0..index);
        end
    }

    /// Appends keys that are greater than all others.
    pub fn append(&mut self, other: &Keys) {
        *self = Keys::from_sorted(&[self.all(), other.all()].concat());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    /// Keys with few different bytes, so that they have common prefixes. Heads cannot distinguish a zero byte from a
    /// missing one.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let byte = prop_oneof![Just(0u8), Just(1), Just(b'a'), Just(0x7f), Just(0x80), Just(0xff)];
        (0..9usize, vec(byte, 0..7))
            .prop_map(|(common_prefix, suffix)| [&b"/registry"[..common_prefix], &suffix[..]].concat())
    }

    proptest! {
        #[test]
        fn like_a_sorted_vector(steps in vec((0..8u8, key()), 1..60), wanted in vec(key(), 20)) {
            let mut keys = Keys::default();
            let mut model: Vec<Vec<u8>> = Vec::new();
            for (kind, key) in steps {
                let place = model.binary_search(&key);
                prop_assert_eq!(keys.find(&key), place);
                match (kind, place) {
                    (0, place) => {
                        let index = place.unwrap_or_else(|index| index);
                        let end = keys.split_off(index);
                        prop_assert_eq!(end.all(), &model[index..]);
                        prop_assert_eq!(keys.all(), &model[..index]);
                        keys.append(&end);
                    }
                    (1..3, Ok(index)) => {
                        keys.remove(index);
                        model.remove(index);
                    }
                    (_, Err(index)) => {
                        keys.insert(index, &key);
                        model.insert(index, key);
                    }
                    _ => {}
                }
                prop_assert_eq!(&keys.all(), &model);
            }
            for key in wanted {
                prop_assert_eq!(keys.lower_bound(&key), model.partition_point(|other| *other < key));
                prop_assert_eq!(keys.upper_bound(&key), model.partition_point(|other| *other <= key));
            }
            let mut seen = Vec::new();
            let from = model.len() / 3;
            let whole = keys.visit(from..model.len(), |index, key| {
                seen.push((index, key.to_vec()));
                true
            });
            prop_assert!(whole);
            prop_assert_eq!(seen, model.into_iter().enumerate().skip(from).collect::<Vec<_>>());
        }
    }
}
