//! The values of expressions. JSON is not copied: a value refers to it, and converts a part when it is looked at.

mod access;
pub(crate) mod borrowed;
mod collections;
mod compare;
mod data;
mod json;
pub mod network;
mod quantity;
mod semver;
pub mod time;
mod typed;
mod url;

pub use access::{Access, AccessCheck, Answer, Question};
pub use compare::{Identities, equals, order};
pub use data::{List, Map, Text, Value};
pub use quantity::Quantity;
pub use semver::Semver;
pub use url::Url;
