//! Small objects in their normal form, read from JSON text in one pass and without a copy of any name or value.
//!
//! The reader accepts only text that [`crate::validate::decode`] accepts without a finding, and in which each scalar is
//! spelt as it is stored. The result is that of the decoder. It has no defaults.

use kelson_wire::kube::timestamp;

use crate::json_scan;
use crate::schema::{Field, Shape, Type};

/// Levels of structures at most. Some types contain themselves.
const MAX_DEPTH: usize = 8;
/// Digits of a number at most. It then fits each integer type.
const MAX_DIGITS: usize = 9;

/// A structure that refers to the text that it was read from.
#[derive(Debug)]
pub struct FlatObject<'a> {
    ty: &'static Type,
    /// Ordered by their positions in the fields of the type, which is the order of their names.
    members: Vec<(usize, FlatValue<'a>)>,
}

/// The value of a field.
#[derive(Debug, PartialEq)]
pub enum FlatValue<'a> {
    /// The JSON text of a string, a time or an integer.
    Scalar(&'a str),
    Structure(FlatObject<'a>),
    /// The text of a list or a map. It is not checked, and may be malformed.
    Unread(&'a str),
}

impl PartialEq for FlatObject<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.members == other.members
    }
}

impl<'a> FlatObject<'a> {
    /// Reads an object without white space between its tokens. `None` for any text that needs the decoder.
    pub fn read(text: &'a str, ty: &'static Type) -> Option<FlatObject<'a>> {
        // Go's encoder ends an object with a line feed.
        let mut rest = text.strip_suffix('\n').unwrap_or(text);
        FlatObject::read_from(&mut rest, ty, MAX_DEPTH).filter(|_| rest.is_empty())
    }

    fn read_from(rest: &mut &'a str, ty: &'static Type, levels: usize) -> Option<FlatObject<'a>> {
        let levels = levels.checked_sub(1)?;
        let mut seen = 0u64;
        let mut object = FlatObject { ty, members: Vec::with_capacity(ty.fields.len()) };
        *rest = rest.strip_prefix('{')?;
        while !rest.starts_with('}') {
            *rest = rest.strip_prefix(if seen == 0 { "" } else { "," })?;
            let name = take(rest, string_length(rest)?)?;
            let position = ty.position(&name[1..name.len() - 1]).filter(|position| seen & (1 << position) == 0)?;
            seen |= 1 << position;
            *rest = rest.strip_prefix(':')?;
            if let Some(after) = rest.strip_prefix("null") {
                *rest = after;
                continue;
            }
            let field = &ty.fields[position];
            let value = read_value(rest, &field.shape, levels)?;
            if field.keep || field.optional || !matches!(value, FlatValue::Scalar("\"\"" | "0")) {
                object.insert(position, value);
            }
        }
        *rest = &rest[1..];
        for &position in &ty.fills {
            if object.place(position).is_err() {
                let shape = &ty.fields[position].shape;
                let mut zero = match shape {
                    Shape::String(_) => "\"\"",
                    Shape::Int32 | Shape::Int64 => "0",
                    Shape::Struct(_) => "{}",
                    _ => return None,
                };
                object.insert(position, read_value(&mut zero, shape, levels)?);
            }
        }
        Some(object)
    }

    fn place(&self, position: usize) -> Result<usize, usize> {
        self.members.binary_search_by_key(&position, |(own, _)| *own)
    }

    fn insert(&mut self, position: usize, value: FlatValue<'a>) {
        match self.place(position) {
            Ok(at) => self.members[at].1 = value,
            Err(at) => self.members.insert(at, (position, value)),
        }
    }

    /// The fields that have a value, in the order of their names.
    pub fn members(&self) -> impl Iterator<Item = (&'static Field, &FlatValue<'a>)> {
        let fields = &self.ty.fields;
        self.members.iter().map(move |(position, value)| (&fields[*position], value))
    }

    pub fn get(&self, name: &str) -> Option<&FlatValue<'a>> {
        Some(&self.members[self.place(self.ty.position(name)?).ok()?].1)
    }

    /// A string as it stands between its quotes; empty if the field is absent or no string.
    pub fn text(&self, name: &str) -> &'a str {
        match self.get(name) {
            Some(FlatValue::Scalar(text)) => text.strip_prefix('"').and_then(|text| text.strip_suffix('"')),
            _ => None,
        }
        .unwrap_or_default()
    }

    pub fn structure(&self, name: &str) -> Option<&FlatObject<'a>> {
        match self.get(name)? {
            FlatValue::Structure(object) => Some(object),
            _ => None,
        }
    }

    pub fn structure_mut(&mut self, name: &str) -> Option<&mut FlatObject<'a>> {
        let at = self.place(self.ty.position(name)?).ok()?;
        match &mut self.members[at].1 {
            FlatValue::Structure(object) => Some(object),
            _ => None,
        }
    }

    /// Gives a field a value. `None` if the type has no such field.
    pub fn set(&mut self, name: &str, value: FlatValue<'a>) -> Option<()> {
        self.insert(self.ty.position(name)?, value);
        Some(())
    }

    pub fn remove(&mut self, name: &str) -> Option<FlatValue<'a>> {
        let at = self.place(self.ty.position(name)?).ok()?;
        Some(self.members.remove(at).1)
    }

    /// Appends the text that a tree of the same object has.
    pub fn write(&self, to: &mut String) {
        to.push('{');
        for (number, (field, value)) in self.members().enumerate() {
            to.push_str(if number == 0 { "\"" } else { ",\"" });
            to.push_str(field.name);
            to.push_str("\":");
            match value {
                FlatValue::Scalar(text) | FlatValue::Unread(text) => to.push_str(text),
                FlatValue::Structure(object) => object.write(to),
            }
        }
        to.push('}');
    }
}

fn read_value<'a>(rest: &mut &'a str, shape: &Shape, levels: usize) -> Option<FlatValue<'a>> {
    let length = match shape {
        Shape::String(_) => string_length(rest)?,
        Shape::Time | Shape::MicroTime => {
            let is_normal = |length: &usize| timestamp::is_normal(&rest[1..length - 1], *shape == Shape::MicroTime);
            string_length(rest).filter(is_normal)?
        }
        Shape::Int32 | Shape::Int64 if rest.starts_with('0') => 1,
        Shape::Int32 | Shape::Int64 => Some(rest.bytes().take_while(u8::is_ascii_digit).count())
            .filter(|count| (1..=MAX_DIGITS).contains(count))?,
        Shape::Struct(_) => return FlatObject::read_from(rest, shape.structure()?, levels).map(FlatValue::Structure),
        Shape::List(_) | Shape::Map(_) => {
            return take(rest, json_scan::value_end(rest.as_bytes(), 0)?).map(FlatValue::Unread);
        }
        _ => return None,
    };
    take(rest, length).map(FlatValue::Scalar)
}

fn take<'a>(rest: &mut &'a str, length: usize) -> Option<&'a str> {
    let taken;
    (taken, *rest) = rest.split_at_checked(length)?;
    Some(taken)
}

/// The length of the string at the start of a text, with its quotes. `None` if the encoder would spell it otherwise.
fn string_length(text: &str) -> Option<usize> {
    let bytes = text.as_bytes().strip_prefix(b"\"")?;
    let mut at = 0;
    loop {
        at += bytes.get(at..)?.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?;
        match bytes[at..] {
            [b'"', ..] => return Some(at + 2),
            [b'\\', b'"' | b'\\' | b'n' | b'r' | b't', ..] => at += 2,
            _ => return None,
        }
    }
}

/// Checks that the reader refuses a text, or has the result of the decoder. Returns whether it compared them.
///
/// # Panics
/// If they differ. For tests and the fuzz target.
#[doc(hidden)]
pub fn check_against_decoder(text: &str, ty: &'static Type) -> bool {
    fn is_read(object: &FlatObject<'_>) -> bool {
        object.members().all(|(_, value)| match value {
            FlatValue::Scalar(_) => true,
            FlatValue::Structure(object) => is_read(object),
            FlatValue::Unread(_) => false,
        })
    }
    let Some(object) = FlatObject::read(text, ty).filter(is_read) else { return false };
    let mut written = String::new();
    object.write(&mut written);
    let decoded = crate::validate::parse_strict(text.as_bytes()).ok().and_then(|(mut tree, duplicates)| {
        let findings = crate::validate::decode_written(&mut tree, &kelson_tree::Value::Null, ty).ok()?;
        (duplicates.is_empty() && findings.unknown.is_empty()).then(|| tree.to_string())
    });
    assert_eq!(Some(written), decoded, "{text}");
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::kind;

    const EVENT: &str = concat!(
        r#"{"kind":"Event","metadata":{"name":"a.1","creationTimestamp":null,"generation":0},"count":10,"#,
        r#""source":{"host":""},"message":"é \"a\"\n","lastTimestamp":"2024-02-29T23:59:50Z","series":{"count":0}}"#,
    );
    const LEASE: &str =
        r#"{"spec":{"holderIdentity":"","leaseTransitions":0,"renewTime":"2026-12-31T00:00:00.000010Z"}}"#;

    #[test]
    fn each_changed_text_is_refused_or_read_as_the_decoder_does() {
        let repeated = [r#""count":1,"#, r#""kind":null,"#, r#""x":1,"#, "null", "\\u0041", "9999999999", "\"\""];
        let noise = ["", " ", "\n", "0", "3", "6", "-", ".", ",", "\"", "\\", "/", "}", "é"];
        for (text, ty) in [(EVENT, kind("", "v1", "Event")), (LEASE, kind("coordination.k8s.io", "v1", "Lease"))] {
            let ty = ty.unwrap();
            assert!(check_against_decoder(text, ty) && check_against_decoder("{}\n", ty));
            for (at, character) in text.char_indices() {
                for added in noise.iter().chain(&repeated) {
                    for end in [at, at + character.len_utf8()] {
                        check_against_decoder(&[&text[..at], added, &text[end..]].concat(), ty);
                    }
                }
            }
        }
    }
}
