//! The form of a Kubernetes object in memory: a JSON tree whose equal parts are shared.
//!
//! A copy of a [`Value`] counts a reference. A change copies the nodes on its path unless they have a single owner,
//! so other copies never see it. Equal pointers end a comparison, and keys are always sorted.
//!
//! ```
//! use kelson_tree::{json, parse_beside};
//!
//! let old = json!({"spec": {"containers": [{"name": "web"}]}, "status": {"phase": "Pending"}});
//! let mut new = old.clone();
//! new["status"]["phase"] = "Running".into();
//! assert!(new["spec"].is_same(&old["spec"]) && old["status"]["phase"] == "Pending");
//!
//! let received = parse_beside(&new.to_bytes(), &old).unwrap();
//! assert!(received == new && received["spec"].is_same(&old["spec"]));
//! ```
//!
//! A node remembers results that follow from its content: its size, its text, [marks](Mark) and one derived value.
//! Mutable access forgets them, so code that seldom changes anything should read before it asks for `&mut`. There is no
//! global table: what is remembered goes away with its node.
//!
//! The names of types and methods are those of `serde_json`.
//!
//! This crate is internal: its items can change in any release.

mod array;
mod convert;
mod deserializer;
mod encode;
mod index;
#[doc(hidden)]
pub mod literal;
pub mod map;
mod memo;
mod node;
mod parse;
mod serde_value;
#[cfg(test)]
mod tests;
mod text;
mod value;

pub use array::Array;
pub use convert::{change_plain, from_value, to_value};
pub use index::Index;
pub use map::Map;
pub use memo::{Fact, Mark};
pub use parse::{parse, parse_beside, parse_regular};
pub use serde_json::Number;
pub use text::Text;
pub use value::Value;
