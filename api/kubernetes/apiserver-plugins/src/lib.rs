//! Parts of the API server that know no handler, cache or catalog. Each reads the configuration format of
//! kube-apiserver, and reports under its metric names. `kelson-kube` connects them to requests.

pub mod admission;
pub mod audit_webhook;
pub mod authentication;
pub mod authorization;
mod compat;
pub mod config_file;
pub mod egress;
pub mod election;
pub mod encryption;
mod expression;
pub mod flow;
pub mod metric_filter;
pub mod metrics;
mod resource_attributes;
pub mod storage;
#[cfg(test)]
mod testing;
mod token_bucket;
pub mod traces;
mod ttl_cache;
pub mod webhook;
pub mod zpages;

pub use resource_attributes::{FieldRequirement, ResourceAttributes};
