//! Authorization by webhooks, and the file that orders all authorizers.

mod config;
#[cfg(test)]
mod tests;
mod webhook;

use crate::config_file::{ReloadMetrics, reload_metrics};
pub use config::{ConfiguredAuthorizer, parse};
pub use webhook::{AuthorizationWebhookConfig, Verdict, WebhookAuthorizer};

/// The metrics of the file.
pub static RELOADS: ReloadMetrics = reload_metrics!("apiserver_authorization_config_controller");
