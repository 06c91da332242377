//! The size and the text of a value. The text is what `serde_json` writes.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::Ordering;

use crate::{Number, Value};

/// Bytes from which a shared node keeps its text. Shorter ones are written faster than their copies are found.
pub(crate) const MIN_KEPT_TEXT: usize = 96;
/// Levels of a node that keeps its text at most. Each level can repeat the text below it.
const MAX_KEPT_DEPTH: u8 = 16;

/// The measures of a value. They stop at the largest number of their types.
#[derive(Clone, Copy)]
struct Size {
    /// Of its text, in bytes.
    length: u32,
    /// The value itself and all values in it.
    values: u16,
    /// Levels of collections.
    depth: u8,
    /// Whether one of its own keys or strings needs an escape. Nested collections have their own flag.
    has_escapes: bool,
}

impl Size {
    fn pack(self) -> u64 {
        let flags = (u64::from(self.depth) << 8) | u64::from(self.has_escapes);
        (u64::from(self.length) << 32) | (u64::from(self.values) << 16) | flags
    }

    #[inline]
    fn unpack(word: u64) -> Size {
        let [values, flags] = [(word >> 16) as u16, word as u16];
        Size { length: (word >> 32) as u32, values, depth: (flags >> 8) as u8, has_escapes: flags & 1 != 0 }
    }

    #[inline]
    fn of_scalar(length: usize, has_escapes: bool) -> Size {
        Size { length: u32::try_from(length).unwrap_or(u32::MAX), values: 1, depth: 0, has_escapes }
    }

    #[inline]
    fn of_string(text: &str) -> Size {
        if plain_length(text.as_bytes()) == text.len() {
            return Size::of_scalar(text.len() + 2, false);
        }
        let added = |byte| escape(byte).map_or(0, |letter| if letter == b'u' { 5 } else { 1 });
        Size::of_scalar(text.len() + 2 + text.bytes().map(added).sum::<usize>(), true)
    }

    /// Counts a key or a value, with the colon, comma or bracket after it.
    #[inline]
    fn add(&mut self, part: Size) {
        self.length = self.length.saturating_add(part.length).saturating_add(1);
        self.values = self.values.saturating_add(part.values);
        self.depth = self.depth.max(part.depth.saturating_add(1));
        self.has_escapes |= part.has_escapes && part.depth == 0;
    }
}

impl Value {
    #[inline]
    fn size(&self) -> Size {
        match self {
            Value::Null | Value::Bool(true) => Size::of_scalar(4, false),
            Value::Bool(false) => Size::of_scalar(5, false),
            Value::Number(number) => Size::of_scalar(with_digits(number, str::len), false),
            Value::String(text) => Size::of_string(text),
            Value::Array(_) | Value::Object(_) => match self.memo().map(|memo| memo.size.load(Ordering::Relaxed)) {
                Some(word @ 1..) => Size::unpack(word),
                _ => self.measure(),
            },
        }
    }

    fn measure(&self) -> Size {
        let mut size = Size { length: 1, values: 1, depth: 1, has_escapes: false };
        if let Value::Object(members) = self {
            for (key, value) in members {
                size.add(Size { values: 0, ..Size::of_string(key) });
                size.add(value.size());
            }
        } else if let Value::Array(items) = self {
            items.iter().for_each(|item| size.add(item.size()));
        }
        size.length = size.length.max(2);
        if let Some(memo) = self.memo() {
            memo.size.store(size.pack(), Ordering::Relaxed);
        }
        size
    }

    /// The length of its text in bytes, up to 4 GiB.
    pub fn text_length(&self) -> usize {
        self.size().length as usize
    }

    /// The levels of objects and arrays in it, up to 255; 0 for a scalar.
    pub fn depth(&self) -> usize {
        self.size().depth.into()
    }

    /// The number of values in it, with itself. `None` for 65,535 and more.
    pub fn value_count(&self) -> Option<usize> {
        Some(self.size().values).filter(|count| *count < u16::MAX).map(usize::from)
    }

    /// Where in its text the member at a path of keys is.
    pub fn locate<K: AsRef<str>>(&self, path: &[K]) -> Option<Range<usize>> {
        let mut start = 0;
        let mut value = self;
        for wanted in path {
            let members = value.as_object()?;
            value = members.get(wanted.as_ref())?;
            for (key, member) in members {
                start += 1 + Size::of_string(key).length as usize + 1;
                if std::ptr::eq(member, value) {
                    break;
                }
                start += member.text_length();
            }
        }
        Some(start..start + value.text_length())
    }

    /// Its text, without white space.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut text = Vec::with_capacity(self.text_length());
        self.write(&mut text);
        text
    }

    /// Appends its text. The shared nodes in it keep theirs for the next time.
    pub fn write(&self, to: &mut Vec<u8>) {
        to.reserve(self.text_length());
        if self.memo().is_some() {
            write_collection(self, false, to)
        } else {
            write(self, true, to)
        };
    }

    /// Makes this node keep its text.
    pub(crate) fn keep_text(&self) {
        if let Some(memo) = self.memo().filter(|_| self.size().depth <= MAX_KEPT_DEPTH) {
            memo.set_text(&self.to_bytes());
        }
    }
}

/// Returns how many of the bytes a node has kept.
#[inline]
fn write(value: &Value, may_need_escapes: bool, to: &mut Vec<u8>) -> usize {
    match value {
        Value::Null => to.extend_from_slice(b"null"),
        Value::Bool(true) => to.extend_from_slice(b"true"),
        Value::Bool(false) => to.extend_from_slice(b"false"),
        Value::Number(number) => with_digits(number, |digits| to.extend_from_slice(digits.as_bytes())),
        Value::String(text) => write_string(text, may_need_escapes, to),
        Value::Array(_) | Value::Object(_) => return write_collection(value, true, to),
    }
    0
}

fn write_collection(value: &Value, may_keep: bool, to: &mut Vec<u8>) -> usize {
    let memo = value.memo();
    if let Some(text) = memo.and_then(|memo| memo.text()) {
        to.extend_from_slice(text);
        return text.len();
    }
    let size = value.size();
    let start = to.len();
    let mut kept = 0;
    if let Value::Object(members) = value {
        for (key, member) in members {
            to.push(b',');
            write_string(key, size.has_escapes, to);
            to.push(b':');
            kept += write(member, size.has_escapes, to);
        }
    } else if let Value::Array(items) = value {
        for item in items {
            to.push(b',');
            kept += write(item, size.has_escapes, to);
        }
    }
    let [open, close] = if value.is_object() { *b"{}" } else { *b"[]" };
    match to.get_mut(start) {
        Some(comma) => *comma = open,
        None => to.push(open),
    }
    to.push(close);

    // A node whose parts keep most of its text does not keep it again.
    let text = &to[start..];
    let is_worth_keeping = text.len() >= MIN_KEPT_TEXT && 2 * kept < text.len() && size.depth <= MAX_KEPT_DEPTH;
    match memo.filter(|_| may_keep && is_worth_keeping && value.is_shared()) {
        Some(memo) => {
            memo.set_text(text);
            text.len()
        }
        None => kept,
    }
}

#[inline]
fn write_string(text: &str, may_need_escapes: bool, to: &mut Vec<u8>) {
    to.push(b'"');
    if may_need_escapes {
        write_escaped(text.as_bytes(), to)
    } else {
        to.extend_from_slice(text.as_bytes())
    }
    to.push(b'"');
}

fn write_escaped(mut rest: &[u8], to: &mut Vec<u8>) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    loop {
        let (plain, special) = rest.split_at(plain_length(rest));
        to.extend_from_slice(plain);
        let Some((&byte, after)) = special.split_first() else { return };
        let letter = escape(byte).unwrap_or(b'u');
        to.extend_from_slice(&[b'\\', letter]);
        if letter == b'u' {
            to.extend_from_slice(&[b'0', b'0', HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]]);
        }
        rest = after;
    }
}

/// The character after the backslash, if a byte needs an escape.
#[inline]
fn escape(byte: u8) -> Option<u8> {
    Some(match byte {
        b'"' | b'\\' => byte,
        8 => b'b',
        b'\t' => b't',
        b'\n' => b'n',
        12 => b'f',
        b'\r' => b'r',
        ..b' ' => b'u',
        _ => return None,
    })
}

/// The number of bytes before the first quote, backslash or control character. It reads eight bytes at a time.
#[inline]
pub(crate) fn plain_length(text: &[u8]) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    // A borrow can set further bits, but only above the first byte that is less.
    let less = |word: u64, bound: u8| word.wrapping_sub(ONES * u64::from(bound)) & !word & (ONES << 7);
    let equal = |word: u64, byte: u8| less(word ^ (ONES * u64::from(byte)), 1);
    let first_in = |bytes: &[u8; 8]| {
        let word = u64::from_le_bytes(*bytes);
        let found = less(word, b' ') | equal(word, b'"') | equal(word, b'\\');
        (found != 0).then(|| found.trailing_zeros() as usize / 8)
    };

    for (number, word) in text.as_chunks().0.iter().enumerate() {
        if let Some(at) = first_in(word) {
            return 8 * number + at;
        }
    }
    match text.last_chunk() {
        Some(last) => first_in(last).map_or(text.len(), |at| text.len() - 8 + at),
        None => text.iter().position(|byte| matches!(byte, ..b' ' | b'"' | b'\\')).unwrap_or(text.len()),
    }
}

fn with_digits<T>(number: &Number, read: impl FnOnce(&str) -> T) -> T {
    match number.as_i64() {
        Some(integer) => read(itoa::Buffer::new().format(integer)),
        None => read(&number.to_string()),
    }
}

/// `{:#}` indents the text.
impl fmt::Display for Value {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = if formatter.alternate() { serde_json::to_vec_pretty(self).ok() } else { Some(self.to_bytes()) };
        formatter.write_str(std::str::from_utf8(&text.ok_or(fmt::Error)?).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}
