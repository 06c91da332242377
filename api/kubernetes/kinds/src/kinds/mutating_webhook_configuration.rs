//! MutatingWebhookConfiguration: webhooks that may change objects during admission.

use super::validating_webhook_configuration;
use crate::strategy::Strategy;

/// Both kinds of configurations have the same rules and columns.
pub(crate) const STRATEGY: Strategy =
    Strategy { kind: "MutatingWebhookConfiguration", ..validating_webhook_configuration::STRATEGY };
