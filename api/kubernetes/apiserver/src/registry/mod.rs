//! The resources that the gateway serves, and their strategies. Handlers are written once, for all of them.

mod builtin;
mod catalog;
mod codec;
mod enablement;
mod resource;
pub mod scale;
mod storage;
pub mod strategy;

pub use builtin::builtin;
pub use catalog::{Catalog, ConversionError, GroupVersion, Served, builtin_resources};
pub use codec::{Codec, Converter, with_api_version};
pub use enablement::RuntimeConfig;
pub use kelson_kinds::Subresource;
pub use kelson_kinds::strategy::Generation;
pub use resource::{Field, ObjectType, Resource, ResourceLabels, Scale, resource_labels};
pub use storage::Storage;

/// A built-in resource in its stored version, for tests.
#[cfg(test)]
pub fn find(group: &str, plural: &str) -> std::sync::Arc<Resource> {
    let found = builtin().iter().find(|entry| entry.stored_as.is_none() && entry.resource.is(group, plural));
    found.expect("a built-in resource").resource.clone()
}
