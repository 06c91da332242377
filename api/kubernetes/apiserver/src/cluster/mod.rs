//! The cluster as one API server sees it: store, catalog and configuration. This is the lowest layer with state. It
//! knows nothing of requests, users or admission.

mod core_resources;
mod credentials;
mod event_leases;
mod full_store;
pub(crate) mod identity;
pub(crate) mod key_prefix;
mod objects;
mod state;
mod storage_version;
mod stores;
pub mod system_fields;

pub(crate) use core_resources::CoreResources;
pub(crate) use objects::{CurrentObject, Encoded, WriteResult, serialize};
pub(crate) use state::ClusterState;
pub(crate) use stores::Backend;
