//! `pods/eviction`: a deletion that disruption budgets can refuse.

mod budget;

use http::StatusCode;
use kelson_tree::{Value, json};
use kelson_wire::kube::timestamp;
use kelson_wire::store::Written;

use crate::admission::{self, Attributes};
use crate::cluster::{CurrentObject, system_fields};
use crate::handlers::{self, delete_object};
use crate::object::metadata_text;
use crate::request::{ApiRequest, DeleteOptions, Preconditions};
use crate::status::{Answer, ApiResult, Cause, StatusError};
use budget::Clearance;

/// Attempts against others that write the same pod.
const MAX_ATTEMPTS: usize = 20;
const UNSAFE_DELETION: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";

/// The deletion that an Eviction asks for.
struct Eviction<'a> {
    request: &'a ApiRequest<'a>,
    /// `DeleteOptions` as an object.
    options: Value,
    dry_run: bool,
}

/// `POST` to `pods/<name>/eviction`.
pub(crate) async fn create(request: &ApiRequest<'_>) -> Answer {
    let mut body = handlers::decode_exchanged(request)?;
    system_fields::clear(request.resource(), &request.target.namespace, &mut body)?;
    let is_dry_request = request.query.dry_run()?;
    let mut attributes = Attributes::unstored(request, &body, is_dry_request);
    admission::mutate(&mut attributes, &mut body).await?;
    check(request, &body)?;

    if is_dry_request && let Some(options) = body.get_mut("deleteOptions").and_then(Value::as_object_mut) {
        options.entry("dryRun").or_insert_with(|| json!(["All"]));
    }
    admission::validate(&attributes, &body).await?;

    let options = body.get_mut("deleteOptions").map(Value::take).filter(Value::is_object).unwrap_or_else(|| json!({}));
    let dry_run = is_dry_request || options["dryRun"].as_array().is_some_and(|all| all.contains(&json!("All")));
    Eviction { request, options, dry_run }.run().await?;
    Ok(handlers::success_created(request))
}

/// Checks the name and the options of an `Eviction`.
fn check(request: &ApiRequest<'_>, eviction: &Value) -> ApiResult<()> {
    if metadata_text(eviction, "name") != request.target.name {
        return Err(StatusError::bad_request("name in URL does not match name in Eviction object"));
    }
    if eviction["deleteOptions"][UNSAFE_DELETION] == true {
        let detail = "true: can not be set for pod eviction, try after removing the option";
        let cause = Cause::invalid(&format!("deleteOptions.{UNSAFE_DELETION}"), detail);
        return Err(StatusError::invalid_kind("policy", "Eviction", &request.target.name, vec![cause]));
    }
    Ok(())
}

impl Eviction<'_> {
    /// Deletes the pod if its budget allows it. Where the decision rests on the state of the pod (pending, or not
    /// ready), only the revision that was examined is deleted.
    async fn run(&self) -> ApiResult<()> {
        let cluster = self.request.cluster;
        let target = &self.request.target;
        for _ in 0..MAX_ATTEMPTS {
            let pod = cluster.load(target.resource(), &target.namespace, &target.name).await?;
            self.check_options(&pod)?;
            let phase = pod.value["status"]["phase"].as_str().unwrap_or_default();
            if matches!(phase, "Succeeded" | "Failed") || !metadata_text(&pod.value, "deletionTimestamp").is_empty() {
                return self.delete(pod, false).await.map(drop);
            }
            if phase == "Pending" {
                if self.delete(pod, true).await? {
                    return Ok(());
                }
                continue;
            }
            return match budget::clear(self.request, &pod.value, self.dry_run).await? {
                Clearance::Granted => self.delete(pod, false).await.map(drop),
                Clearance::WhileUnready { budget: name } => {
                    self.delete(pod, true).await?.then_some(()).ok_or_else(|| budget::unsettled(&name))
                }
            };
        }
        Err(StatusError::modified(target.resource(), &target.name))
    }

    /// Marks the pod as disrupted and deletes it. False: `is_guarded`, and the pod has changed since it was read.
    async fn delete(&self, pod: CurrentObject, is_guarded: bool) -> ApiResult<bool> {
        let target = &self.request.target;
        let has_version = self.precondition("resourceVersion").is_some();
        let Some(revision) = self.mark(pod, is_guarded && !has_version).await? else { return Ok(false) };
        let mut options = self.options.clone();
        if is_guarded || has_version {
            options["preconditions"]["resourceVersion"] = revision.to_string().into();
        }
        let options = DeleteOptions::from_value(options)?;
        let pod = (&**target.resource(), target.namespace.as_str(), target.name.as_str());
        match delete_object(self.request.cluster, pod, &options, self.dry_run, None).await {
            Err(error) if error.code() == StatusCode::CONFLICT && is_guarded && !has_version => Ok(false),
            deleted => deleted.map(|_| true),
        }
    }

    /// Sets the condition from which controllers see the cause of the pod's end; returns the pod's revision. `None`:
    /// `is_guarded`, and the pod has changed.
    async fn mark(&self, mut pod: CurrentObject, is_guarded: bool) -> ApiResult<Option<i64>> {
        let target = &self.request.target;
        for _ in 0..MAX_ATTEMPTS {
            self.check_preconditions(&pod)?;
            let CurrentObject { object, mut value, .. } = pod;
            let condition = json!({
                "type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI",
                "message": "Eviction API: evicting",
            });
            if self.dry_run || !set_condition(&mut value["status"], condition) {
                return Ok(Some(object.mod_revision));
            }
            let text = value.to_string().into();
            match self.request.cluster.store.try_put(object.key, text, object.mod_revision, object.lease).await? {
                Written::Done { revision } => return Ok(Some(revision)),
                Written::Conflict { current: None, .. } => {
                    return Err(StatusError::not_found(target.resource(), &target.name));
                }
                Written::Conflict { .. } if is_guarded => return Ok(None),
                Written::Conflict { current: Some(now), .. } => {
                    pod = CurrentObject::parse(self.request.cluster, target.resource(), now)?
                }
            }
        }
        Err(StatusError::modified(target.resource(), &target.name))
    }

    /// Refuses invalid options before the budget or the pod changes. A failed precondition takes precedence, except in
    /// a dry run.
    fn check_options(&self, pod: &CurrentObject) -> ApiResult<()> {
        let checked = DeleteOptions::from_value(self.options.clone()).and_then(|options| options.is_dry_run());
        if checked.is_err() && !self.dry_run {
            self.check_preconditions(pod)?;
        }
        checked.map(drop)
    }

    fn precondition(&self, field: &str) -> Option<&str> {
        self.options["preconditions"][field].as_str()
    }

    fn check_preconditions(&self, pod: &CurrentObject) -> ApiResult<()> {
        let [uid, resource_version] =
            ["uid", "resourceVersion"].map(|field| self.precondition(field).map(String::from));
        let mut options = DeleteOptions::default();
        options.preconditions = Some(Preconditions { uid, resource_version });

        let target = &self.request.target;
        let uid = metadata_text(&pod.value, "uid");
        handlers::check_preconditions(target.resource(), &target.name, &options, uid, pod.object.mod_revision)
    }
}

/// Adds a condition to a status, or replaces that of its type; returns whether the status has changed. The time of the
/// transition stays unless the condition's own `status` changes.
fn set_condition(status: &mut Value, mut condition: Value) -> bool {
    condition["lastTransitionTime"] = timestamp::now().into();
    let Some(conditions) = status["conditions"].as_array_mut() else {
        status["conditions"] = json!([condition]);
        return true;
    };
    let Some(known) = conditions.iter_mut().find(|known| known["type"] == condition["type"]) else {
        conditions.push(condition);
        return true;
    };
    if known["status"] == condition["status"] && known["lastTransitionTime"].is_string() {
        condition["lastTransitionTime"] = known["lastTransitionTime"].clone();
    }
    let differs = *known != condition;
    *known = condition;
    differs
}
