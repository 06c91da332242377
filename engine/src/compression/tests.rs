//! The invariants of the codec. The fuzz target checks records and arbitrary input.

use std::collections::HashMap;

use proptest::prelude::*;

use super::block::Encoding;
use super::compressor::MAX_DEPENDENTS;
use super::*;

pub(crate) fn random(seed: u64, length: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let next = |_| {
        state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        (state >> 56) as u8
    };
    (0..length).map(next).collect()
}

/// Random characters out of 64. They do not compress by themselves.
pub(crate) fn text(seed: u64, length: usize) -> Vec<u8> {
    random(seed, length).iter().map(|byte| b'0' + byte % 64).collect()
}

/// A document of which a quarter belongs to its group, and 32 bytes to itself.
pub(crate) fn document(group: u64, number: u64, length: usize) -> Vec<u8> {
    let mut document = text(!number, 32);
    for setting in text(group, length / 4).chunks(16) {
        document.extend_from_slice(br#""},{"optional":false,"name":"SETTING", "value":""#);
        document.extend_from_slice(setting);
    }
    document
}

#[derive(Default)]
struct File {
    compressor: Compressor,
    data: Vec<u8>,
}

impl File {
    fn append(&mut self, compression: Compression, value: &[u8]) -> StoredValue {
        let offset = self.data.len() as u64;
        let plain = StoredValue { block: Block::plain(value, offset), encoding: Encoding::Plain };
        let (stored, bytes) = self.compressor.compress(compression, value, offset).unwrap_or((plain, value));
        self.data.extend_from_slice(bytes);
        assert!(self.read(stored).unwrap() == value);
        stored
    }

    fn read(&self, value: StoredValue) -> Result<Vec<u8>, DecodeError> {
        let stored = |block: Block| &self.data[block.offset as usize..block.end() as usize];
        let dictionary = value.dictionary().map(|block| block.expand_dictionary(stored(block))).transpose()?;
        let mut out = Vec::new();
        value.block.expand(stored(value.block), &dictionary.unwrap_or_default(), &mut out)?;
        Ok(out)
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_wrong_byte_is_an_error_only_for_its_value_and_those_that_depend_on_it(
        shapes in prop::collection::vec((0..5_u64, 1..4000_usize), 1..20),
        compression in prop::sample::select(vec![Compression::DEFAULT, Compression::ALWAYS]),
        position in any::<prop::sample::Index>(),
    ) {
        let mut file = File::default();
        let mut written = Vec::new();
        for (number, (kind, length)) in (0..).zip(shapes) {
            let value = match kind {
                0 => random(number, length),
                1 => text(0, length),
                2 => [&zstd::zstd_safe::MAGIC_DICTIONARY.to_le_bytes()[..], &document(3, number, length)].concat(),
                group => document(group, number, length),
            };
            let stored = file.append(compression, &value);
            prop_assert!(compression == Compression::ALWAYS || stored.block.stored_length <= stored.block.length);
            written.push((stored, value));
        }
        let position = position.index(file.data.len());
        file.data[position] ^= 1;
        let is_hit = |block: Block| (block.offset..block.end()).contains(&(position as u64));
        for (stored, value) in written {
            match file.read(stored) {
                Ok(found) => prop_assert!(found == value),
                Err(_) => prop_assert!(is_hit(stored.block) || stored.dictionary().is_some_and(is_hit)),
            }
        }
    }
}

#[test]
fn groups_that_are_written_in_turn_are_each_stored_once() {
    // The first case exceeds the cache of decoded dictionaries.
    for (groups, length) in [(120, 23_000), (4, 70_000), (2, 900_000)] {
        let mut file = File::default();
        for number in 0..3 * groups {
            let stored = file.append(Compression::DEFAULT, &document(number % groups, number, length));
            let factor = if number < groups { 3 } else { 100 };
            assert!((stored.block.stored_length as usize) < length / factor, "{number}: {stored:?}");
        }
    }
}

#[test]
fn a_sketch_depends_on_the_content_and_not_on_its_position() {
    let hexadecimal =
        |seed| random(seed, 4000).iter().map(|byte| b"0123456789abcdef"[usize::from(byte % 16)]).collect();
    let decimal = |seed| random(seed, 4000).iter().map(|byte| b'0' + byte % 10).collect();
    let kinds: [fn(u64) -> Vec<u8>; 3] = [|seed| text(seed, 4000), hexadecimal, decimal];
    for kind in kinds {
        let sketch = sketch::Sketch::of(&kind(1));
        assert!(sketch.similarity(&sketch::Sketch::of(&kind(2))) < 4);
        for shift in 0..70 {
            let moved = sketch::Sketch::of(&[text(3, shift), kind(1)].concat());
            assert!(sketch.similarity(&moved) > 40, "{shift}: {}", sketch.similarity(&moved));
        }
    }
}

#[test]
fn values_that_drift_get_a_new_dictionary() {
    let mut file = File::default();
    file.append(Compression::DEFAULT, &document(1, 0, 20_000));
    let changed = |number| [document(1, number, 14_000), document(2, 0, 6_000)].concat();
    let sizes: Vec<u32> =
        (1..30).map(|number| file.append(Compression::DEFAULT, &changed(number)).block.stored_length).collect();
    assert!(sizes[0] > 1000 && sizes[28] < 200, "{sizes:?}");
}

#[test]
fn a_dictionary_has_a_bounded_number_of_dependents() {
    let mut file = File::default();
    let mut dependents = HashMap::<Block, u32>::new();
    for number in 0..600 {
        if let Some(dictionary) = file.append(Compression::DEFAULT, &document(1, number, 4000)).dictionary() {
            *dependents.entry(dictionary).or_default() += 1;
        }
    }
    assert_eq!(dependents.values().max(), Some(&MAX_DEPENDENTS));
}

#[test]
fn random_values_are_left_alone_and_later_ones_are_compressed_again() {
    let mut file = File::default();
    let mut attempts = |value: fn(u64, usize) -> Vec<u8>| {
        let stored: Vec<_> = (0..2000).map(|seed| file.append(Compression::DEFAULT, &value(seed, 1024))).collect();
        assert!(stored.iter().all(|value| !value.block.is_compressed()));
        stored.iter().filter(|value| value.encoding != Encoding::Plain).count()
    };
    assert_eq!(attempts(random), 0);
    assert!(attempts(text) < 50);
    let later =
        (0..300).filter(|number| file.append(Compression::DEFAULT, &document(1, *number, 2000)).block.is_compressed());
    assert!(later.count() >= 45);
}

#[test]
fn the_setting_for_tests_compresses_even_one_byte() {
    let mut file = File::default();
    let [first, second] = [b"a", b"b"].map(|value| file.append(Compression::ALWAYS, value));
    assert!(first.block.is_compressed() && second.dictionary() == Some(first.block));
}
