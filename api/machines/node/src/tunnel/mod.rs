//! Tunnels through which servers reach kubelets and pods, also behind NAT.
//!
//! A node opens one connection to each server, with the kubelet's certificate, and upgrades it. From then on the server
//! is the client of HTTP/2 on it, and each `CONNECT` stream is one TCP connection that the node makes. The API server's
//! TLS runs inside of these streams.

pub(crate) mod agent;
mod egress;
mod protocol;
mod server;

pub use egress::EgressPolicy;
pub use server::TunnelServer;

#[cfg(test)]
mod tests;
