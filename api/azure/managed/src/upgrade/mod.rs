//! When AKS upgrades a cluster by itself, and when it refuses an upgrade.

pub(crate) mod automatic;
pub(crate) mod budgets;
pub(crate) mod removed_apis;
mod window;
