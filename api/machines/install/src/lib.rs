//! Puts servers and nodes on machines, upgrades them, and removes them.
//!
//! | module | content |
//! |---|---|
//! | [`deploy`], [`masters`] | a new cluster from a model, on other machines or as processes on this one |
//! | [`upgrade`] | new packages for a running cluster, one machine at a time |
//! | [`adopt`] | Kelson in place of the control plane of a kubeadm cluster, and the way back |
//! | `remote` | what these need: SSH, packages, and the operations on one machine |
//! | `installation`, `uninstall` | the servers and nodes of this machine, their stop and their removal |
//! | `join`, `node_identity`, `address` | the start of a worker; the name and the address of a machine |
//! | `local_node` | the node of `kelson dev` |
//! | `server_features` | the feature gates of a server's components |
//!
//! The folder `debian` has the systemd units and the scripts of the packages.
//!
//! This crate is internal: its items can change in any release.

mod address;
pub mod adopt;
pub mod deploy;
mod installation;
mod join;
mod local_node;
pub mod masters;
mod node_identity;
mod remote;
mod server_features;
mod uninstall;
pub mod upgrade;

pub use address::default_address;
pub use installation::{Installation, SERVER_FILE};
pub use join::{JoinMethod, join};
pub use local_node::LocalNode;
pub use node_identity::host_name;
pub use remote::ssh::{Destination, SshOptions};
pub use server_features::version_options;
pub use uninstall::uninstall;
