//! Nodes with real containers: unmodified kubelet, containerd and kube-proxy, configured and run on this machine.
//!
//! [`RealNode`] runs a node, [`Worker`] joins one to `kelson server` by a token, and [`leave`] removes it. Beside the
//! programs, a node keeps its pod network, network policies, local volumes and tunnels. The crate is a client of the
//! public API. Its errors are messages for the machine's administrator, with their causes; no caller inspects them.

mod annotations;
mod arguments;
mod balancer;
mod certificates;
pub mod changes;
pub mod checks;
pub mod credentials;
mod daemon;
pub mod discovery;
pub mod dns;
mod environment;
mod features;
mod files;
mod follower;
pub mod hosted;
pub mod image;
mod leave;
mod lifecycle;
mod machine;
mod membership;
mod network;
mod node;
pub mod objects;
mod overrides;
pub mod password;
mod pause;
mod policy;
mod programs;
mod proxy_token;
mod rejoin;
mod runtime;
mod session;
#[cfg(test)]
mod tests;
pub mod tunnel;
mod view;
mod volumes;
mod worker;

pub use arguments::{KubeletArgument, ProxyArgument};
pub use features::{NodeFeatures, PodNetwork};
pub use files::{NodeLayout, NodeSettings, Taint};
pub use leave::{check_uninstall, leave, stop, uninstall};
pub use lifecycle::places::{KUBELET_ROOT, installed_node};
pub use lifecycle::tree::{delete_entries, delete_unmounted, is_mount_or_link, mount_point_of};
pub use machine::{NodeMachine, is_node_name};
pub use network::addresses;
pub use node::RealNode;
pub use overrides::ProgramOverrides;
pub use policy::AGENT_ROLE;
pub use programs::NodePrograms;
pub use runtime::cri::RuntimeEndpoint;
pub use worker::Worker;
