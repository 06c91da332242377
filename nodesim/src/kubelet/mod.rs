//! The kubelet API of all nodes: logs, commands, port forwarding and statistics.

mod auth;
mod exec;
mod logs;
mod messages;
mod play;
mod port_forward;
mod routes;
mod server;
mod service_links;
mod stats;
mod streams;
mod tokens;
mod usage_metrics;

pub(crate) use server::KubeletListener;
