//! Reads JSON text beside a similar value, whose equal parts the result shares.

use std::borrow::Cow;

use crate::encode::{MIN_KEPT_TEXT, plain_length};
use crate::{Map, Text, Value};

/// Levels of objects and arrays at most, as in `serde_json`.
const MAX_DEPTH: usize = 127;

/// Parses a text. Of members with equal keys, the last one counts.
///
/// # Errors
/// Those of `serde_json`.
pub fn parse(text: &[u8]) -> serde_json::Result<Value> {
    parse_beside(text, &Value::Null)
}

/// [`parse`] that takes each part from `model` that is equal and at the same path. The model changes nothing about the
/// result, only what it costs.
///
/// # Errors
/// Those of `serde_json`.
pub fn parse_beside(text: &[u8], model: &Value) -> serde_json::Result<Value> {
    parse_regular(text, model).map_or_else(|| serde_json::from_slice(text), Ok)
}

/// [`parse_beside`] that returns `None` for malformed text, and for text that repeats a key.
pub fn parse_regular(text: &[u8], model: &Value) -> Option<Value> {
    let text = std::str::from_utf8(text).ok()?;
    let mut parser = Parser { text, at: 0, kept: 0, members: Vec::with_capacity(64), items: Vec::new() };
    let value = parser.value(model, 0)?;
    parser.peek().is_none().then_some(value)
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    /// Bytes so far whose text a node of the model keeps.
    kept: usize,
    /// The parts of all open objects and arrays, so that each node is allocated once, in its final size.
    members: Vec<(Text, Value)>,
    items: Vec<Value>,
}

impl<'a> Parser<'a> {
    #[inline]
    fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.at..]
    }

    /// The next byte after white space.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.at)? {
                b' ' | b'\n' | b'\r' | b'\t' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    #[inline]
    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    /// `depth` is the number of collections around the value.
    #[inline]
    fn value(&mut self, model: &Value, depth: usize) -> Option<Value> {
        match self.peek()? {
            b'"' => {
                let text = self.string()?;
                Some(if model.as_str() == Some(&text) { model.clone() } else { Value::String(Text::from(&*text)) })
            }
            b'{' | b'[' => self.collection(model, depth),
            b't' => self.word("true", Value::Bool(true)),
            b'f' => self.word("false", Value::Bool(false)),
            b'n' => self.word("null", Value::Null),
            _ => self.number(),
        }
    }

    fn word(&mut self, word: &str, value: Value) -> Option<Value> {
        self.rest().starts_with(word.as_bytes()).then(|| self.at += word.len())?;
        Some(value)
    }

    fn number(&mut self) -> Option<Value> {
        let rest = self.rest();
        let length = rest.iter().take_while(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E'));
        let digits = self.text.get(self.at..self.at + length.count())?;
        self.at += digits.len();
        let is_plain = digits == "0" || digits.starts_with(|first| matches!(first, '1'..='9'));
        match digits.parse::<u64>() {
            Ok(integer) if is_plain => Some(integer.into()),
            _ => digits.parse().ok().map(Value::Number),
        }
    }

    /// Reads the string whose quote is next.
    #[inline]
    fn string(&mut self) -> Option<Cow<'a, str>> {
        let start = self.at + 1;
        let end = start + plain_length(self.text.as_bytes().get(start..)?);
        if self.text.as_bytes().get(end) != Some(&b'"') {
            return self.escaped_string().map(Cow::Owned);
        }
        self.at = end + 1;
        self.text.get(start..end).map(Cow::Borrowed)
    }

    fn escaped_string(&mut self) -> Option<String> {
        let quote = self.at;
        let mut content = String::with_capacity(32);
        // Keys in `managedFields` have quotes. All rarer escapes are left to `serde_json`.
        let mut is_simple = true;
        self.at += 1;
        loop {
            let length = plain_length(self.rest());
            content.push_str(self.text.get(self.at..self.at + length)?);
            self.at += length;
            match *self.rest() {
                [b'"', ..] => break,
                [b'\\', byte @ (b'"' | b'\\'), ..] => content.push(byte.into()),
                [b'\\', b'n', ..] => content.push('\n'),
                [b'\\', _, ..] => is_simple = false,
                _ => return None,
            }
            self.at += 2;
        }
        self.at += 1;
        if is_simple { Some(content) } else { serde_json::from_str(self.text.get(quote..self.at)?).ok() }
    }

    fn collection(&mut self, model: &Value, depth: usize) -> Option<Value> {
        if let Some(text) = model.memo().and_then(|memo| memo.text())
            && self.rest().starts_with(text)
            && depth + model.depth() <= MAX_DEPTH
        {
            self.at += text.len();
            self.kept += text.len();
            return Some(model.clone());
        }
        if depth >= MAX_DEPTH {
            return None;
        }
        let (start, kept) = (self.at, self.kept);
        let is_object = self.rest().starts_with(b"{");
        self.at += 1;
        let value = if is_object { self.object(model, depth + 1)? } else { self.array(model, depth + 1)? };

        // The next text that has this part is only compared with it.
        let length = self.at - start;
        if length >= 2 * MIN_KEPT_TEXT && value.is_same(model) && 2 * (self.kept - kept) < length {
            model.keep_text();
            self.kept = kept + length;
        }
        Some(value)
    }

    fn object(&mut self, model: &Value, depth: usize) -> Option<Value> {
        let first = self.members.len();
        let known = model.as_object();
        let (mut is_equal, mut is_sorted) = (true, true);
        let mut is_open = !self.take(b'}');
        while is_open {
            (self.peek()? == b'"').then_some(())?;
            let name = self.string()?;
            self.take(b':').then_some(())?;
            let counterpart = known.and_then(|known| known.get_key_value(&name));
            let value = self.value(counterpart.map_or(&Value::Null, |(_, value)| value), depth)?;
            is_equal &= counterpart.is_some_and(|(_, known)| known.is_same(&value));
            is_sorted &= self.members[first..].last().is_none_or(|(last, _)| last.as_str() < &*name);
            self.members.push((counterpart.map_or_else(|| Text::from(&*name), |(key, _)| key.clone()), value));
            is_open = self.continues(b'}')?;
        }

        let members = &mut self.members[first..];
        if !is_sorted {
            members.sort_unstable_by(|left, right| left.0.cmp(&right.0));
            members.is_sorted_by(|left, right| left.0 < right.0).then_some(())?;
        }
        if is_equal && known.is_some_and(|known| known.len() == members.len()) {
            self.members.truncate(first);
            return Some(model.clone());
        }
        Some(Value::Object(Map::of_sorted(self.members.drain(first..).collect())))
    }

    fn array(&mut self, model: &Value, depth: usize) -> Option<Value> {
        let first = self.items.len();
        let mut is_open = !self.take(b']');
        while is_open {
            let value = self.value(&model[self.items.len() - first], depth)?;
            self.items.push(value);
            is_open = self.continues(b']')?;
        }

        let items = &self.items[first..];
        let is_equal = |known: &Vec<Value>| known.iter().zip(items).all(|(known, item)| known.is_same(item));
        if model.as_array().is_some_and(|known| known.len() == items.len() && is_equal(known)) {
            self.items.truncate(first);
            return Some(model.clone());
        }
        Some(Value::Array(self.items.drain(first..).collect()))
    }

    /// Reads a comma, or the end of a collection.
    #[inline]
    fn continues(&mut self, end: u8) -> Option<bool> {
        let next = self.peek()?;
        self.at += 1;
        (next == b',' || next == end).then_some(next == b',')
    }
}
