//! Managed Kubernetes clusters on one machine: control planes, node pools, VM sizes, upgrades, billing and logs, behind
//! the interfaces that Azure's clients use.
//!
//! | layer, from the top | modules |
//! |---|---|
//! | requests | `arm` (routes in `arm/router.rs`); `apimodel` turns a file into a request |
//! | background work | `run` starts it: `upgrade`, `load_balancer`, `volumes`, the life cycle of `kelson_clusters` |
//! | what AKS adds to that life cycle | `cluster/profile.rs`, `region/provider.rs` |
//! | records | `region` |
//! | rules | `cluster`, `pool`, `property`, `resource`, `rbac`, `template`, `billing`, `validation` |
//! | services around clusters | `login`, `logs`, `workspaces`, `vault` |
//! | sizes and prices | `catalogue`, with the files of `data/` |

pub mod apimodel;
pub mod arm;
pub mod autoscaler;
pub mod billing;
pub mod catalogue;
pub mod cluster;
mod compat;
mod error;
mod guid;
mod load_balancer;
pub mod login;
pub mod logs;
pub mod pool;
mod property;
mod rbac;
pub mod region;
mod resource;
mod run;
mod secrets;
pub mod template;
pub mod text;
pub mod upgrade;
mod validation;
mod vault;
mod volumes;
mod workspaces;

use kelson_clusters::{advance, health, ipv4_range};

pub use kelson_clusters::{backup, test_cluster};
pub use kelson_compose as compose;
pub use kelson_kql as kql;
pub use rbac::Condition;

#[cfg(test)]
mod mutations;
#[cfg(test)]
mod tests;
