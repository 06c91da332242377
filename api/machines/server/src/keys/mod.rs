//! The CAs, keys and settings that all servers of a cluster share. Nothing here does I/O.

mod authority;
mod cluster_keys;
mod custom_ca;
mod issuing;
mod random;
mod rotation;
mod seal;
mod service_account;
#[cfg(test)]
mod tests;
mod token_algorithm;
mod validity;

pub use authority::{Authority, LeafSpec, SignedLeaf};
pub use cluster_keys::{
    AccountKeyStep, ClusterKeys, ClusterSettings, ECDSA_FORMAT, FORMAT as KEYS_FORMAT, Rotation, RotationKind,
    SERVER_CREDENTIAL,
};
pub use custom_ca::CustomCa;
pub use random::{random_id, random_uid};
pub use service_account::key_id;
pub use token_algorithm::TokenAlgorithm;
pub use validity::{REPAIR, check_clock};
