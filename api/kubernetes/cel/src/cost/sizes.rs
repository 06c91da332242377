//! How large the values of a schema can be, from which the cost of an expression is estimated.
//!
//! A list or text without a bound is as long as a request allows, with elements in their shortest form.

use std::collections::HashMap;

use crate::schema::{self, SchemaKind, ValueSchema};
use crate::types::escape;

/// Longest request that estimates assume, in bytes. It stays the same if the server accepts other sizes, so that a
/// definition is valid everywhere.
const MAX_REQUEST: u64 = 3 * 1024 * 1024;
/// Longest text in a request: without its quotes.
const MAX_TEXT: u64 = MAX_REQUEST - 2;
/// Longest JSON text of a duration or time, in bytes.
const MAX_TIME: u64 = 32;
/// Bytes of a date in JSON.
const DATE: u64 = 12;
/// Bytes of a code point at most.
const MAX_CHARACTER: u64 = 4;
/// Characters in the name of an object at most.
const MAX_NAME: u64 = 253;

/// The sizes of the values of a schema.
#[derive(Debug, Default)]
pub struct Sizes {
    /// Largest `size()`: elements, entries or bytes. 0 for values without a size.
    pub(crate) max: u64,
    /// Bytes of the shortest JSON text.
    pub(crate) shortest: u64,
    /// The elements of a list, or the values of a map.
    pub(crate) elements: Option<Box<Sizes>>,
    pub(crate) keys: Option<Box<Sizes>>,
    /// By their escaped names. Kubernetes does not find a reserved word without its escape here.
    pub(crate) fields: HashMap<String, Sizes>,
    /// Whether the value of a map also has its size if it is selected like a field.
    pub(crate) has_selectable_values: bool,
}

impl Sizes {
    pub(crate) fn new(max: u64, shortest: u64) -> Sizes {
        Sizes { max, shortest, ..Sizes::default() }
    }

    pub(crate) fn map(max: u64, key: u64, values: Sizes) -> Sizes {
        Sizes { keys: Some(Sizes::new(key, 2).into()), elements: Some(values.into()), ..Sizes::new(max, 2) }
    }

    /// The sizes of a schema; `None` if expressions cannot see its values.
    pub fn of(schema: &dyn ValueSchema, is_resource: bool) -> Option<Sizes> {
        Sizes::in_version(schema, is_resource, u32::MAX)
    }

    /// [`Sizes::of`] as Kubernetes 1.`minor` estimates them.
    pub fn in_version(schema: &dyn ValueSchema, is_resource: bool, minor: u32) -> Option<Sizes> {
        let facts = schema.facts();
        let characters = facts.max_size.map(|length| length.saturating_mul(MAX_CHARACTER));
        let inner = |schema: &dyn ValueSchema| Sizes::in_version(schema, schema.facts().is_embedded, minor);
        Some(match (facts.kind, facts.elements) {
            (SchemaKind::Any, _) => return None,
            (SchemaKind::IntOrString, _) => Sizes::new(characters.unwrap_or(MAX_TEXT), 1),
            (SchemaKind::Boolean, _) => Sizes::new(0, 4),
            (SchemaKind::Integer | SchemaKind::Number, _) => Sizes::new(0, 1),
            (SchemaKind::String, _) => match facts.format {
                "byte" => Sizes::new(facts.max_size.unwrap_or(MAX_TEXT), 2),
                "duration" => Sizes::new(MAX_TIME, 3),
                "date" => Sizes::new(DATE, DATE),
                "date-time" => Sizes::new(MAX_TIME, 21),
                _ => Sizes::new(characters.or_else(|| schema.longest_choice()).unwrap_or(MAX_TEXT), 2),
            },
            (SchemaKind::Array, items) => {
                let items = inner(items?)?;
                let max = facts.max_size.unwrap_or(MAX_TEXT / (items.shortest + 1));
                Sizes { elements: Some(items.into()), ..Sizes::new(max, 2) }
            }
            (SchemaKind::Object, Some(values)) => {
                let values = inner(values)?;
                // The shortest entry has a key of two bytes, quotes, a colon and a comma.
                Sizes::map(facts.max_size.unwrap_or(MAX_TEXT / (values.shortest + 6)), 0, values)
            }
            (SchemaKind::Object, None) => {
                let mut object = Sizes::new(0, 2);
                for (name, property) in schema::properties(schema, is_resource) {
                    let Some(mut sizes) = inner(property) else { continue };
                    if name == "metadata" && is_resource && minor >= 37 && !schema::declares_resource(schema) {
                        sizes.bound_names(schema.property(name));
                    }
                    if schema.must_have(name) {
                        // A field has a name, quotes, a colon and a comma.
                        object.shortest += name.len() as u64 + sizes.shortest + 4;
                    }
                    object.fields.extend(escape(name).map(|name| (name, sizes)));
                }
                object
            }
        })
    }

    /// Limits the names in these metadata to those of objects, or to what the `declared` metadata allow.
    fn bound_names(&mut self, declared: Option<&dyn ValueSchema>) {
        for (name, most) in [("name", MAX_NAME), ("generateName", MAX_NAME - 1)] {
            let own = declared.and_then(|metadata| metadata.property(name)?.facts().max_size).unwrap_or(most);
            self.fields.insert(name.to_owned(), Sizes::new(own.min(most) * MAX_CHARACTER, 2));
        }
    }

    /// How often a value of this size fits into a request.
    pub fn most_in_request(&self) -> u64 {
        MAX_REQUEST / (self.shortest + 1)
    }
}
