//! The processes that a machine starts for a cluster. Each reads its settings and requests from its standard input.

pub(crate) mod clock_requests;
pub mod control_plane;
mod event_expiry;
mod input;
mod member_backups;
pub mod nodes;
pub(crate) mod orphans;
pub mod pod;
mod store_member;
