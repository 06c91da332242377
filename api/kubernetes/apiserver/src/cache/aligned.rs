//! Compression of a JSON text whose dictionary has the same members in the same order, as among the leases of nodes.
//!
//! It follows both texts from their starts, and so does without the index of the dictionary that a general compressor
//! builds for each text. The result is a block of [LZ4](https://github.com/lz4/lz4/blob/dev/doc/lz4_Block_format.md).

/// Shortest match of the format, in bytes.
const MIN_MATCH: usize = 4;
/// The format has no match in the last 5 bytes, and none that begins in the last 12.
const LAST_LITERALS: usize = 5;
const LAST_MATCH_START: usize = 12;
/// After so many bytes without a match the texts count as different. An id of a container has 64.
const MAX_LITERALS: usize = 96;
/// A length from this value on continues in further bytes.
const LONG: usize = 15;

/// `None` if the texts differ by more than their values, or the result is over a fifth of the text.
pub(super) fn compress(text: &[u8], dictionary: &[u8]) -> Option<Vec<u8>> {
    let matched = &text[..text.len().checked_sub(LAST_LITERALS)?];
    let mut block = Vec::with_capacity(text.len() / 5 + 2 * MAX_LITERALS);
    let mut literals_from = 0;
    let mut at = 0;
    let mut source = 0;
    while at + LAST_MATCH_START < text.len() {
        let length = common_prefix(&matched[at..], &dictionary[source..]);
        if length >= MIN_MATCH {
            let offset = u16::try_from(dictionary.len() - source + at).ok()?;
            push_sequence(&text[literals_from..at], Some((offset, length)), &mut block);
            literals_from = at + length;
        }

        // The value that differs ends at the next quote of each text, or before it.
        let next_quote = |text: &[u8], from: usize| memchr::memchr(b'"', &text[from..]).map(|found| from + found);
        let (Some(own), Some(other)) = (next_quote(matched, at + length), next_quote(dictionary, source + length))
        else {
            break;
        };
        (at, source) = (own, other);
        if at - literals_from > MAX_LITERALS || block.len() > text.len() / 5 {
            return None;
        }
    }
    let last = Some(&text[literals_from..]).filter(|last| last.len() <= MAX_LITERALS)?;
    push_sequence(last, None, &mut block);
    (block.len() <= text.len() / 5).then_some(block)
}

fn common_prefix(left: &[u8], right: &[u8]) -> usize {
    let words = left.as_chunks::<8>().0.iter().zip(right.as_chunks::<8>().0);
    let equal = 8 * words.take_while(|(left, right)| left == right).count();
    equal + left[equal..].iter().zip(&right[equal..]).take_while(|(left, right)| left == right).count()
}

/// Appends literals, and the offset and length of the match that follows them.
fn push_sequence(literals: &[u8], found: Option<(u16, usize)>, block: &mut Vec<u8>) {
    let extra = found.map_or(0, |(_, length)| length - MIN_MATCH);
    block.push(((literals.len().min(LONG) << 4) | extra.min(LONG)) as u8);
    push_length(literals.len(), block);
    block.extend_from_slice(literals);
    if let Some((offset, _)) = found {
        block.extend_from_slice(&offset.to_le_bytes());
        push_length(extra, block);
    }
}

fn push_length(length: usize, block: &mut Vec<u8>) {
    if let Some(rest) = length.checked_sub(LONG) {
        block.extend(std::iter::repeat_n(u8::MAX, rest / 255));
        block.push((rest % 255) as u8);
    }
}

#[cfg(test)]
mod tests {
    use lz4_flex::block::decompress_with_dict;
    use proptest::prelude::*;

    use super::*;

    /// An object with these values between long equal parts.
    fn object(values: &[String], filler: usize) -> Vec<u8> {
        let member = |value: &String| format!(r#""key":"{value}","same":"{}","#, "x".repeat(filler));
        format!("{{{}}}", values.iter().map(member).collect::<String>()).into_bytes()
    }

    proptest! {
        #[test]
        fn texts_that_differ_by_values_are_compressed(
            values in prop::collection::vec(("[a-c]{0,40}", "[a-c]{0,40}"), 1..8),
            filler in 250..800usize,
        ) {
            let (own, other): (Vec<_>, Vec<_>) = values.into_iter().unzip();
            let [text, dictionary] = [own, other].map(|values| object(&values, filler));
            let block = compress(&text, &dictionary).unwrap();
            prop_assert_eq!(decompress_with_dict(&block, text.len(), &dictionary).unwrap(), text);
        }

        #[test]
        fn any_text_comes_back_or_is_refused(
            parts in prop::collection::vec(("[a\"]{0,6}", "[a\"]{0,6}", 0..300usize), 0..6),
        ) {
            let mut texts = [String::new(), String::new()];
            for (own, other, same) in parts {
                let same = format!("\"{}", "x".repeat(same));
                texts[0].extend([&*own, &same]);
                texts[1].extend([&*other, &same]);
            }
            let [text, dictionary] = texts.map(String::into_bytes);
            if let Some(block) = compress(&text, &dictionary) {
                prop_assert_eq!(decompress_with_dict(&block, text.len(), &dictionary).unwrap(), text);
            }
        }
    }
}
