//! What an API server does without being asked: default objects, its own endpoint, compaction, custom resources.

pub mod bootstrap;
pub mod compaction;
pub mod custom_resources;
pub mod default_objects;
mod definition_cleanup;
pub mod elections;
pub mod flow_control;
pub mod leases;
pub mod master_lease;
pub mod progress;
mod publish;
mod served_definition;
pub mod token_tracking;
