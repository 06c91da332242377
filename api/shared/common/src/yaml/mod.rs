//! YAML with line numbers: the events of a text, a bounded tree of its first document, and Kubernetes' conversion
//! from and to JSON.
//!
//! In the tree, scalars stay text and merge keys stay keys, because etcd and Compose have their own rules for both.

mod document;
mod emit;
mod events;
mod json;
mod scalar;
mod tree;

pub use document::{ConversionError, MAX_DEPTH};
pub use emit::from_json;
pub use events::events;
pub use json::{Converted, decode, to_json};
pub use libyaml_safer::{Error as SyntaxError, Event, EventData};
pub use tree::{MAX_VALUES, YamlError, YamlErrorKind, YamlNode, YamlScalar, YamlValue, parse};

#[cfg(test)]
mod tests;
