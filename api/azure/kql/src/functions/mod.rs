//! Scalar functions: one row each, with what it takes and what it returns.

mod dates;
mod dynamics;
mod numbers;
mod signature;
mod texts;

pub use signature::{Function, Returns};

use crate::value::Type;

const TABLES: [&[Function]; 4] = [texts::FUNCTIONS, numbers::FUNCTIONS, dates::FUNCTIONS, dynamics::FUNCTIONS];

/// The function with this name.
pub fn find(name: &str) -> Option<&'static Function> {
    all().find(|function| function.name == name)
}

/// The function that converts a value to this type.
pub fn conversion(kind: Type) -> Option<&'static Function> {
    let name = kind.name();
    all().find(|function| function.name.strip_prefix("to") == Some(name))
}

/// All functions.
pub fn all() -> impl Iterator<Item = &'static Function> {
    TABLES.into_iter().flatten()
}
