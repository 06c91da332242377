//! The network of a cluster's real VMs.
//!
//! ```text
//! VM: eth0 10.224.0.N -- router: bridge 10.224.0.1, uplink 169.254.80.N -- machine: kelsonvUID 169.254.64.N
//! ```
//!
//! Each cluster has a router in a namespace of its own, so all clusters can use the same addresses.

pub mod load_balancer;
pub mod machine_rules;
pub mod namespace;
pub mod ports;
pub mod proxy;
pub mod router;
mod router_rules;
