//! Finds out from the text of a stored object whether reading it would change nothing, which holds for most objects.
//! The scan builds no tree. It may miss that an object is normal, but never takes another one for normal.

use std::fmt;

use kelson_tree::{Map, Value};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::decode::{FieldFate, OBJECT_FIELDS, Place, repair_resource, repair_root_metadata};
use super::go_values::{exact_integer, normalize_numbers};
use super::schema::Schema;

/// Whether pruning, defaults, and the normal forms of metadata and numbers leave an object as it is.
pub(super) fn is_normal(text: &[u8], schema: &Schema) -> bool {
    let place = Place { is_resource: true, keeps_unknown: false };
    schema.prunes
        && Scan { schema: Some(schema), place }.deserialize(&mut serde_json::Deserializer::from_slice(text)).is_ok()
}

/// Fails at the first value that would change.
#[derive(Clone, Copy)]
struct Scan<'s> {
    schema: Option<&'s Schema>,
    place: Place,
}

/// The scan of a value that is kept whole.
const KEPT: Scan<'static> = Scan { schema: None, place: Place { is_resource: false, keeps_unknown: true } };

fn require<E: Error>(is_normal: bool) -> Result<(), E> {
    if is_normal { Ok(()) } else { Err(E::custom("not in normal form")) }
}

impl<'de> DeserializeSeed<'de> for Scan<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Scan<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        require(self.schema.is_none_or(|schema| schema.nullable))
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<(), E> {
        require(exact_integer(number).is_none())
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        let schema = self.schema.and_then(|list| list.items.as_deref());
        let scan = Scan { schema, place: self.place.of_elements(self.schema) };
        while elements.next_element_seed(scan)?.is_some() {}
        Ok(())
    }

    /// A key with an escape cannot be borrowed, and ends the scan.
    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let is_resource = self.place.is_resource || self.schema.is_some_and(|schema| schema.embedded);
        let mut defaults = self.schema.iter().flat_map(|schema| schema.properties.defaults()).peekable();
        while let Some(name) = fields.next_key::<&str>()? {
            // API servers store fields in the order of their names. Another order ends in the error below.
            defaults.next_if(|(wanted, _)| *wanted == name);
            if is_resource && OBJECT_FIELDS.contains(&name) {
                self.object_field(name, &mut fields)?;
                continue;
            }
            match self.place.fate(self.schema, name) {
                FieldFate::Kept => fields.next_value_seed(KEPT)?,
                FieldFate::Pruned(schema) => fields.next_value_seed(Scan { schema, place: Place::default() })?,
                FieldFate::Dropped => require(false)?,
            }
        }
        require(defaults.next().is_none())
    }
}

impl Scan<'_> {
    /// Scans `apiVersion`, `kind` or `metadata` of an object.
    fn object_field<'de, A: MapAccess<'de>>(self, name: &str, fields: &mut A) -> Result<(), A::Error> {
        if name != "metadata" {
            return fields.next_value::<&str>().map(drop);
        }
        if self.place.is_resource {
            return fields.next_value_seed(RootMetadata);
        }
        let has_defaults = self.schema.and_then(|schema| schema.field(name)).is_some_and(|field| field.has_defaults);
        let stored = Map::from_iter([(name.to_string(), fields.next_value::<Value>()?)]);
        let mut repaired = stored.clone();
        repair_resource(&mut repaired);
        repaired.values_mut().for_each(normalize_numbers);
        require(!has_defaults && repaired == stored)
    }
}

/// The scan of the metadata of the whole object. Most of it is `managedFields`, which is skipped.
struct RootMetadata;

impl<'de> DeserializeSeed<'de> for RootMetadata {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for RootMetadata {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("metadata")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let mut stored = Map::new();
        while let Some(name) = fields.next_key::<&str>()? {
            if name == "managedFields" {
                fields.next_value::<IgnoredAny>()?;
            } else {
                stored.insert(name.into(), fields.next_value()?);
            }
        }
        let mut repaired = stored.clone();
        repair_root_metadata(&mut repaired);
        require(repaired == stored)
    }
}
