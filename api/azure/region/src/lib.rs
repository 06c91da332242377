//! Azure's part of a region on one machine. The program passes it to the host and the portal.
//!
//! | module | content |
//! |---|---|
//! | [`environment`], `az_extension` | files that lead the Azure CLI and Terraform to the region |
//! | [`logs`] | log stores in data directories, and queries in KQL |
//! | [`portal`], `prices` | the portal of a region; list prices |
//! | [`remote`] | connects a data directory to a region on other machines |
//! | `secrets_store` | Key Vault volumes of simulated nodes |
//!
//! This crate is internal: its items can change in any release.

mod az_extension;
pub mod environment;
pub mod logs;
pub mod portal;
mod prices;
pub mod remote;
mod secrets_store;

pub use az_extension::install_az_extension;
pub use prices::ListPrices;
pub use secrets_store::{MountedSecrets, NoSecretsStore, SecretsStore, mount_secrets};
