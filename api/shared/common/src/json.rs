//! Reads JSON text in place, and copies it without some of its members.
//!
//! Skipped values are not validated. Malformed text gives `None` or wrong parts, never a panic.

#[cfg(target_arch = "x86_64")]
mod sse2;

#[cfg(not(target_arch = "x86_64"))]
use container_end_by_words as container_end;
#[cfg(target_arch = "x86_64")]
use sse2::container_end;

/// The lowest bit of each byte of a word.
const ONES: u64 = u64::from_le_bytes([1; 8]);
const LOW_BITS: u64 = ONES * 0x7f;

/// Returns a word with 1 in each byte that equals `wanted`, and 0 in the others.
#[inline(always)]
fn equal_bytes(word: u64, wanted: u8) -> u64 {
    let difference = word ^ ONES.wrapping_mul(wanted as u64);
    (!((difference & LOW_BITS).wrapping_add(LOW_BITS) | difference) >> 7) & ONES
}

#[inline(always)]
fn word_at(text: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*text.get(at..)?.first_chunk()?))
}

/// Returns the position of the next quote or backslash.
#[inline]
fn next_quote_or_escape(text: &[u8], mut at: usize) -> Option<usize> {
    // Most strings are so short that a call of `memchr` costs more than the search.
    for _ in 0..6 {
        let Some(word) = word_at(text, at) else { break };
        match equal_bytes(word, b'"') | equal_bytes(word, b'\\') {
            0 => at += 8,
            found => return Some(at + found.trailing_zeros() as usize / 8),
        }
    }
    Some(at + memchr::memchr2(b'"', b'\\', text.get(at..)?)?)
}

/// Returns the position after the string that starts at `at`.
#[inline]
pub fn string_end(text: &[u8], at: usize) -> Option<usize> {
    let mut found = next_quote_or_escape(text, at + 1)?;
    while text[found] != b'"' {
        found = next_quote_or_escape(text, found + 2)?;
    }
    Some(found + 1)
}

/// Returns the position after the object or array that starts at `at`. It reads eight bytes at a time, without a branch
/// that depends on the lengths of strings.
#[cfg(any(test, not(target_arch = "x86_64")))]
fn container_end_by_words(text: &[u8], at: usize) -> Option<usize> {
    let mut at = at + 1;
    let mut depth = 1;
    let mut in_string = false;
    loop {
        while let Some(word) = word_at(text, at) {
            // The product has the number of quotes up to each byte.
            let quotes = equal_bytes(word, b'"').wrapping_add(in_string as u64).wrapping_mul(ONES);
            // This bit turns square brackets into braces.
            let folded = word | (ONES * 0x20);
            let opened = (equal_bytes(folded, b'{') & !quotes).wrapping_mul(ONES) >> 56;
            let closed = (equal_bytes(folded, b'}') & !quotes).wrapping_mul(ONES) >> 56;
            if closed >= depth || equal_bytes(word, b'\\') != 0 {
                break;
            }
            (at, depth, in_string) = (at + 8, depth + opened - closed, (quotes >> 56) & 1 == 1);
        }
        // This word has an escape, or may have the end.
        let word_end = at + 8;
        while at < word_end {
            match (*text.get(at)?, in_string) {
                (b'\\', true) => at += 1,
                (b'"', _) => in_string = !in_string,
                (b'{' | b'[', false) => depth += 1,
                (b'}' | b']', false) if depth == 1 => return Some(at + 1),
                (b'}' | b']', false) => depth -= 1,
                _ => {}
            }
            at += 1;
        }
    }
}

/// Returns the position after the value that starts at `at`.
pub fn value_end(text: &[u8], at: usize) -> Option<usize> {
    match text.get(at)? {
        b'"' => string_end(text, at),
        b'{' | b'[' => container_end(text, at),
        _ => {
            let is_end = |byte: &u8| matches!(byte, b',' | b'}' | b']' | b' ' | b'\n' | b'\r' | b'\t');
            Some(text[at..].iter().position(is_end).map_or(text.len(), |length| at + length))
        }
    }
}

/// Whether a member or element is in [`Cursor::into_kept`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    Keep,
    Omit,
}

/// Position in compact JSON text. Methods return `None` at white space, at a key with an escape, and at a value of
/// another type than they read. Callers then use a full parser.
pub struct Cursor<'a> {
    text: &'a str,
    at: usize,
    /// The text before `copied`, without the omitted parts.
    kept: String,
    copied: usize,
}

impl<'a> Cursor<'a> {
    pub fn new(text: &'a str) -> Cursor<'a> {
        Cursor { text, at: 0, kept: String::new(), copied: 0 }
    }

    /// Whether the whole text was read.
    pub fn is_at_end(&self) -> bool {
        self.at == self.text.len()
    }

    /// Reads any value, and returns its text.
    #[inline]
    pub fn value(&mut self) -> Option<&'a str> {
        let start = self.at;
        self.at = value_end(self.text.as_bytes(), start)?;
        self.text.get(start..self.at).filter(|value| !value.is_empty())
    }

    /// Reads any value, and passes on `retention`.
    #[inline]
    pub fn skip(&mut self, retention: Retention) -> Option<Retention> {
        self.value().map(|_| retention)
    }

    /// Reads a string without escapes, and returns its content.
    pub fn plain_string(&mut self) -> Option<&'a str> {
        self.take(b'"')?;
        let start = self.at;
        self.at = next_quote_or_escape(self.text.as_bytes(), start)?;
        self.take(b'"')?;
        self.text.get(start..self.at - 1)
    }

    /// Reads an object. `read` gets each key, and must read its value.
    pub fn members(&mut self, mut read: impl FnMut(&'a str, &mut Cursor<'a>) -> Option<Retention>) -> Option<()> {
        self.items(b'{', b'}', &mut |cursor| read(cursor.key()?, cursor))
    }

    /// Reads an array. `read` must read one element.
    pub fn elements(&mut self, mut read: impl FnMut(&mut Cursor<'a>) -> Option<Retention>) -> Option<()> {
        self.items(b'[', b']', &mut read)
    }

    /// Moves from the start of an object to the value of one of its members.
    pub fn enter(&mut self, key: &str) -> Option<()> {
        self.take(b'{')?;
        while self.key()? != key {
            self.value()?;
            self.take(b',')?;
        }
        Some(())
    }

    /// Returns the whole text without the omitted members and elements.
    pub fn into_kept(mut self) -> String {
        self.kept.push_str(self.text.get(self.copied..).unwrap_or_default());
        self.kept
    }

    #[inline]
    fn take(&mut self, byte: u8) -> Option<()> {
        (self.text.as_bytes().get(self.at) == Some(&byte)).then(|| self.at += 1)
    }

    fn key(&mut self) -> Option<&'a str> {
        let key = self.plain_string()?;
        self.take(b':').map(|()| key)
    }

    fn items(&mut self, open: u8, close: u8, read: &mut dyn FnMut(&mut Self) -> Option<Retention>) -> Option<()> {
        self.take(open)?;
        if self.take(close).is_some() {
            return Some(());
        }
        loop {
            let start = self.at;
            let copied = self.copied;
            let kept = self.kept.len();
            let retention = read(self)?;
            let is_last = self.take(b',').is_none();
            if retention == Retention::Omit {
                // Parts of the item may have been copied for an omission inside of it.
                self.kept.truncate(kept);
                self.kept.reserve(self.text.len() - copied);
                self.kept.push_str(self.text.get(copied..start)?);
                if is_last && self.kept.ends_with(',') {
                    self.kept.pop();
                }
                self.copied = self.at;
            }
            if is_last {
                return self.take(close);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn values_end_where_they_do_at_each_alignment() {
        let texts =
            ["", "}", "]{[", "\"", "\\", "\\\"}", "é", "a string that is longer than six words of eight bytes\\"];
        for (text, padding) in texts.into_iter().flat_map(|text| (0..70).map(move |padding| (text, padding))) {
            let key = "x".repeat(padding);
            let nested = json!({&key: text, "y": [[], {}, [[[[[[[[[text]]]]]]]]], {text: [1, null]}], "z": text});
            for value in [json!(key.clone() + text), json!([key, text]), json!(padding), nested] {
                let whole = format!("{value},\"a\":{{}}}}}}]]");
                let end = value.to_string().len();
                assert_eq!(value_end(whole.as_bytes(), 0), Some(end), "{whole}");
                if value.is_array() || value.is_object() {
                    assert_eq!(container_end_by_words(whole.as_bytes(), 0), Some(end), "{whole}");
                }
                if !value.is_number() {
                    assert!((0..end).all(|cut| value_end(&whole.as_bytes()[..cut], 0).is_none()), "{whole}");
                }
            }
        }
    }

    #[test]
    fn any_members_and_elements_can_be_omitted() {
        for chosen in 0..64 {
            let retention = |at: usize| if (chosen >> at) & 1 == 0 { Retention::Keep } else { Retention::Omit };
            let mut wanted = json!({"0": "a,", "1": [3, 4, 5], "2": {"b": 1}});
            let text = wanted.to_string();
            let mut cursor = Cursor::new(&text);
            let read = cursor.members(|key, cursor| {
                match key {
                    "1" => cursor.elements(|cursor| Some(retention(cursor.value()?.parse().ok()?)))?,
                    _ => cursor.value().map(drop)?,
                }
                Some(retention(key.parse().ok()?))
            });
            assert!(read.is_some() && cursor.is_at_end());
            let is_kept = |number: &str| retention(number.parse().unwrap()) == Retention::Keep;
            wanted["1"].as_array_mut().unwrap().retain(|element| is_kept(&element.to_string()));
            wanted.as_object_mut().unwrap().retain(|key, _| is_kept(key));
            assert_eq!(cursor.into_kept().parse::<Value>().unwrap(), wanted);
        }
    }

    #[test]
    fn unusual_text_is_left_to_a_full_parser() {
        let name = |text| {
            let mut cursor = Cursor::new(text);
            cursor.enter("name").and_then(|()| cursor.plain_string())
        };
        assert_eq!(name(r#"{"a":{"name":"x"},"name":"é"}"#), Some("é"));
        for text in [r#"{"name": "a"}"#, r#"{"name":"\n"}"#, r#"{"\u0061":1,"name":"a"}"#, r#"{"name":1}"#, "{}"] {
            assert_eq!(name(text), None, "{text}");
        }
    }
}
