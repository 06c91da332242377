//! What the commands do as clients of a cluster or a region. Errors are text for a person.
//!
//! | module | content |
//! |---|---|
//! | [`kubeconfig`] | finds kubeconfigs as kubectl does; adds and removes contexts |
//! | [`manifest`] | reads files of objects as kubectl does, and applies them |
//! | [`masters`] | the processes of a self-managed cluster on this machine |
//! | [`region`] | the Resource Manager API, cluster files, and a region in the background |
//! | [`stack`] | the objects of a Compose file in a cluster |

pub mod input;
pub mod kubeconfig;
pub mod manifest;
pub mod masters;
pub mod region;
pub mod stack;
