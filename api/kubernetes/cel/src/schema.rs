//! What expressions need to know of an OpenAPI schema, and the type that they see in it.

use crate::types::{Type, escape, structure};

/// The `type` of a schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SchemaKind {
    /// No type. Expressions cannot see such a value.
    #[default]
    Any,
    IntOrString,
    Object,
    Array,
    String,
    Integer,
    Number,
    Boolean,
}

/// The facts of a schema that take no search.
#[derive(Clone, Copy, Default)]
pub struct SchemaFacts<'s> {
    pub kind: SchemaKind,
    pub format: &'s str,
    pub is_nullable: bool,
    /// `x-kubernetes-embedded-resource`.
    pub is_embedded: bool,
    /// The schema of the items of an array, or of the values of a map.
    pub elements: Option<&'s dyn ValueSchema>,
    /// `x-kubernetes-list-type: set`.
    pub is_set: bool,
    /// `x-kubernetes-list-map-keys`.
    pub list_keys: &'s [String],
    /// `maxLength`, `maxItems` or `maxProperties`, as fits the kind.
    pub max_size: Option<u64>,
}

/// A structural schema.
pub trait ValueSchema: Sync {
    fn facts(&self) -> SchemaFacts<'_>;

    fn property(&self, name: &str) -> Option<&dyn ValueSchema>;

    fn property_names(&self) -> Vec<&str>;

    /// Whether a property is required and has no default.
    fn must_have(&self, name: &str) -> bool;

    /// Bytes of the longest string in `enum`; `None` without `enum`.
    fn longest_choice(&self) -> Option<u64>;
}

/// A part of the schema that each resource has.
enum ResourcePart {
    Text,
    Metadata,
}

impl ValueSchema for ResourcePart {
    fn facts(&self) -> SchemaFacts<'_> {
        let kind = if matches!(self, ResourcePart::Text) { SchemaKind::String } else { SchemaKind::Object };
        SchemaFacts { kind, ..SchemaFacts::default() }
    }

    fn property(&self, name: &str) -> Option<&dyn ValueSchema> {
        matches!(name, "name" | "generateName").then_some(&ResourcePart::Text)
    }

    fn property_names(&self) -> Vec<&str> {
        vec!["generateName", "name"]
    }

    fn must_have(&self, _: &str) -> bool {
        false
    }

    fn longest_choice(&self) -> Option<u64> {
        None
    }
}

/// The schema of a property. A resource has `apiVersion`, `kind` and the names in `metadata`, declared or not.
pub(crate) fn property<'s>(schema: &'s dyn ValueSchema, is_resource: bool, name: &str) -> Option<&'s dyn ValueSchema> {
    if !is_resource || !matches!(name, "apiVersion" | "kind" | "metadata") || declares_resource(schema) {
        return schema.property(name);
    }
    Some(if name == "metadata" { &ResourcePart::Metadata } else { &ResourcePart::Text })
}

pub(crate) fn declares_resource(schema: &dyn ValueSchema) -> bool {
    let has_text = |schema: &dyn ValueSchema, name| {
        schema.property(name).is_some_and(|property| property.facts().kind == SchemaKind::String)
    };
    let has_names = |metadata| has_text(metadata, "name") && has_text(metadata, "generateName");
    has_text(schema, "apiVersion") && has_text(schema, "kind") && schema.property("metadata").is_some_and(has_names)
}

/// All properties, as [`property`] finds them.
pub(crate) fn properties(schema: &dyn ValueSchema, is_resource: bool) -> Vec<(&str, &dyn ValueSchema)> {
    let mut names = schema.property_names();
    if is_resource {
        names.extend(["apiVersion", "kind", "metadata"].into_iter().filter(|name| schema.property(name).is_none()));
    }
    names.into_iter().filter_map(|name| Some((name, property(schema, is_resource, name)?))).collect()
}

/// The type of the values of a schema; `None` if expressions cannot see them. `name` is that of the type, if it is a
/// structure. `metadata` replaces the type of the metadata of resources.
pub fn type_of_schema(
    schema: &dyn ValueSchema,
    name: &str,
    is_resource: bool,
    metadata: Option<&Type>,
) -> Option<Type> {
    let facts = schema.facts();
    let inner = |schema: &dyn ValueSchema, part: &str| {
        type_of_schema(schema, &format!("{name}.{part}"), schema.facts().is_embedded, metadata)
    };
    Some(match (facts.kind, facts.elements) {
        (SchemaKind::Any, _) => return None,
        (SchemaKind::IntOrString, _) => Type::Dyn,
        (SchemaKind::Boolean, _) => Type::Bool,
        (SchemaKind::Integer, _) => Type::Int,
        (SchemaKind::Number, _) => Type::Double,
        (SchemaKind::String, _) => match facts.format {
            "byte" => Type::Bytes,
            "date" | "date-time" => Type::Timestamp,
            "duration" => Type::Duration,
            _ => Type::String,
        },
        (SchemaKind::Array, items) => inner(items?, "@idx")?.list(),
        (SchemaKind::Object, Some(values)) => inner(values, "@elem")?.by_name(),
        (SchemaKind::Object, None) => {
            let fields = properties(schema, is_resource).into_iter().filter_map(|(field, schema)| {
                let field = escape(field)?;
                let replaced = metadata.filter(|_| is_resource && field == "metadata").cloned();
                replaced.or_else(|| inner(schema, &field)).map(|ty| (field, ty))
            });
            structure(name, fields.collect())
        }
    })
}
