//! Calls that the API server makes: to webhooks, aggregated API servers, kubelets and pods.
//!
//! Errors are worded as Go's HTTP client words them, because users search for these texts.

mod client;
mod connector;
mod endpoint;
mod error;
mod kubelet;
mod port_forward;
mod server;
mod services;
mod simulated;
mod stream;
mod system_roots;
mod webhook;

pub(crate) use client::Outbound;
pub(crate) use error::CallError;
pub use kubelet::KubeletClient;
pub(crate) use kubelet::kubelet_address;
pub(crate) use server::{Address, Server, Trust};
pub(crate) use services::ServiceResolver;
pub(crate) use simulated::Destination;
pub(crate) use webhook::WebhookTarget;
