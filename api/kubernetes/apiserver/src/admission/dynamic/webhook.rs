//! Mutating and validating webhooks.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use http::StatusCode;
use kelson_kinds::patch;
use kelson_tree::{Value, json};
use tokio::time::Instant;

use super::super::metrics::{Stage, WebhookOutcome, observe_webhook};
use super::super::{Attributes, Operation};
use super::answer::{self, Verdict};
use super::expressions::{MATCH_BUDGET, RequestVariables, Variables};
use super::request_variables::Authorizers;
use super::versions::{Versioned, Versions, take};
use super::webhook_config::Webhook;
use super::{MutationRounds, review};
use crate::outbound::CallError;
use crate::registry::Served;
use crate::request::notes::PATCH_ANNOTATION;
use crate::status::{ApiResult, StatusError};

/// Why a webhook did not allow a request.
enum Refusal {
    /// It could not be asked, or did not answer as it should.
    Failed(String),
    Denied(StatusError),
}

impl Webhook {
    /// The resource in the version for the webhook, if the request is for it.
    fn find(&self, attributes: &Attributes<'_>, versions: &mut Versions<'_>) -> ApiResult<Option<Arc<Served>>> {
        let Some(served) = self.matcher.find(attributes, versions.object) else { return Ok(None) };
        if self.conditions.is_empty() {
            return Ok(Some(served));
        }
        let shown = versions.of(&served)?;
        let facts = RequestVariables::new(&Authorizers::new(attributes), &shown.object, &shown.old, &shown.request);
        match self.conditions.hold(&facts, &Variables::default(), &mut MATCH_BUDGET.clone()) {
            Ok(holds) => Ok(holds.then_some(served)),
            Err(_) if self.ignores_failure => Ok(None),
            Err(error) => Err(attributes.forbidden(&shown.object, error)),
        }
    }

    /// Asks the webhook, and records the call in the metrics.
    async fn call(
        &self,
        attributes: &Attributes<'_>,
        shown: &Versioned<'_>,
        mutates: bool,
    ) -> Result<Verdict, Refusal> {
        let began = Instant::now();
        let result = self.ask(attributes, shown, mutates).await;
        let outcome = match &result {
            Ok(_) => WebhookOutcome::Allowed,
            Err(Refusal::Denied(error)) => WebhookOutcome::Denied(error.code()),
            Err(Refusal::Failed(_)) => WebhookOutcome::Failed { is_ignored: self.ignores_failure },
        };
        let stage = if mutates { Stage::Mutating } else { Stage::Validating };
        observe_webhook(attributes, &self.name, stage, outcome, began.elapsed());
        result
    }

    async fn ask(&self, attributes: &Attributes<'_>, shown: &Versioned<'_>, mutates: bool) -> Result<Verdict, Refusal> {
        if attributes.dry_run && !self.takes_dry_run {
            let why = format!("admission webhook {:?} does not support dry run", self.name);
            return Err(Refusal::Denied(StatusError::bad_request(why)));
        }
        let Some(version) = self.version else {
            let why = "could not create admission objects: webhook does not accept known AdmissionReview versions (v1, \
                       v1beta1)";
            return Err(Refusal::Failed(why.into()));
        };
        let target = self.target.as_ref();
        let target = target.map_err(|error| Refusal::Failed(format!("could not get REST client: {error}")))?;
        let settings = &attributes.request.admission.settings;
        let users = if mutates { &settings.mutating_credentials } else { &settings.validating_credentials };
        let target = &target.with_credentials(users);
        let _wait = crate::request::waits::Wait::begin();
        let uid = uuid::Uuid::new_v4().to_string();
        let review = review::text((version, &uid), &shown.request, &shown.object, &shown.old);
        let outbound = &attributes.request.cluster.outbound;
        // The webhook learns how long the request can still wait, rounded up to seconds.
        let left = attributes.request.deadline.saturating_duration_since(Instant::now());
        let left = Duration::from_secs(left.as_secs() + 1);
        let answer = outbound.call_webhook(target, review, self.timeout.min(left)).await;
        if let Err(CallError::Skipped(why)) = &answer {
            attributes.request.notes.warn(format!("webhook {:?} was skipped: {why}", self.name));
            attributes.annotate(format!("{}/skipped", self.name), "simulated");
            return Ok(Verdict::default());
        }
        let body = answer.map_err(|error| Refusal::Failed(format!("failed to call webhook: {error}")))?;
        let verdict = answer::parse(&body, (&uid, version), mutates);
        let verdict =
            verdict.map_err(|error| Refusal::Failed(format!("received invalid webhook response: {error}")))?;
        for (key, value) in &verdict.annotations {
            attributes.annotate(format!("{}/{key}", self.name), value.as_str().unwrap_or_default());
        }
        attributes.request.notes.warn_all(verdict.warnings.iter().cloned());
        if verdict.allowed { Ok(verdict) } else { Err(Refusal::Denied(self.denial(&verdict.status))) }
    }

    /// The error of a request that the webhook denied.
    fn denial(&self, status: &Value) -> StatusError {
        let denied = format!("admission webhook {:?} denied the request", self.name);
        let text = |field: &str| status[field].as_str().filter(|text| !text.is_empty());
        let message = match text("message").or_else(|| text("reason")) {
            Some(why) => format!("{denied}: {why}"),
            None => format!("{denied} without explanation"),
        };
        StatusError::from_status(status, StatusCode::BAD_REQUEST).with_message(message)
    }

    /// The error of a request for which the webhook failed. `None`: it is allowed all the same.
    fn failure(&self, attributes: &Attributes<'_>, why: &str, annotation: String) -> Option<StatusError> {
        let message = format!("failed calling webhook {:?}: {why}", self.name);
        if self.ignores_failure {
            tracing::warn!(webhook = self.name, message, "a webhook failed, the request is allowed");
            attributes.request.notes.annotate(annotation, self.name.as_str());
            return None;
        }
        Some(StatusError::internal(message))
    }
}

/// Calls the mutating webhooks one after the other.
///
/// # Errors
/// The denial or failure of one of them.
pub async fn mutate(
    webhooks: &[Webhook],
    attributes: &Attributes<'_>,
    object: &mut Value,
    rounds: &mut MutationRounds,
) -> ApiResult<()> {
    let has_object = attributes.operation != Operation::Delete;
    let round = usize::from(rounds.is_second);
    rounds.webhooks.begin(rounds.is_second, object);
    for (at, webhook) in webhooks.iter().enumerate() {
        let mut versions = Versions::new(attributes, has_object.then_some(&*object));
        let Some(served) = webhook.find(attributes, &mut versions)? else { continue };
        if rounds.webhooks.skips(rounds.is_second, &webhook.key) {
            continue;
        }
        let shown = versions.of(&served)?;
        let annotate = |prefix: &str, members: String| {
            let configuration = json!(webhook.configuration);
            let name = json!(webhook.name);
            let value = format!("{{\"configuration\":{configuration},\"webhook\":{name},{members}}}");
            attributes.request.notes.annotate(format!("{prefix}round_{round}_index_{at}"), value);
        };
        let verdict = match webhook.call(attributes, &shown, true).await {
            Ok(verdict) => Ok(verdict),
            Err(Refusal::Denied(error)) => Err(error),
            Err(Refusal::Failed(why)) => {
                let key = format!("failed-open.mutation.webhook.admission.k8s.io/round_{round}_index_{at}");
                // A webhook whose failure is ignored counts as called without a change, so that it can be called again.
                webhook.failure(attributes, &why, key).map_or_else(|| Ok(Verdict::default()), Err)
            }
        };
        let has_patch = |verdict: &Verdict| verdict.patch.as_array().is_some_and(|operations| !operations.is_empty());
        let unpatched = verdict.as_ref().is_ok_and(has_patch).then(|| Value::clone(&shown.object));
        drop((versions, shown));
        let changed = verdict.and_then(|verdict| {
            let Some(unpatched) = unpatched else { return Ok(false) };
            let changed = apply(webhook, attributes, &served, (unpatched, object), &verdict.patch)?;
            annotate(PATCH_ANNOTATION, format!("\"patch\":{},\"patchType\":\"JSONPatch\"", verdict.patch));
            Ok(changed)
        });
        annotate("mutation.webhook.admission.k8s.io/", format!("\"mutated\":{}", matches!(changed, Ok(true))));
        if changed? {
            rounds.webhooks.repeat();
            rounds.changed = true;
        }
        if webhook.reinvoked {
            rounds.webhooks.done.insert(webhook.key.clone());
        }
    }
    rounds.webhooks.output = Some(object.clone());
    Ok(())
}

/// Applies the patch of a webhook; returns whether it changes the object.
fn apply(
    webhook: &Webhook,
    attributes: &Attributes<'_>,
    served: &Served,
    (shown, object): (Value, &mut Value),
    patch: &Value,
) -> ApiResult<bool> {
    if shown.is_null() {
        return Err(StatusError::internal(format!(
            "admission webhook {:?} attempted to modify the object, which is not supported for this operation",
            webhook.name
        )));
    }
    let patched = patch::apply_json(shown.clone(), patch.clone()).map_err(StatusError::internal)?;
    take(attributes, served, shown, patched, object)
}

/// Calls the validating webhooks, all at once.
///
/// # Errors
/// The denial or failure of the first of them.
pub async fn validate(webhooks: &[Webhook], attributes: &Attributes<'_>, versions: &mut Versions<'_>) -> ApiResult<()> {
    let mut calls = Vec::new();
    for webhook in webhooks {
        if let Some(served) = webhook.find(attributes, versions)? {
            calls.push((webhook, versions.of(&served)?));
        }
    }
    let answers =
        calls.iter().map(|(webhook, shown)| async move { (webhook, webhook.call(attributes, shown, false).await) });
    // Each ignored failure is annotated, also behind a denial.
    let mut first_error = None;
    for (at, (webhook, answer)) in join_all(answers).await.into_iter().enumerate() {
        let error = match answer {
            Ok(_) => None,
            Err(Refusal::Denied(error)) => Some(error),
            Err(Refusal::Failed(why)) => {
                let key = format!("failed-open.validating.webhook.admission.k8s.io/round_0_index_{at}");
                webhook.failure(attributes, &why, key)
            }
        };
        first_error = first_error.or(error);
    }
    first_error.map_or(Ok(()), Err)
}
