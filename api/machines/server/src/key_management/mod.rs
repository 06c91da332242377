//! The commands for service account keys and for a custom CA.

pub mod applied;
mod client;
mod import;
pub mod protocol;
pub mod status;
pub mod token_secrets;
