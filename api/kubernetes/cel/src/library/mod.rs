//! The functions of the language. Each file has the signatures of a library, and one function that runs them.

mod authorizer;
mod conversions;
mod declaration;
pub mod format;
mod lists;
pub mod named_formats;
mod network;
pub mod operators;
mod optional;
mod quantity;
mod strings;
mod time;

use std::collections::HashMap;
use std::sync::LazyLock;

pub use declaration::{Declared, Invocation, Overload};

static FUNCTIONS: LazyLock<HashMap<String, Declared>> = LazyLock::new(|| {
    declaration::declare(&[
        operators::LIBRARY,
        conversions::LIBRARY,
        time::LIBRARY,
        lists::LIBRARY,
        strings::LIBRARY,
        format::LIBRARY,
        optional::LIBRARY,
        quantity::LIBRARY,
        network::LIBRARY,
        named_formats::LIBRARY,
        authorizer::LIBRARY,
    ])
});

pub fn find(name: &str) -> Option<&'static Declared> {
    FUNCTIONS.get(name)
}

/// The first minor version of Kubernetes that allows a function in new expressions. That is one after the version
/// which has added it, so that a cluster can be rolled back.
pub fn allowed_since(name: &str) -> u32 {
    match name {
        "semver" | "isSemver" | "major" | "minor" | "patch" => 34,
        "distinct" | "flatten" | "lists.range" | "reverse" | "slice" | "sort" | "@sortByAssociatedKeys" => 35,
        _ => 0,
    }
}
