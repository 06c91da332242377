//! The plugins that run only with a configuration file: EventRateLimit and ImagePolicyWebhook.

use std::time::Instant;

use kelson_generic::admission::EventOrigin;
use kelson_tree::Value;

use super::Attributes;
use crate::status::{ApiResult, StatusError};

/// EventRateLimit.
///
/// # Errors
/// 429 if a limit is reached.
pub fn limit_events(attributes: &Attributes<'_>, event: &Value) -> ApiResult<()> {
    let request = attributes.request;
    let Some(plugin) = request.admission.settings.event_rate.as_ref().filter(|_| !attributes.dry_run) else {
        return Ok(());
    };
    let origin = EventOrigin { namespace: &attributes.namespace, user: &request.user.name, event: &event.into() };
    let refuse =
        |why| StatusError::too_many_requests().with_retry_after(0).with_message(format!("Too many requests: {why}"));
    plugin.admit(origin, Instant::now()).map_err(refuse)
}

/// ImagePolicyWebhook.
///
/// # Errors
/// 403 if the webhook refuses an image, or fails and may not.
pub async fn check_images(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let Some(plugin) = &attributes.request.admission.settings.image_policy else { return Ok(()) };
    let lists: &[&str] = match attributes.subresource {
        None => &["containers", "initContainers"],
        Some(_) => &["ephemeralContainers"],
    };
    let verdict = plugin.review(&attributes.namespace, &pod.into(), lists).await;
    verdict.annotations.into_iter().for_each(|(name, value)| attributes.annotate(name, value));
    verdict.refusal.map_or(Ok(()), |why| Err(attributes.forbidden(pod, why)))
}
