//! The objects of the Kubernetes API without I/O: their schema, defaults, validation, tables, patches and encodings.
//!
//! `kinds/` has one file for each built-in kind, with its [`strategy`]. The other modules have what kinds share.
//!
//! This crate is internal: its items can change in any release, except for those that `kelson_schema` re-exports.

pub mod cel;
mod compat;
pub mod custom;
pub mod defaults;
pub mod features;
pub mod flat_object;
pub mod json_scan;
mod kinds;
pub mod long_work;
mod marks;
pub mod nesting;
pub mod nulls;
pub mod patch;
pub mod patterns;
pub mod protobuf;
pub mod resources;
pub mod schema;
pub mod strategy;
mod subresource;
pub mod table;
pub mod validate;
pub mod versions;

pub use kinds::resource_claim::{allocated as allocated_devices, device_key};
pub use kinds::service::complete_addresses as complete_service_addresses;
pub use subresource::Subresource;
