//! The life cycle of clusters and their node pools, for any host and any provider (`docs/design/clusters.md`).
//!
//! This crate is internal: its items can change in any release.
//!
//! | layer, from the top | modules |
//! |---|---|
//! | work on running clusters | `upgrade`, `autoscaler`, `repair`, `advance` |
//! | operations and their records; the traits `Host` and `Provider` | `region` |
//! | the names, sizes and labels of nodes | `profile`, `plain`, `kind` |
//! | rules | `cluster`, `pool`, `backup`, `test_cluster` |
//! | the log store and its collector | `logs` |
//! | failures | `error`, `health` |

pub mod advance;
pub mod autoscaler;
pub mod backup;
pub mod cluster;
pub mod error;
pub mod health;
pub mod ipv4_range;
pub mod kind;
pub mod logs;
pub mod plain;
pub mod pool;
pub mod profile;
pub mod region;
mod repair;
pub mod test_cluster;
pub mod text;
mod upgrade;

#[cfg(test)]
mod tests;
