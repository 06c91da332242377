//! Compressed text of objects that have not changed for a while.
//!
//! Most objects of a large cluster resemble each other: pods of one workload, nodes, leases. The text of one of them
//! is the dictionary of the others, which then take about a tenth of their length, or less if they are large. A text
//! is kept as its [delta](delta), or else in LZ4, which also finds repetitions inside of it.

use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use lz4_flex::block::{compress_with_dict, decompress_into_with_dict};
use rustc_hash::{FxHashMap, FxHasher};

use super::delta::{self, QuoteIndex};
use crate::registry::Resource;

/// Bytes of a text at most for which LZ4 is tried. A match can be 64 KiB back, so all of the dictionary is in reach.
const MAX_LZ4_TEXT: usize = 32 << 10;
/// Bytes of the dictionaries of a resource at most. Their indexes take half as much again.
const MAX_DICTIONARY_BYTES: usize = 32 << 20;
/// Maximum number of dictionaries of a resource. Each is the text of an object, which usually exists anyway.
const MAX_DICTIONARIES: usize = 1_024;
/// Number of texts after which a dictionary that fits badly is replaced.
const MIN_USES: u32 = 16;
/// After so many failures of a prefix in a row, only one text in [`SAMPLE`] is tried until one is packed.
const MAX_FAILURES: u32 = 4 * MIN_USES;
const SAMPLE: u32 = 16;

/// A text that was compressed with a dictionary.
#[derive(Clone, Debug)]
pub struct Packed {
    dictionary: Bytes,
    compressed: Box<[u8]>,
    length: u32,
    is_lz4: bool,
}

impl Packed {
    /// Length of the text in bytes.
    pub fn len(&self) -> usize {
        self.length as usize
    }

    /// A part of the text.
    pub fn unpack(&self, part: Range<usize>) -> Vec<u8> {
        if !self.is_lz4 {
            return delta::expand(&self.compressed, &self.dictionary, part);
        }
        let mut text = vec![0; self.len()];
        let unpacked = decompress_into_with_dict(&self.compressed, &mut text, &self.dictionary);
        debug_assert_eq!(unpacked.ok(), Some(self.len()));
        text.truncate(part.end);
        text.drain(..part.start);
        text
    }
}

/// Dictionaries of a resource by namespace and prefix of the name. Objects with a common prefix usually have the same
/// origin. A new prefix first borrows the dictionary of another, since most workloads have few objects.
#[derive(Default)]
pub struct Dictionaries {
    by_prefix: FxHashMap<u64, Dictionary>,
    /// The last text that became a dictionary.
    newest: Option<(Bytes, Arc<QuoteIndex>)>,
    /// Of the texts that became dictionaries since `by_prefix` was empty.
    bytes: usize,
    is_off: bool,
}

struct Dictionary {
    text: Bytes,
    index: Arc<QuoteIndex>,
    is_borrowed: bool,
    uses: u32,
    /// Texts of the prefix since the last one that was packed.
    failures: u32,
}

impl Dictionary {
    fn new((text, index): (Bytes, Arc<QuoteIndex>), is_borrowed: bool) -> Dictionary {
        Dictionary { text, index, is_borrowed, uses: 0, failures: 0 }
    }

    /// Whether a text of `length` bytes that has become `compressed` bytes takes the place of this one. A much longer
    /// text, such as that of a pod with its status, usually contains the shorter ones.
    fn is_replaced_by(&self, length: usize, compressed: usize) -> bool {
        let is_worn = self.uses >= MIN_USES;
        let is_longer = length > self.text.len() + self.text.len() / 4;
        (compressed > length / 4 && (is_worn || self.is_borrowed))
            || (compressed > length / 6 && (is_longer || (is_worn && self.is_borrowed)))
    }
}

impl Dictionaries {
    /// A dictionary outlives its object, so Secrets get none and stay as they are.
    pub fn of(resource: &Resource) -> Dictionaries {
        Dictionaries { is_off: resource.is("", "secrets"), ..Dictionaries::default() }
    }

    /// Compresses the text of the object with this key. `None` if the text became a dictionary, or would not
    /// become half as long, as most likely if those before it did not.
    pub fn pack(&mut self, key: &[u8], text: &Bytes) -> Option<Packed> {
        if self.is_off {
            return None;
        }
        let end = memchr::memrchr2(b'-', b'/', key).unwrap_or(0);
        let mut hasher = FxHasher::default();
        key[..end].hash(&mut hasher);
        let prefix = hasher.finish();
        let is_full = self.by_prefix.len() >= MAX_DICTIONARIES || self.bytes > MAX_DICTIONARY_BYTES;
        if is_full && !self.by_prefix.contains_key(&prefix) {
            // Packed texts keep their own references.
            self.by_prefix.clear();
            self.bytes = 0;
        }
        let Some(newest) = &self.newest else {
            self.adopt(prefix, text, 0);
            return None;
        };
        let borrowed = || Dictionary::new(newest.clone(), true);
        let dictionary = self.by_prefix.entry(prefix).or_insert_with(borrowed);
        dictionary.failures = dictionary.failures.wrapping_add(1);
        if dictionary.failures > MAX_FAILURES && !dictionary.failures.is_multiple_of(SAMPLE) {
            return None;
        }
        let mut compressed = delta::compress(text, &dictionary.text, &dictionary.index);
        let is_lz4 = compressed.len() > text.len() / 2 && text.len() <= MAX_LZ4_TEXT;
        if is_lz4 {
            compressed = compress_with_dict(text, &dictionary.text);
        }
        if dictionary.is_replaced_by(text.len(), compressed.len()) {
            let failures = dictionary.failures;
            self.adopt(prefix, text, failures);
            return None;
        }
        dictionary.uses += 1;
        if compressed.len() > text.len() / 2 {
            return None;
        }
        dictionary.failures = 0;
        Some(Packed {
            dictionary: dictionary.text.clone(),
            compressed: compressed.into(),
            length: text.len() as u32,
            is_lz4,
        })
    }

    /// Makes a text the dictionary of a prefix.
    fn adopt(&mut self, prefix: u64, text: &Bytes, failures: u32) {
        let newest = self.newest.insert((text.clone(), Arc::new(QuoteIndex::new(text))));
        self.by_prefix.insert(prefix, Dictionary { failures, ..Dictionary::new(newest.clone(), false) });
        self.bytes += text.len();
    }
}

#[cfg(test)]
mod tests {
    use rand::distr::{Alphanumeric, SampleString};
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn similar_texts_become_small_and_come_back() {
        let mut dictionaries = Dictionaries::default();
        let mut random = SmallRng::seed_from_u64(1);
        let constant = Alphanumeric.sample_string(&mut random, 2_000);
        // From the 500th object on, the workload has another template.
        let changed = Alphanumeric.sample_string(&mut random, 2_000);
        let mut total = 0;
        for number in 0..1_000 {
            let template = if number < 500 { &constant } else { &changed };
            let text = format!("{{\"uid\":\"{:016x}\",{template}}}", random.random::<u64>());
            match dictionaries.pack(format!("/registry/pods/default/web-{number}").as_bytes(), &text.clone().into()) {
                Some(packed) => {
                    assert_eq!(packed.unpack(0..text.len()), text.as_bytes());
                    total += packed.compressed.len();
                }
                None => total += text.len(),
            }
        }
        assert!(total < 200_000, "{total} bytes of 2,000,000");
    }

    #[test]
    fn small_workloads_share_the_longest_form_as_their_dictionary() {
        let mut dictionaries = Dictionaries::default();
        let mut random = SmallRng::seed_from_u64(5);
        let [spec, status] = [0; 2].map(|_| Alphanumeric.sample_string(&mut random, 1_000));
        let mut plain = 0;
        for pod in 0..100 {
            let key = format!("/registry/pods/a/web{}-{pod}", pod / 5);
            for text in [format!("{key}{spec}"), format!("{key}{spec}{status}")] {
                let packed = dictionaries.pack(key.as_bytes(), &text.clone().into());
                plain += usize::from(packed.as_ref().is_none_or(|packed| packed.compressed.len() > 100));
                assert!(packed.is_none_or(|packed| packed.unpack(0..text.len()) == text.as_bytes()));
            }
        }
        assert_eq!(plain, 2);
    }

    #[test]
    fn similar_texts_are_packed_again_after_many_without_likeness() {
        let mut dictionaries = Dictionaries::default();
        let mut random = SmallRng::seed_from_u64(4);
        let mut text = || Bytes::from(Alphanumeric.sample_string(&mut random, 200));
        let mut pack = |text: &Bytes| dictionaries.pack(b"/registry/configmaps/a/b", text).is_some();
        assert!((0..1_000).all(|_| !pack(&text())));
        let same = text();
        assert!((0..(MIN_USES + 2) * SAMPLE).any(|_| pack(&same)));
        assert!((0..100).all(|_| pack(&same)));
    }

    #[test]
    fn no_dictionary_keeps_the_text_of_a_secret() {
        for (resource, is_kept) in [("secrets", false), ("configmaps", true)] {
            let mut dictionaries = Dictionaries::of(&crate::registry::find("", resource));
            let text = Bytes::from(r#"{"data":{"password":"c2VjcmV0"}}"#.repeat(10));
            let is_packed = (0..3).any(|_| dictionaries.pack(b"/registry/any/a/b", &text).is_some());
            assert_eq!((is_packed, !text.is_unique()), (is_kept, is_kept), "{resource}");
        }
    }

    #[test]
    fn the_largest_objects_are_packed_too() {
        let mut dictionaries = Dictionaries::default();
        let data = Alphanumeric.sample_string(&mut SmallRng::seed_from_u64(3), 3 << 20);
        let text = |name: &str| Bytes::from(format!(r#"{{"name":"{name}","data":"{data}"}}"#));
        assert!(dictionaries.pack(b"/registry/pods/a/web-1", &text("web-1")).is_none(), "the dictionary");
        let packed = dictionaries.pack(b"/registry/pods/a/web-22", &text("web-22")).unwrap();
        assert!(packed.compressed.len() < 50 && packed.unpack(0..packed.len()) == text("web-22"));
    }

    #[test]
    fn texts_without_likeness_stay_as_they_are() {
        let mut dictionaries = Dictionaries::default();
        let mut random = SmallRng::seed_from_u64(2);
        for number in 0..5_000 {
            let text = Alphanumeric.sample_string(&mut random, 500).into();
            let key = format!("/registry/configmaps/n{}/m{number}", number % 2_000);
            assert!(dictionaries.pack(key.as_bytes(), &text).is_none());
            assert!(dictionaries.by_prefix.len() <= MAX_DICTIONARIES);
        }
    }
}
