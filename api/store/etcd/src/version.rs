//! Versions that clients and other members see.

/// Release of etcd that this server is compatible with.
pub const ETCD_VERSION: &str = "3.7.3";
/// Version of the cluster protocol and the storage. Only minor releases change it.
pub(crate) const CLUSTER_VERSION: &str = "3.7.0";
