//! Stacks in a cluster: the objects that a Compose file was translated into.

pub mod apply;
mod ownership;
pub mod show;
pub mod source;
pub mod upgrade;
