//! The same types on the trees of `kelson_tree`, in which the API server has its objects. `#[json_object(tree)]`
//! declares further ones. This module is internal: its items can change in any release.

#![expect(clippy::duplicate_mod, reason = "the released items must stay on the values of serde_json")]

#[path = "collections.rs"]
mod collections;
#[path = "object.rs"]
mod object;
#[path = "scalar.rs"]
mod scalar;

pub use collections::{Iter, List, Map};
pub use object::{Object, private};
pub use scalar::{Assignable, Element};

mod json {
    pub use kelson_tree::{Map as Members, Value};
}

/// An object of any kind.
#[crate::json_object(tree)]
pub struct PartialObjectMetadata {
    api_version: String,
    kind: String,
    metadata: meta::ObjectMeta,
}

include!(concat!(env!("OUT_DIR"), "/kubernetes_tree.rs"));
