//! Role-based access control. Decisions read an index of all roles and bindings without a lock; a task puts a new index
//! in place when one of them changes.

mod authorizer;
mod binding;
pub mod bootstrap;
mod cover;
mod default_policy;
pub mod escalation;
mod policy;
mod role;
mod rule;
mod tables;

pub use authorizer::{Rbac, follow, node_rules};
pub use rule::{PolicyRule, path_matches, quoted};
