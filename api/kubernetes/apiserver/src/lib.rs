//! The Kubernetes gateway: discovery, resources, watch cache, patch, admission, authentication.
//!
//! State has layers, and a function takes the lowest one that is enough for it:
//!
//! | type | has | used by |
//! |---|---|---|
//! | `ClusterState` | store, catalog, configuration, outgoing calls | everything below |
//! | `AccessControl`, `AdmissionState`, `Aggregator` | what one stage keeps | that stage, handlers |
//! | `ApiRequest` | one request, and references to the above | admission plugins, handlers |
//! | `ServerState` | all of these; audit, limits, metrics | `server`, the loops of `controlplane` and `aggregator` |

mod admission;
mod aggregator;
mod audit;
mod auth;
mod cache;
mod cluster;
mod cluster_version;
mod config;
mod controlplane;
mod custom;
mod error;
pub mod exposition;
mod field_manager;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod gateway;
mod handlers;
pub mod interceptor;
mod kinds;
mod object;
pub mod openapi;
mod options;
mod outbound;
pub mod patch;
mod peers;
pub mod pki;
mod registry;
mod request;
mod reviews;
mod server;
mod status;
mod subresources;
pub mod upgrade_check;
mod version;

pub use audit::{AuditConfig, AuditFormat};
pub use auth::enrollment::Enrollment;
pub use auth::{AuthenticationConfig, AuthorizationMode, RequestHeaderConfig, User};
pub use cluster_version::{KubernetesVersion, VersionError};
pub use config::Config;
pub use error::Error;
pub use gateway::Gateway;
pub use kelson_generic::audit_webhook::{AuditMode, AuditWebhookConfig};
pub use kelson_generic::authentication::{OidcConfig, TokenWebhookConfig};
pub use kelson_generic::authorization::AuthorizationWebhookConfig;
pub use kelson_generic::config_file::ConfigFile;
pub use kelson_generic::election::LeadershipTimers;
pub use kelson_generic::metric_filter::MetricFilter;
pub use kelson_generic::storage::StoreOverride;
pub use kelson_generic::webhook::{Credentials, Endpoint};
pub use kelson_kinds::features::{Feature, FeatureGates, Gate};
use kelson_kinds::{cel, json_scan, long_work, nesting, protobuf};
pub use kelson_schema::{defaults, schema, table, validate};
pub use options::GatewayOptions;
pub use outbound::KubeletClient;
pub use registry::RuntimeConfig;
pub use server::extension::Extension;
pub use server::reserve::build_runtime;

#[cfg(test)]
mod tests;
