//! Go's JSON decoder replaces what is not Unicode with U+FFFD, where Rust's refuses it. Scripts send such text, for
//! example a log that was cut in the middle of a character.

use std::ops::RangeInclusive;

use bytes::Bytes;
use memchr::{memchr, memmem};

/// Bytes of `\uXXXX`.
const ESCAPE: usize = 6;
/// The first and the second halves of a character in UTF-16.
const HIGH: RangeInclusive<u32> = 0xd800..=0xdbff;
const LOW: RangeInclusive<u32> = 0xdc00..=0xdfff;

/// JSON text in which each byte that is no part of a character, and each escape of half a character, is replaced.
/// `None` if there is none. The result is at most three times as long.
pub fn repaired(json: &[u8]) -> Option<Bytes> {
    let halves = lone_halves(json);
    if halves.is_empty() && std::str::from_utf8(json).is_ok() {
        return None;
    }
    let mut escaped = json.to_vec();
    for at in halves {
        escaped[at..at + ESCAPE].copy_from_slice(br"\ufffd");
    }

    let mut text = String::with_capacity(escaped.len());
    for chunk in escaped.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    Some(text.into())
}

/// The positions of the escapes of surrogates that are not part of a pair.
fn lone_halves(json: &[u8]) -> Vec<usize> {
    let mut found = Vec::new();
    // Most texts have no such escape, and many have thousands of others.
    if memchr(b'\\', json).is_none() || memmem::find(json, br"\u").is_none() {
        return found;
    }
    let mut from = 0;
    while let Some(at) = json.get(from..).and_then(|rest| memchr(b'\\', rest)).map(|offset| from + offset) {
        from = at + 2;
        let Some(unit) = code_unit(json, at) else { continue };
        if HIGH.contains(&unit) && code_unit(json, at + ESCAPE).is_some_and(|next| LOW.contains(&next)) {
            from = at + 2 * ESCAPE;
        } else if HIGH.contains(&unit) || LOW.contains(&unit) {
            found.push(at);
        }
    }
    found
}

/// The number in the escape at `at`.
fn code_unit(json: &[u8], at: usize) -> Option<u32> {
    let digits = json.get(at..at + ESCAPE)?.strip_prefix(br"\u")?;
    digits.iter().try_fold(0, |unit, digit| Some(unit * 16 + char::from(*digit).to_digit(16)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stray_byte_and_each_lone_surrogate_becomes_one_replacement() {
        let cases: [(&[u8], &str); 6] = [
            (b"\"a\xffb\"", "a?b"),
            (b"\"\xe2\x82 \xe2\x82\xac\"", "?? €"),
            (b"\"\xed\xa0\x80\"", "???"),
            (br#""\uD83D""#, "?"),
            (br#""\ude00\ud83d\u0041""#, "??A"),
            (br#""\ud83d\ud83d\ude00\\""#, "?😀\\"),
        ];
        for (json, expected) in cases {
            let text: String = serde_json::from_slice(&repaired(json).unwrap()).unwrap();
            assert_eq!(text, expected.replace('?', "\u{fffd}"));
        }
    }

    #[test]
    fn other_text_is_left_alone() {
        for json in ["", r#""é\n\u00e9""#, r#""\ud83d\ude00""#, r#""\\ud800""#, r#""\ud8"#, r#""\u0041\"#] {
            assert_eq!(repaired(json.as_bytes()), None, "{json}");
        }
    }
}
