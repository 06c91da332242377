//! Custom resources: the schema of a CustomResourceDefinition, compiled to decode, default, validate and print objects.

mod columns;
pub(crate) mod correlation;
pub(crate) mod decode;
mod defaults;
pub(crate) mod field_path;
pub(crate) mod formats;
mod go_values;
mod json_path;
mod metadata;
mod normal_form;
mod object_type;
pub(crate) mod rules;
mod scale;
pub(crate) mod schema;
pub(crate) mod validate;

pub use columns::Columns;
pub use decode::decode;
pub use go_values::normalize_numbers;
pub use json_path::JsonPath;
pub use kelson_cel::go_type;
pub use metadata::{check_converted_entries, finalizer_warnings};
pub use object_type::CustomType;
pub use scale::ScalePaths;
pub use schema::{Kind, ListType, Schema, strings};

pub use crate::kinds::custom_resource_definition::status;

#[cfg(test)]
mod tests;
