//! Compose files as Kubernetes objects: one namespace for each stack.
//!
//! [`convert`] fills in variables, checks every key, and maps services, volumes, configs, secrets and networks. What
//! has no equivalent in Kubernetes becomes a [`Note`]; nothing is ignored silently. Traefik labels with a host become
//! an Ingress.

mod bind;
mod container;
mod converter;
mod dotenv;
mod error;
mod field;
mod files;
mod hosts;
mod isolation;
mod load;
mod merge;
mod mount;
mod names;
mod network;
mod ports;
mod probe;
mod schema;
mod sections;
mod service;
mod sharing;
mod stack;
mod swarm;
mod traefik;
mod variables;
mod volume;
mod workload;
mod yaml;

pub use converter::{ConversionContext, FileMode, ListFolder, Note, Options, ReadFile};
pub use dotenv::{env_file, interpolate_env_file};
pub use error::ComposeError;
pub use names::{MANAGED_LABEL, SERVICE_LABEL, STACK_LABEL, dns_label};
pub use stack::{Conversion, Source, Stack, convert, convert_json, convert_with, name};
pub use swarm::stacks as swarm_stacks;
pub use variables::Environment;

#[cfg(test)]
mod tests;
