//! The resources around a cluster: their ids, and the fields that their services set.

pub mod deployment;
pub mod documents;
mod id;
mod inline;
pub mod references;
mod services;
pub mod types;

pub use id::{ResourceId, is_group_name};
pub use inline::{InlineChild, check_subnets};
pub use services::{ServiceFacts, complete};
