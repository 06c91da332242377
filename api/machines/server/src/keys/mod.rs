//! The CAs, keys and settings that all servers of a cluster share. Nothing here does I/O.

mod authority;
mod cluster_keys;
mod random;
mod rotation;
mod seal;
#[cfg(test)]
mod tests;
mod validity;

pub use authority::{Authority, LeafSpec, SignedLeaf};
pub use cluster_keys::{ClusterKeys, ClusterSettings, Rotation, RotationKind, SERVER_CREDENTIAL};
pub use random::random_id;
pub use validity::{REPAIR, check_clock};
