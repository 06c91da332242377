//! The Resource Manager API: what each path and method does. Paths are matched without regard to case, and any
//! `api-version` will do.

mod accounts;
mod changes;
mod cluster_operations;
mod cluster_webhooks;
mod clusters;
mod compute;
mod consumption;
mod credentials;
mod deployments;
mod directory;
mod dispatch;
mod extensions;
mod features;
mod generic;
mod groups;
mod locations;
mod login;
mod logs;
mod pools;
mod query;
mod request;
mod reservations;
mod roles;
mod router;
mod run_command;
mod scale_sets;
mod secrets_store;
pub(crate) mod serve;
mod ssh_keys;
mod subscriptions;
mod vaults;
mod workload_identity;

pub use crate::error::{ArmError, ArmResult};
pub use crate::region::throttle::Throttle;
pub use query::Filter;
pub use request::{Reply, Request};
pub use router::handle;
pub use serve::{ServeError, serve};
