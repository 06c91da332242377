//! Finds the end of a JSON object or array 64 bytes at a time, with one bit for each byte.
//!
//! For `managedFields` and conditions this takes a third of the time of the portable search by words.

use std::arch::x86_64::{_mm_cmpeq_epi8, _mm_movemask_epi8, _mm_or_si128, _mm_set_epi64x, _mm_set1_epi8};

const BLOCK: usize = u64::BITS as usize;

/// Returns the position after the object or array that starts at `at`.
pub(super) fn container_end(text: &[u8], at: usize) -> Option<usize> {
    // SAFETY: each x86-64 processor has SSE2, and the function is otherwise safe.
    unsafe { end_with_sse2(text, at) }
}

#[target_feature(enable = "sse2")]
fn end_with_sse2(text: &[u8], at: usize) -> Option<usize> {
    // `in_string` has all bits or none, and `first_escaped` the lowest one or none.
    let mut depth = 1usize;
    let mut in_string = 0u64;
    let mut first_escaped = 0u64;
    let mut start = at + 1;
    while let Some(rest) = text.get(start..).filter(|rest| !rest.is_empty()) {
        let [quotes, backslashes, opens, closes] = match rest.first_chunk() {
            Some(block) => marks(block),
            None => {
                let mut padded = [0; BLOCK];
                padded[..rest.len()].copy_from_slice(rest);
                marks(&padded)
            }
        };
        let mut escaped = std::mem::take(&mut first_escaped);
        let mut escapes = backslashes & !escaped;
        while escapes != 0 {
            let lowest = escapes.isolate_lowest_one();
            escaped |= lowest << 1;
            first_escaped = lowest >> 63;
            escapes &= !(lowest | (lowest << 1));
        }
        // Each bit becomes the parity of the quotes up to it.
        let mut strings = quotes & !escaped;
        for shift in [1, 2, 4, 8, 16, 32] {
            strings ^= strings << shift;
        }
        strings ^= in_string;
        in_string = (strings >> 63).wrapping_neg();
        let opens = opens & !strings;
        let closes = closes & !strings;
        // Empty objects, which are most of `managedFields`, do not change the depth.
        let empty = opens & (closes >> 1);
        let mut brackets = (opens | closes) & !(empty | (empty << 1));
        while brackets != 0 {
            let position = brackets.trailing_zeros();
            depth = depth + 2 * ((opens >> position) & 1) as usize - 1;
            if depth == 0 {
                return Some(start + position as usize + 1);
            }
            brackets &= brackets - 1;
        }
        start += BLOCK;
    }
    None
}

/// Returns the quotes, backslashes, opening brackets and closing brackets of a block.
#[inline]
#[target_feature(enable = "sse2")]
fn marks(block: &[u8; BLOCK]) -> [u64; 4] {
    let mut marks = [0; 4];
    for (number, part) in block.as_chunks::<16>().0.iter().enumerate() {
        let part = u128::from_le_bytes(*part);
        let bytes = _mm_set_epi64x((part >> 64) as i64, part as i64);
        // Square brackets differ from curly ones in this bit.
        let curly = _mm_or_si128(bytes, _mm_set1_epi8(0x20));
        let equal = |bytes, wanted: u8| {
            let found = _mm_movemask_epi8(_mm_cmpeq_epi8(bytes, _mm_set1_epi8(wanted as i8)));
            u64::from(found as u16) << (16 * number)
        };
        marks[0] |= equal(bytes, b'"');
        marks[1] |= equal(bytes, b'\\');
        marks[2] |= equal(curly, b'{');
        marks[3] |= equal(curly, b'}');
    }
    marks
}
