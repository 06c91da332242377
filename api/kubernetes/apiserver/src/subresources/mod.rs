//! Subresources with handlers of their own.

pub mod binding;
pub mod connect;
pub mod eviction;
pub mod kubelet;
pub mod log;
pub mod proxy;
pub mod scale;
pub mod token;
