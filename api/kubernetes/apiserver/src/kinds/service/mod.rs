//! Service: it gets cluster IPs and node ports.
//!
//! Allocations are in the store, in the forms that kube-apiserver uses, so that API servers of both kinds can share it.
//! They are made before the Service is checked and written, undone if that fails, and released when the Service no
//! longer uses them. [`repair`] finds those that a crash left behind.

pub(crate) mod allocation;
pub(crate) mod cluster_ips;
mod held;
mod node_ports;
mod port_choice;
pub(crate) mod repair;
