//! Custom resources: the resources of a CustomResourceDefinition, and the conversion between their versions.

mod conversion;
mod definition;

pub use conversion::WebhookConverter;
pub use definition::{codec, priority, resources};
pub use kelson_kinds::custom::{ListType, Schema, decode, finalizer_warnings, normalize_numbers};
