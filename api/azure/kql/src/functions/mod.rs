//! Scalar functions: one row each, with what it takes and what it returns.

mod dates;
mod dynamics;
mod numbers;
mod signature;
mod texts;

pub use signature::{Function, Returns};

const TABLES: [&[Function]; 4] = [texts::FUNCTIONS, numbers::FUNCTIONS, dates::FUNCTIONS, dynamics::FUNCTIONS];

/// The function with this name.
pub fn find(name: &str) -> Option<&'static Function> {
    all().find(|function| function.name == name)
}

/// All functions.
pub fn all() -> impl Iterator<Item = &'static Function> {
    TABLES.into_iter().flatten()
}
