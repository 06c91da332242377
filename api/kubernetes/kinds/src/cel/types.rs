//! Types of expressions, and those of the built-in kinds.

use std::sync::Arc;

use kelson_cel::types::{Structure, unescape};
pub use kelson_cel::types::{Type, is_identifier, structure};

use crate::schema::{self, Shape};

/// A structure of a built-in kind.
struct BuiltIn(&'static schema::Type);

impl Structure for BuiltIn {
    fn name(&self) -> &str {
        self.0.name
    }

    fn field(&self, name: &str) -> Option<Type> {
        match self.0.served_field(&unescape(name)?) {
            Some(field) => Some(of_shape(&field.shape)),
            None if self.0.is_kind && matches!(name, "apiVersion" | "kind") => Some(Type::String),
            None => None,
        }
    }
}

fn of_shape(shape: &Shape) -> Type {
    match shape {
        Shape::String(_) => Type::String,
        Shape::Bool => Type::Bool,
        Shape::Int32 | Shape::Int64 => Type::Int,
        Shape::Float64 => Type::Double,
        Shape::Bytes => Type::Bytes,
        Shape::Time | Shape::MicroTime => Type::Timestamp,
        Shape::Quantity | Shape::IntOrString | Shape::Any => Type::Dyn,
        Shape::List(element) => of_shape(element).list(),
        Shape::Map(value) => of_shape(value).by_name(),
        Shape::Struct(_) => shape.structure().map_or(Type::Dyn, of_kind),
    }
}

/// The type of the objects of a built-in kind.
pub fn of_kind(kind: &'static schema::Type) -> Type {
    Type::Structure(Arc::new(BuiltIn(kind)))
}

/// The metadata of objects, all of it.
pub fn all_metadata() -> Type {
    schema::structure("meta", "ObjectMeta").map_or(Type::Dyn, of_kind)
}
