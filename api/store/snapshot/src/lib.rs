//! Snapshot files of a store, as `etcdctl` and `etcdutl` handle them. The functions print their progress and results.
//!
//! | module | content |
//! |---|---|
//! | `connection`, [`save`] | a snapshot from a running store |
//! | [`file`](mod@file), [`status`] | its checksum, and what it holds |
//! | [`latest`] | its keys without their history, and a changed copy of them |
//! | [`restore`] | a data directory from a snapshot |
//! | [`salvage`] | a snapshot from a damaged data directory |
//! | [`migrate`], `spool` | a data directory from an etcd |
//!
//! This crate is internal: its items can change in any release.

mod connection;
pub mod file;
pub mod latest;
pub mod migrate;
pub mod restore;
pub mod salvage;
pub mod save;
mod spool;
pub mod status;

pub use connection::StoreConnection;
