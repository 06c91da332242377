//! The plugin `Queues`: KAI's API for the queues of the scheduler core.

pub mod gpus;
pub mod messages;
pub mod settings;
pub mod state;
pub mod status;
pub mod view;

/// The CustomResourceDefinitions, PriorityClasses and permissions of the plugin `Queues`, as YAML.
pub const QUEUE_MANIFESTS: &str = include_str!("manifests.yaml");
