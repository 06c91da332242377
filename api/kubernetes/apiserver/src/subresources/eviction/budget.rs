//! What a PodDisruptionBudget says about the eviction of a pod.

use http::StatusCode;
use kelson_kinds::validate;
use kelson_kinds::versions;
use kelson_tree::{Value, json};
use kelson_wire::kube::timestamp;
use kelson_wire::store::ListOptions;

use super::set_condition;
use crate::admission::{Guarded, write_own};
use crate::cluster::CurrentObject;
use crate::object::metadata_text;
use crate::request::ApiRequest;
use crate::status::{ApiResult, StatusError};

/// Evictions of one budget that its controller has not confirmed yet.
const MAX_DISRUPTED: usize = 2000;
/// Attempts against others that write the same budget.
const MAX_ATTEMPTS: usize = 64;
/// Seconds after which a client should ask again about a budget that is not up to date.
const RETRY_AFTER: u32 = 10;
const CONDITION: &str = "DisruptionAllowed";

/// The permission to evict a pod.
pub(super) enum Clearance {
    /// The pod has no budget, or the disruption was taken from it.
    Granted,
    /// The budget with this name does not count the pod, as long as it is not ready.
    WhileUnready { budget: String },
}

/// Asks the budget of a pod, and takes the disruption from it.
///
/// # Errors
/// 429 if the budget allows none, 500 if the pod has several budgets, and what a hook says about the budget's status.
pub(super) async fn clear(request: &ApiRequest<'_>, pod: &Value, dry_run: bool) -> ApiResult<Clearance> {
    let Some(mut budget) = find(request, pod).await? else { return Ok(Clearance::Granted) };
    let name = metadata_text(&budget.value, "name").to_string();
    if !is_ready(pod) {
        let current = count(&budget.value, "currentHealthy");
        let desired = count(&budget.value, "desiredHealthy");
        if budget.value["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow" || current >= desired && desired > 0 {
            return Ok(Clearance::WhileUnready { budget: name });
        }
    }
    let budgets = &request.cluster.core.disruption_budgets;
    for _ in 0..MAX_ATTEMPTS {
        let CurrentObject { object, mut value, .. } = budget;
        check(&value)?;
        if dry_run {
            return Ok(Clearance::Granted);
        }
        take_one(&mut value, &request.target.name);
        match write_own(request, budgets, &value, object.mod_revision).await? {
            Guarded::Stored | Guarded::Changed(None) => return Ok(Clearance::Granted),
            Guarded::Refused(refusal) => return Err(refusal),
            Guarded::Changed(Some(now)) => {
                budget = CurrentObject::parse(request.cluster, &budgets.storage.resource, now)?
            }
        }
    }
    Err(unsettled(&name))
}

/// The budget that selects a pod. It is read from the store, so that it protects from its creation on.
async fn find(request: &ApiRequest<'_>, pod: &Value) -> ApiResult<Option<CurrentObject>> {
    let resource = &request.cluster.core.disruption_budgets.storage.resource;
    let prefix = resource.prefix(&request.target.namespace);
    let mut found = None;
    for object in request.cluster.store.list(prefix.into(), ListOptions::default()).await?.objects {
        let budget = CurrentObject::parse(request.cluster, resource, object)?;
        let selects = validate::selector_matches(&budget.value["spec"]["selector"], &pod["metadata"]["labels"]);
        if selects == Some(true) && found.replace(budget).is_some() {
            let message =
                "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
            return Err(StatusError::plain(message));
        }
    }
    Ok(found)
}

fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    object["status"]["conditions"].as_array()?.iter().find(|condition| condition["type"] == kind)
}

fn is_ready(pod: &Value) -> bool {
    condition(pod, "Ready").is_some_and(|ready| ready["status"] == "True")
}

fn count(budget: &Value, field: &str) -> i64 {
    budget["status"][field].as_i64().unwrap_or(0)
}

/// Checks that a budget allows one more disruption.
fn check(budget: &Value) -> ApiResult<()> {
    let name = metadata_text(budget, "name");
    if count(budget, "observedGeneration") < budget["metadata"]["generation"].as_i64().unwrap_or(0) {
        return Err(unsettled(name));
    }
    let (why, cause) = match count(budget, "disruptionsAllowed") {
        ..0 => ("pdb disruptions allowed is negative", None),
        _ if budget["status"]["disruptedPods"].as_object().is_some_and(|pods| pods.len() > MAX_DISRUPTED) => (
            "DisruptedPods map too big - too many evictions not confirmed by PDB controller",
            Some("too many pending evictions not confirmed by PDB controller"),
        ),
        0 => return Err(violation(&format!("The disruption budget {name} {}", shortage(budget)), 0)),
        1.. => return Ok(()),
    };
    let message = format!("poddisruptionbudget.policy {name:?} is forbidden: {why}");
    let refusal =
        StatusError::new(StatusCode::FORBIDDEN, "Forbidden", message).about("policy", "poddisruptionbudget", name);
    let cause =
        format!("The disruption budget {name} does not allow evicting pods currently: {}", cause.unwrap_or(why));
    Err(if versions::since(37) { refusal.with_cause("DisruptionBudget", cause, "") } else { refusal })
}

/// Why a budget allows no disruption, as the end of a sentence.
fn shortage(budget: &Value) -> String {
    const REFUSES: &str = "does not allow evicting pods currently";
    let current = count(budget, "currentHealthy");
    let desired = count(budget, "desiredHealthy");
    let explained = condition(budget, CONDITION).filter(|found| found["status"] == "False").and_then(|found| {
        let message = found["message"].as_str().filter(|message| !message.is_empty())?;
        Some((found["reason"].as_str().unwrap_or_default(), message))
    });
    match explained {
        Some(("SyncFailed", message)) => format!("{REFUSES} because it failed sync: {message}"),
        _ if current <= desired => format!("needs {desired} healthy pods and has {current} currently"),
        Some((reason, message)) => format!("{REFUSES} ({reason}): {message}"),
        None => REFUSES.into(),
    }
}

/// Records the eviction of a pod in the status of a budget.
fn take_one(budget: &mut Value, pod: &str) {
    let left = count(budget, "disruptionsAllowed") - 1;
    let generation = count(budget, "observedGeneration");
    let status = &mut budget["status"];
    status["disruptionsAllowed"] = left.into();
    status["disruptedPods"][pod] = timestamp::now().into();
    if left == 0 {
        let condition = json!({
            "type": CONDITION, "status": "False", "reason": "InsufficientPods", "message": "",
            "observedGeneration": generation,
        });
        set_condition(status, condition);
    }
}

/// 429 for a budget whose status is not up to date.
pub(super) fn unsettled(budget: &str) -> StatusError {
    violation(&format!("The disruption budget {budget} is still being processed by the server."), RETRY_AFTER)
}

fn violation(cause: &str, retry_after: u32) -> StatusError {
    let message = "Cannot evict pod as it would violate the pod's disruption budget.";
    let refusal = StatusError::too_many_requests().with_message(message);
    refusal.with_cause("DisruptionBudget", cause, "").with_retry_after(retry_after)
}
