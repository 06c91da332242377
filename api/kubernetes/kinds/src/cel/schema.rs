//! The schema of a custom resource as expressions see it.

use kelson_cel::{SchemaFacts, SchemaKind, ValueSchema};

use crate::custom::schema::{Kind, ListType, Schema};

impl ValueSchema for Schema {
    fn facts(&self) -> SchemaFacts<'_> {
        let rules = self.rules.as_deref();
        let (kind, elements, max_size) = match self.kind {
            _ if self.int_or_string => (SchemaKind::IntOrString, None, rules.and_then(|rules| rules.max_length)),
            Kind::String => (SchemaKind::String, None, rules.and_then(|rules| rules.max_length)),
            Kind::Array => (SchemaKind::Array, self.items.as_deref(), rules.and_then(|rules| rules.max_items)),
            Kind::Object => {
                let values = self.additional.as_deref().filter(|values| !values.is_open());
                (SchemaKind::Object, values, rules.and_then(|rules| rules.max_properties))
            }
            Kind::Any => (SchemaKind::Any, None, None),
            Kind::Integer => (SchemaKind::Integer, None, None),
            Kind::Number => (SchemaKind::Number, None, None),
            Kind::Boolean => (SchemaKind::Boolean, None, None),
        };
        SchemaFacts {
            kind,
            format: self.format(),
            is_nullable: self.nullable,
            is_embedded: self.embedded,
            elements: elements.map(|elements| elements as &dyn ValueSchema),
            is_set: self.list == ListType::Set,
            list_keys: if let ListType::Map(keys) = &self.list { keys } else { &[] },
            max_size: max_size.map(|size| size as u64),
        }
    }

    fn property(&self, name: &str) -> Option<&dyn ValueSchema> {
        self.properties.get(name).map(|property| property as &dyn ValueSchema)
    }

    fn property_names(&self) -> Vec<&str> {
        self.properties.iter().map(|(name, _)| name).collect()
    }

    fn must_have(&self, name: &str) -> bool {
        self.rules.as_ref().is_some_and(|rules| rules.required.iter().any(|required| required == name))
            && self.properties.get(name).is_none_or(|property| property.default.is_none())
    }

    fn longest_choice(&self) -> Option<u64> {
        self.rules.as_ref()?.values.iter().map(|value| value.as_str().map_or(0, str::len) as u64).max()
    }
}
