//! The structures of the built-in kinds.

pub use kelson_kinds::schema::{
    Extreme, Field, ListKind, Package, Patch, Shape, Type, kind, packages, quantity, sources, structure, types,
};
use serde_json::Value;

/// An object of a type, of which the decoder of Kubernetes accepts every field. Validation may refuse some.
pub fn sample(ty: &Type, extreme: Extreme) -> Value {
    kelson_kinds::schema::sample(ty, extreme).into()
}
