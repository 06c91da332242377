//! Typed access to the fields of JSON objects, so that a misspelt field does not compile.
//!
//! A type here is a JSON value with one method for each field. It keeps the fields that it does not know, so an object
//! can be read, changed and written again. A reference to a value becomes a reference to a type without a copy. Unlike
//! derived parsers, the types cost almost no compile time in the crates that use them.
//!
//! ```
//! use kelson_objects::core::Pod;
//! use kelson_objects::{List, Object, json_object};
//! use serde_json::json;
//!
//! let mut pod = Pod::from(json!({"spec": {"containers": [{"name": "web"}]}}));
//! pod.spec_mut().set_node_name("n1");
//! assert_eq!(pod.spec().containers()[0].name(), "web");
//! assert_eq!(pod.metadata().labels().get("app"), None);
//!
//! #[json_object]
//! struct Network {
//!     address_prefixes: List<String>,
//!     #[json("enableDDoS")]
//!     is_protected: Option<bool>,
//! }
//! assert_eq!(Network::of(&json!({"enableDDoS": true})).is_protected(), Some(true));
//! ```
//!
//! The modules have Kubernetes' types, from `api/kubernetes/kinds/src/schema/data`. [`json_object`] declares others.
//! The key of a field is its name in camel case, unless `#[json("key")]` gives another.
//!
//! | declared as | getter | if absent, null or of another type | changed with |
//! |---|---|---|---|
//! | `String`, `bool`, `i64`, `u64`, `f64` | `&str`, or the value | the zero value, as in Go | `set_NAME(value)` |
//! | `Option` of one of these | `Option` of that | `None` | the same; `None` removes the field |
//! | an object, [`List`], [`Map`], `Value` | a reference | an empty one; see [`Object::present`] | `NAME_mut()` |
//!
//! ```compile_fail
//! let _ = kelson_objects::core::Pod::default().spec().nodename();
//! ```
//!
//! Caches keep only a few fields of each object, in plain structs. [`json_view`] derives `Default` and `Deserialize`
//! for these: keys are in camel case, an absent field has its default, and `null` is an empty `Vec`, `BTreeMap` or
//! `StringMap`. A view with a lifetime borrows from the text. Fields can have attributes of serde.

extern crate self as kelson_objects;

pub mod azure;
mod collections;
pub mod documents;
mod implement;
pub mod kubeconfig;
mod object;
mod scalar;
#[cfg(test)]
mod tests;
#[doc(hidden)]
pub mod tree;

pub use collections::{Iter, List, Map};
pub use kelson_objects_macro::{json_object, json_view};
pub use object::Object;
#[doc(hidden)]
pub use object::private;
pub use scalar::{Assignable, Element};

/// The values that the types of this module stand on.
mod json {
    pub use serde_json::Value;
    pub type Members = serde_json::Map<String, Value>;
}

/// Reads `null` as the default, as Kubernetes clients write empty maps and lists either way.
pub fn null_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: serde::Deserializer<'de>,
    T: Default + serde::Deserialize<'de>,
{
    Ok(<Option<T> as serde::Deserialize>::deserialize(deserializer)?.unwrap_or_default())
}

include!(concat!(env!("OUT_DIR"), "/kubernetes.rs"));
