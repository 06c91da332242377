//! The Lock and Election services (etcd's `v3lock` and `v3election`).

pub(crate) mod election;
pub(crate) mod internal_client;
pub(crate) mod lock;
