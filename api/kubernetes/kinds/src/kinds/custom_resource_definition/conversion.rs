//! How objects are converted between versions.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kelson_common::tls::Verifier;
use kelson_tree::Value;

use crate::validate::check::one_of;
use crate::validate::read::{boolean, child, has_condition, list, text};
use crate::validate::{Errors, Path, webhook};

fn bundle(spec: &Value) -> &str {
    spec.pointer("/conversion/webhook/clientConfig/caBundle").and_then(Value::as_str).unwrap_or_default()
}

/// Why the `caBundle` of the webhook has no certificate. `None` if it has one, or is empty.
pub fn bundle_problem(spec: &Value) -> Option<&'static str> {
    let pem = STANDARD.decode(bundle(spec)).unwrap_or_default();
    let has_blocks = memchr::memmem::find(&pem, b"-----END ").is_some();
    (!pem.is_empty() && Verifier::new("caBundle", &pem).is_err()).then_some(match has_blocks {
        true => "unable to load root certificates: no valid certificate authority data seen",
        false => "unable to load root certificates: unable to parse bytes as PEM block",
    })
}

/// Checks `conversion` of a spec. `old` is the whole definition before.
pub fn check(spec: &Value, old: Option<&Value>, path: &Path<'_>, errors: &mut Errors) {
    let conversion = child(spec, "conversion");
    if !conversion.is_object() {
        return;
    }
    let strategy = text(conversion, "strategy");
    if strategy != "None" && boolean(spec, "preserveUnknownFields") {
        errors.invalid(&path.field("strategy"), strategy, "must be None if spec.preserveUnknownFields is true");
    }
    one_of(conversion, "strategy", &["None", "Webhook"], path, errors);
    let webhook = child(conversion, "webhook");
    let client = webhook.get("clientConfig").filter(|client| !client.is_null());
    let client_path = path.field("webhookClientConfig");
    let versions_path = path.field("conversionReviewVersions");
    if strategy == "Webhook" {
        match client {
            Some(client) => webhook::client_config(client, &client_path, errors),
            None => errors.required(&client_path, "required when strategy is set to Webhook"),
        }
        // Installers put a placeholder there first. A resource that is served must not lose its bundle.
        let is_served = |old: &Value| has_condition(child(old, "status"), "Established", "True");
        if old.is_some_and(|old| is_served(old) && bundle_problem(child(old, "spec")).is_none())
            && let Some(problem) = bundle_problem(spec)
        {
            errors.invalid(&client_path.field("caBundle"), bundle(spec), problem);
        }
        return webhook::review_versions(webhook, "conversionReviewVersions", "", path, errors);
    }
    let detail = "should not be set when strategy is not set to Webhook";
    if client.is_some() {
        errors.forbidden(&client_path, detail);
    }
    if !list(webhook, "conversionReviewVersions").is_empty() {
        errors.forbidden(&versions_path, detail);
    }
}
