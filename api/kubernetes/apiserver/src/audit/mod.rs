//! The audit log: what users did, as events of `audit.k8s.io/v1`. A policy decides how much of a request is recorded.

mod config;
mod event;
mod level;
mod log;
mod policy;
mod recorder;
mod trail;

pub use config::{AuditConfig, AuditFormat};
pub(crate) use event::{AUDIT_ID, identify};
pub(crate) use recorder::AuditRecorder;
pub(crate) use trail::AuditTrail;
