//! One webhook of a configuration, parsed.

use std::time::Duration;

use kelson_tree::Value;

use super::constraints::MatchConstraints;
use super::expressions::MatchConditions;
use crate::outbound::WebhookTarget;

/// Time that a webhook has if its configuration does not say.
const DEFAULT_TIMEOUT: u64 = 10;

/// One webhook of a configuration.
pub struct Webhook {
    pub(super) configuration: String,
    pub(super) name: String,
    /// Name among all webhooks.
    pub(super) key: String,
    pub(super) matcher: MatchConstraints,
    pub(super) conditions: MatchConditions,
    pub(super) target: Result<WebhookTarget, String>,
    pub(super) timeout: Duration,
    pub(super) ignores_failure: bool,
    /// Whether it can be called for a dry run.
    pub(super) takes_dry_run: bool,
    /// Whether it wants to see changes that others make after it.
    pub(super) reinvoked: bool,
    /// Version of AdmissionReview; `None` if it takes none that exists.
    pub(super) version: Option<&'static str>,
}

impl Webhook {
    /// The webhooks of a configuration.
    pub fn parse(configuration: &Value) -> Vec<Webhook> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_string();
        let of = text(&configuration["metadata"]["name"]);
        let webhooks = configuration["webhooks"].as_array().into_iter().flatten().enumerate();
        let parse = |(at, webhook): (usize, &Value)| {
            let name = text(&webhook["name"]);
            let mut versions = webhook["admissionReviewVersions"].as_array().into_iter().flatten();
            Webhook {
                key: format!("{of}/{name}/{at}"),
                configuration: of.clone(),
                matcher: MatchConstraints::of_webhook(webhook),
                conditions: MatchConditions::parse(&webhook["matchConditions"]),
                target: WebhookTarget::parse(&webhook["clientConfig"]),
                timeout: Duration::from_secs(webhook["timeoutSeconds"].as_u64().unwrap_or(DEFAULT_TIMEOUT)),
                ignores_failure: webhook["failurePolicy"] == "Ignore",
                takes_dry_run: matches!(webhook["sideEffects"].as_str(), Some("None" | "NoneOnDryRun")),
                reinvoked: webhook["reinvocationPolicy"] == "IfNeeded",
                version: versions.find_map(|version| ["v1", "v1beta1"].into_iter().find(|known| version == *known)),
                name,
            }
        };
        webhooks.map(parse).collect()
    }
}
