//! A JSON text as its differences from a similar one, such as the text of another pod of the same owner.
//!
//! Equal runs are compared and copied at the speed of memory, so the cost follows the number of differences. Runs begin
//! at quotes, where two texts meet again after a value that differs.
//!
//! A delta is a sequence of steps. Each has the length of a literal, its bytes, and the length and the position of the
//! run of the dictionary that follows it. Numbers have seven bits in a byte, the lowest ones first.

use std::ops::Range;

/// Bytes of the shortest run. A step takes about five.
const MIN_RUN: usize = 8;
/// Bytes from which a run that continues the last one is taken without looking for a longer one.
const GOOD_RUN: usize = 32;
/// Bytes from a quote on that choose its slot in the index.
const HASHED: usize = 16;
/// Bytes of a dictionary for each slot of its index. JSON has about one quote in as many.
const BYTES_PER_SLOT: usize = 8;

/// The positions of a dictionary's quotes by the hash of what follows. A collision only loses a run.
pub(super) struct QuoteIndex(Box<[u32]>);

impl QuoteIndex {
    pub fn new(dictionary: &[u8]) -> QuoteIndex {
        let mut index = QuoteIndex(vec![0; dictionary.len() / BYTES_PER_SLOT + 1].into());
        for at in memchr::memrchr_iter(b'"', dictionary) {
            if let Some(slot) = index.slot(&dictionary[at..]) {
                index.0[slot] = at as u32;
            }
        }
        index
    }

    fn slot(&self, text: &[u8]) -> Option<usize> {
        const MIX: u64 = 0x9e37_79b9_7f4a_7c15;
        let bytes = u128::from_le_bytes(*text.first_chunk::<HASHED>()?);
        let hash = ((bytes as u64).wrapping_mul(MIX).rotate_left(29) ^ (bytes >> 64) as u64).wrapping_mul(MIX);
        Some((((hash >> 32) * self.0.len() as u64) >> 32) as usize)
    }
}

/// The delta of a text. `index` must be that of the dictionary.
pub(super) fn compress(text: &[u8], dictionary: &[u8], index: &QuoteIndex) -> Vec<u8> {
    let next_quote = |text: &[u8], from: usize| Some(from + memchr::memchr(b'"', text.get(from..)?)?);
    let mut delta = Vec::with_capacity(text.len() / 16 + 64);
    let (mut literal, mut at, mut source) = (0, 0, 0);
    loop {
        let run_from = |source: usize| (common_prefix(&text[at..], &dictionary[source..]), source);
        let mut run = run_from(source);
        if let Some(slot) = index.slot(&text[at..]).filter(|_| run.0 < GOOD_RUN) {
            run = run.max(run_from(index.0[slot] as usize));
        }
        if run.0 >= MIN_RUN {
            push_step(&text[literal..at], run, &mut delta);
            (at, source) = (at + run.0, run.1 + run.0);
            literal = at;
        } else {
            (at, source) = (at + 1, source + 1);
        }
        let Some(quote) = next_quote(text, at) else { break };
        (at, source) = (quote, next_quote(dictionary, source).unwrap_or(dictionary.len()));
    }
    push_step(&text[literal..], (0, 0), &mut delta);
    delta
}

/// A part of the text of a delta. The cost of the rest is that of its steps, without any copy.
pub(super) fn expand(mut delta: &[u8], dictionary: &[u8], part: Range<usize>) -> Vec<u8> {
    let mut text = Vec::with_capacity(part.len());
    let mut at = 0;
    while !delta.is_empty() && at < part.end {
        let length = take_number(&mut delta);
        let literal;
        (literal, delta) = delta.split_at(length);
        let [length, source] = [0; 2].map(|_| take_number(&mut delta));
        for piece in [literal, &dictionary[source..source + length]] {
            let [start, end] = [part.start, part.end].map(|bound| bound.saturating_sub(at).min(piece.len()));
            text.extend_from_slice(&piece[start..end]);
            at += piece.len();
        }
    }
    text
}

fn common_prefix(left: &[u8], right: &[u8]) -> usize {
    let blocks = left.as_chunks::<16>().0.iter().zip(right.as_chunks::<16>().0);
    let equal = 16 * blocks.take_while(|(left, right)| left == right).count();
    equal + left[equal..].iter().zip(&right[equal..]).take_while(|(left, right)| left == right).count()
}

fn push_step(literal: &[u8], (length, source): (usize, usize), delta: &mut Vec<u8>) {
    push_number(literal.len(), delta);
    delta.extend_from_slice(literal);
    push_number(length, delta);
    push_number(source, delta);
}

fn push_number(mut number: usize, delta: &mut Vec<u8>) {
    while number >= 0x80 {
        delta.push(number as u8 | 0x80);
        number >>= 7;
    }
    delta.push(number as u8);
}

fn take_number(delta: &mut &[u8]) -> usize {
    let bytes;
    (bytes, *delta) = delta.split_at(delta.iter().position(|byte| *byte < 0x80).map_or(0, |last| last + 1));
    bytes.iter().rev().fold(0, |number, byte| (number << 7) | usize::from(byte & 0x7f))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;

    proptest! {
        #[test]
        fn each_part_of_a_changed_text_comes_back(
            dictionary in r#"("[ab]{0,12}"[:,]){0,40}"#,
            changes in prop::collection::vec((any::<Index>(), 0..20usize, r#"[ab",]{0,20}"#), 0..5),
            bounds: [Index; 2],
        ) {
            let (dictionary, mut text) = (dictionary.as_bytes(), dictionary.clone().into_bytes());
            for (place, removed, added) in changes {
                let at = place.index(text.len() + 1);
                text.splice(at..(at + removed).min(text.len()), added.bytes());
            }
            let delta = compress(&text, dictionary, &QuoteIndex::new(dictionary));
            let [first, second] = bounds.map(|bound| bound.index(text.len() + 1));
            for part in [0..text.len(), first.min(second)..first.max(second)] {
                prop_assert_eq!(&expand(&delta, dictionary, part.clone()), &text[part]);
            }
        }
    }

    #[test]
    fn a_further_member_costs_its_own_length_in_a_text_of_a_megabyte() {
        let variable =
            |number: u64| format!(r#"{{"name":"SETTING_{number}","value":"{:x}"}},"#, number * 0x9e37_79b9_7f4a);
        let dictionary: String = (0..20_000).map(variable).collect();
        let text = dictionary.replacen(r#"{"name":"SETTING_9""#, r#"{"a":"b"},{"name":"SETTING_9""#, 1);
        let delta = compress(text.as_bytes(), dictionary.as_bytes(), &QuoteIndex::new(dictionary.as_bytes()));
        assert!(delta.len() < 200, "{} bytes", delta.len());
    }
}
