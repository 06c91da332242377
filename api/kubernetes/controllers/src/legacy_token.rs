//! Removes the token Secrets that Kubernetes before 1.24 generated for each service account, once they are unused.
//!
//! A token is first marked as invalid, which the API server enforces and an administrator can undo. It is deleted after
//! another period. Nothing happens until the API server has recorded uses for one period.

use std::sync::Arc;
use std::time::Duration;

use kelson_objects::{Object, core};
use kelson_wire::kube::work_queue::{Key, WorkQueue};
use kelson_wire::kube::{Gvr, ListParams, ObjectKey, ObjectMeta, timestamp};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::context::ControllerContext;
use crate::control;
use crate::controller::{Controller, queued};
use crate::error::Error;
use crate::view::{Seconds, now_seconds, rfc3339, seconds, since_epoch};

/// Key of the ConfigMap with the date since which uses are recorded. It is the only key of the controller.
const TRACKING: &str = "kube-system/kube-apiserver-legacy-service-account-token-tracking";
/// Labels of a Secret with a date.
const LAST_USED: &str = "kubernetes.io/legacy-token-last-used";
const INVALID_SINCE: &str = "kubernetes.io/legacy-token-invalid-since";
const DAY: Seconds = 24 * 3600;
/// Objects per page of a list.
const PAGE: usize = 500;

/// A Secret without its data.
#[derive(Deserialize)]
struct Secret {
    metadata: ObjectMeta,
}

#[derive(Debug, PartialEq)]
enum Step {
    Keep,
    Invalidate,
    Delete,
}

/// Returns the end of the day with this date.
fn end_of_day(date: &str) -> Option<Seconds> {
    timestamp::parse(&format!("{date}T00:00:00Z")).map(|start| since_epoch(start) + DAY)
}

/// Returns the step for a generated token that no pod uses. What happened after `cutoff` keeps it.
fn plan(secret: &ObjectMeta, cutoff: Seconds) -> Step {
    let is_used = secret.labels.get(LAST_USED).is_some_and(|date| end_of_day(date).is_none_or(|end| end > cutoff));
    if is_used || secret.is_terminating() || seconds(secret.creation_timestamp.as_deref()) >= cutoff {
        return Step::Keep;
    }
    match secret.labels.get(INVALID_SINCE).and_then(|date| end_of_day(date)) {
        None => Step::Invalidate,
        Some(end) if end <= cutoff => Step::Delete,
        Some(_) => Step::Keep,
    }
}

/// Whether a value has this string anywhere. Pods name Secrets in many fields, and a false match only keeps a token.
fn mentions(value: &Value, name: &str) -> bool {
    match value {
        Value::Array(items) => items.iter().any(|item| mentions(item, name)),
        Value::Object(fields) => fields.values().any(|field| mentions(field, name)),
        other => other == name,
    }
}

/// The controller.
pub(crate) struct LegacyTokenCleaner {
    context: Arc<ControllerContext>,
    queue: WorkQueue,
}

impl LegacyTokenCleaner {
    /// Creates the controller and registers it with the shared informers.
    pub(crate) fn new(context: &Arc<ControllerContext>) -> Arc<LegacyTokenCleaner> {
        let this = Arc::new(LegacyTokenCleaner { context: context.clone(), queue: WorkQueue::new(Duration::ZERO) });
        this.on_change(&context.config_maps, |this, delta| {
            let meta = &delta.latest().metadata;
            let tracking = ObjectKey::parse(TRACKING);
            if *meta.name == *tracking.name && *meta.namespace == *tracking.namespace {
                this.queue.add(TRACKING.into());
            }
        });
        this
    }

    /// Whether a token was generated for its service account, which then lists it, and no pod names it.
    async fn is_generated_and_unused(&self, secret: &ObjectMeta) -> Result<bool, Error> {
        let annotation = |part: &str| secret.annotations.get(&format!("kubernetes.io/service-account.{part}"));
        let Some(name) = annotation("name").filter(|name| !name.is_empty()) else { return Ok(false) };
        let account = self
            .context
            .manager_api(&Gvr::SERVICE_ACCOUNTS)
            .get_live::<core::ServiceAccount>(&secret.namespace, name)
            .await?;
        let account = account.unwrap_or_default();
        let is_same = annotation("uid").is_none_or(|uid| uid.is_empty() || account.metadata().uid() == uid);
        if !is_same || !mentions(account.secrets().json(), &secret.name) {
            return Ok(false);
        }
        let pods =
            self.context.manager.list::<core::Pod>(&Gvr::PODS, &secret.namespace, &ListParams::default()).await?;
        Ok(!pods.items.iter().any(|pod| mentions(pod.spec().json(), &secret.name)))
    }

    async fn clean(&self, secret: &ObjectMeta, now: Seconds, cutoff: Seconds) -> Result<(), Error> {
        let client = &self.context.client;
        let step = plan(secret, cutoff);
        if step == Step::Keep || !self.is_generated_and_unused(secret).await? {
            return Ok(());
        }
        // The resource version protects a token that was just used.
        let mut metadata = control::guard(secret);
        if step == Step::Delete {
            let options = json!({"preconditions": metadata});
            return control::ignore_gone(client.delete(&Gvr::SECRETS, &secret.namespace, &secret.name, &options).await);
        }
        metadata.labels_mut().insert(INVALID_SINCE, rfc3339(now).split('T').next());
        self.context.api(&Gvr::SECRETS).patch(secret, &json!({"metadata": metadata})).await
    }
}

queued!(LegacyTokenCleaner, "legacy token cleaner");

impl Controller for LegacyTokenCleaner {
    async fn sync(&self, key: &Key) -> Result<Option<Duration>, Error> {
        let ObjectKey { namespace, name } = ObjectKey::parse(key);
        let Some(tracking) = self.context.api(&Gvr::CONFIG_MAPS).get_live::<core::ConfigMap>(namespace, name).await?
        else {
            return Ok(None);
        };
        let now = now_seconds();
        let period = self.context.config.legacy_token_clean_up_period;
        let cutoff = now.saturating_sub(i64::try_from(period.as_secs()).unwrap_or(i64::MAX));
        let next = Some(Duration::from_secs(DAY.unsigned_abs()));
        if tracking.data().get("since").and_then(end_of_day).is_none_or(|since| since > cutoff) {
            return Ok(next);
        }
        let field_selector = "type=kubernetes.io/service-account-token".to_string();
        let mut params = ListParams { field_selector, limit: PAGE, ..ListParams::default() };
        loop {
            let page = self.context.manager.list::<Secret>(&Gvr::SECRETS, "", &params).await?;
            for secret in &page.items {
                self.clean(&secret.metadata, now, cutoff).await?;
            }
            if page.metadata.continue_token.is_empty() {
                return Ok(next);
            }
            params.continue_token = page.metadata.continue_token;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unused_token_becomes_invalid_and_is_deleted_one_period_later() {
        let step = |created: &str, labels: Value| {
            let secret = json!({"creationTimestamp": format!("{created}T00:00:00Z"), "labels": labels});
            plan(&serde_json::from_value(secret).unwrap(), seconds(Some("2025-06-01T12:00:00Z")))
        };
        assert_eq!(step("2025-06-02", json!({})), Step::Keep);
        assert_eq!(step("2020-01-01", json!({LAST_USED: "2025-06-01"})), Step::Keep);
        assert_eq!(step("2020-01-01", json!({LAST_USED: "unreadable"})), Step::Keep);
        assert_eq!(step("2020-01-01", json!({LAST_USED: "2025-05-31"})), Step::Invalidate);
        assert_eq!(step("2020-01-01", json!({INVALID_SINCE: "2025-06-01"})), Step::Keep);
        assert_eq!(step("2020-01-01", json!({INVALID_SINCE: "2025-05-31"})), Step::Delete);
    }
}
