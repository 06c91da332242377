//! Writes the protobuf form of an object in one pass over its JSON text, without a tree in between.
//!
//! Fields come out in the order of the text. A field that the type lacks is left out, and a value of another type
//! than its field has becomes the zero value.

use std::borrow::Cow;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_common::json::{string_end, value_end};
use kelson_wire::kube::timestamp;

use super::alternative::{Alternative, schema_type};
use super::writer::{bytes, double, nested, number};
use super::{NUMBERS, Numbers, Slot};
use crate::schema::{self, Shape, Type};

/// Structures below each other at most. It exceeds the depth of all text that the JSON parser reads.
const MAX_DEPTH: usize = 128;

/// Where a field of a structure goes.
#[derive(Clone)]
struct Place {
    /// The numbers of the messages around the field that JSON does not show, outermost first. Each field gets its
    /// own occurrence of them, since decoders merge the occurrences of a message.
    inline: Vec<u32>,
    number: u32,
    alternative: Option<Alternative>,
}

/// By the index of the type and the position of the field. `apiVersion` and `kind` have no place.
static PLACES: LazyLock<Vec<Vec<Option<Place>>>> = LazyLock::new(|| {
    let places_of = |ty: &'static Type| {
        let mut places = vec![None; ty.fields.len()];
        if let Some(numbers) = NUMBERS.get(&(ty.package().alias, ty.name)) {
            add_places(ty, numbers, &[], &mut places);
        }
        places
    };
    schema::types().iter().map(places_of).collect()
});

fn add_places(ty: &Type, numbers: &Numbers, inline: &[u32], places: &mut [Option<Place>]) {
    for (&number, slot) in numbers {
        let (field, alternative) = match slot {
            Slot::Field(field) => (field, None),
            Slot::Schema(field, alternative) => (field, Some(*alternative)),
            Slot::Inline(inner) => {
                add_places(ty, inner, &[inline, &[number]].concat(), places);
                continue;
            }
        };
        if let Some(position) = ty.position(field.name) {
            places[position] = Some(Place { inline: inline.to_vec(), number, alternative });
        }
    }
}

/// Appends the fields of an object. `None` if the text is malformed; a part of them may have been appended then.
pub(super) fn transcode(text: &[u8], ty: &'static Type, to: &mut Vec<u8>) -> Option<()> {
    Source { text: str::from_utf8(text).ok()?, at: 0, depth: 0 }.structure(ty, to)
}

/// A position in JSON text. Each method reads one value, and returns `None` if the text is malformed.
struct Source<'a> {
    text: &'a str,
    at: usize,
    /// Number of the structures that have begun and not ended.
    depth: usize,
}

impl<'a> Source<'a> {
    fn structure(&mut self, ty: &'static Type, to: &mut Vec<u8>) -> Option<()> {
        if self.depth == MAX_DEPTH {
            return None;
        }
        let places = &PLACES[ty.index];

        self.depth += 1;
        self.members(|source, name| {
            let known = ty.position(name).and_then(|at| Some((places[at].as_ref()?, &ty.fields[at].shape)));
            match known {
                Some((place, shape)) if source.peek()? != b'n' => source.field(place, &place.inline, shape, to),
                _ => source.raw().map(drop),
            }
        })?;
        self.depth -= 1;
        Some(())
    }

    /// `inline`: the messages around the field that have not yet begun.
    fn field(&mut self, place: &Place, inline: &[u32], shape: &Shape, to: &mut Vec<u8>) -> Option<()> {
        if let Some((outer, inner)) = inline.split_first() {
            return nested(*outer, to, |to| self.field(place, inner, shape, to));
        }
        match (place.alternative, shape, self.peek()?) {
            (Some(alternative), ..) => nested(place.number, to, |to| self.schema_or(alternative, to)),
            (_, Shape::List(item), b'[') => self.elements(|source| source.value(place.number, item, to)),
            (_, Shape::Map(item), b'{') => self.members(|source, name| {
                nested(place.number, to, |to| {
                    bytes(1, name.as_bytes(), to);
                    source.value(2, item, to)
                })
            }),
            _ => self.value(place.number, shape, to),
        }
    }

    /// A single value.
    fn value(&mut self, field: u32, shape: &Shape, to: &mut Vec<u8>) -> Option<()> {
        match shape {
            Shape::String(_) => bytes(field, self.string()?.as_bytes(), to),
            Shape::Bool => number(field, i64::from(self.raw()? == "true"), to),
            Shape::Int32 | Shape::Int64 => number(field, self.raw()?.parse().unwrap_or_default(), to),
            Shape::Float64 => double(field, self.raw()?.parse().unwrap_or_default(), to),
            Shape::Bytes => bytes(field, &STANDARD.decode(self.string()?.as_bytes()).unwrap_or_default(), to),
            Shape::Time | Shape::MicroTime => {
                let time = timestamp::parse(&self.string()?).map(timestamp::to_unix);
                nested(field, to, |to| {
                    if let Some((seconds, nanos)) = time {
                        number(1, seconds, to);
                        number(2, i64::from(nanos), to);
                    }
                });
            }
            Shape::Quantity => nested(field, to, |to| self.string().map(|text| bytes(1, text.as_bytes(), to)))?,
            Shape::IntOrString => nested(field, to, |to| self.int_or_string(to))?,
            // `RawExtension` and `FieldsV1`: JSON text in field 1.
            Shape::Any => nested(field, to, |to| self.raw().map(|text| bytes(1, text.as_bytes(), to)))?,
            // A list as the value of a map is a message with the elements in field 1.
            Shape::List(item) => nested(field, to, |to| self.elements(|source| source.value(1, item, to)))?,
            Shape::Map(_) => self.raw().map(drop)?,
            Shape::Struct(_) => nested(field, to, |to| self.structure(shape.structure()?, to))?,
        }
        Some(())
    }

    fn int_or_string(&mut self, to: &mut Vec<u8>) -> Option<()> {
        let is_string = self.peek()? == b'"';
        let text = if is_string { self.string()? } else { self.raw()?.into() };
        match text.parse().ok().filter(|_| !is_string) {
            Some(integer) => {
                number(1, 0, to);
                number(2, integer, to);
            }
            None => {
                number(1, 1, to);
                bytes(3, if is_string { text.as_bytes() } else { b"" }, to);
            }
        }
        Some(())
    }

    fn schema_or(&mut self, alternative: Alternative, to: &mut Vec<u8>) -> Option<()> {
        let ty = schema_type()?;
        match (alternative, self.peek()?) {
            (Alternative::Bool, b't' | b'f') => self.value(1, &Shape::Bool, to),
            (Alternative::Bool, _) => {
                number(1, 1, to);
                nested(2, to, |to| self.structure(ty, to))
            }
            (Alternative::Array, b'[') => self.elements(|source| nested(2, to, |to| source.structure(ty, to))),
            (Alternative::Array, _) => nested(1, to, |to| self.structure(ty, to)),
        }
    }

    /// Calls `read` at the value of each member. A value that is no object has none.
    fn members(&mut self, mut read: impl FnMut(&mut Self, &str) -> Option<()>) -> Option<()> {
        self.items(b'{', b'}', |source| {
            let name = source.string()?;
            source.take(b':').then_some(())?;
            read(source, &name)
        })
    }

    /// Calls `read` at each element. A value that is no array has none.
    fn elements(&mut self, read: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.items(b'[', b']', read)
    }

    fn items(&mut self, open: u8, close: u8, mut read: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        if !self.take(open) {
            return self.raw().map(drop);
        }
        if self.take(close) {
            return Some(());
        }
        loop {
            read(self)?;
            if !self.take(b',') {
                return self.take(close).then_some(());
            }
        }
    }

    /// The content of a string; empty for any other value.
    fn string(&mut self) -> Option<Cow<'a, str>> {
        if self.peek()? != b'"' {
            return self.raw().map(|_| "".into());
        }
        let start = self.at;
        self.at = string_end(self.text.as_bytes(), start)?;
        let content = self.text.get(start + 1..self.at - 1)?;

        // A fold has no early exit, so the compiler compares many bytes at once.
        if content.bytes().fold(false, |has_escape, byte| has_escape | (byte == b'\\')) {
            return serde_json::from_str(self.text.get(start..self.at)?).ok().map(Cow::Owned);
        }
        Some(content.into())
    }

    /// The text of any value.
    fn raw(&mut self) -> Option<&'a str> {
        self.peek()?;
        let start = self.at;
        self.at = value_end(self.text.as_bytes(), start)?;
        self.text.get(start..self.at).filter(|raw| !raw.is_empty())
    }

    /// Moves past the next byte that is no white space, if it is `wanted`.
    fn take(&mut self, wanted: u8) -> bool {
        let is_next = self.peek() == Some(wanted);
        self.at += usize::from(is_next);
        is_next
    }

    /// Moves to the next byte that is no white space, and returns it.
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.at)? {
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }
}
