//! The `scale` subresource: replicas, and nothing else, of whatever has them.

use http::{Method, StatusCode};
use kelson_tree::{Value, json};

use crate::cluster::CurrentObject;
use crate::field_manager::scale::{ScaleEntries, field_manager};
use crate::handlers::{self, ParsedPatch};
use crate::object::{metadata_mut, metadata_text};
use crate::patch::PatchKind;
use crate::registry::{ObjectType, Resource, Subresource, scale, strategy};
use crate::request::ApiRequest;
use crate::status::{Answer, ApiResult, Cause, StatusError};

/// The number that a patch sees in the scale of a custom resource without one, as in kube-apiserver.
const NO_REPLICAS: i64 = i32::MIN as i64;

/// `GET`, `PUT` or `PATCH` of a scale.
pub(crate) async fn answer(request: &ApiRequest<'_>) -> Answer {
    let target = &request.target;
    let resource = target.resource();
    let scale = match request.parts.method {
        Method::GET | Method::HEAD => {
            let current = request.cluster.load(resource, &target.namespace, &target.name).await?;
            if lacks_replicas(resource, &current.value) {
                return Err(StatusError::internal(replicas_problem(resource, "does not exist")));
            }
            scale::of(&resource.scale, &current.value, current.object.mod_revision)
        }
        _ => write(request, &Change::of(request)?).await?,
    };
    handlers::finish(request, StatusCode::OK, scale.to_string().into())
}

/// What a request does to a scale.
enum Change {
    Apply(Value),
    Patch(PatchKind, ParsedPatch),
    Replace(Value),
}

impl Change {
    fn of(request: &ApiRequest<'_>) -> ApiResult<Change> {
        if request.parts.method != Method::PATCH {
            let body = handlers::decode_exchanged(request)?;
            handlers::check_name(request, &body)?;
            return Ok(Change::Replace(body));
        }
        Ok(match handlers::patch_kind(request)? {
            PatchKind::Apply => Change::Apply(handlers::configuration(request)?),
            kind => Change::Patch(kind, ParsedPatch::parse(request, kind)?),
        })
    }

    /// The new scale with its entries. Both scales are normalized.
    fn apply(&self, request: &ApiRequest<'_>, live: Value) -> ApiResult<Value> {
        let mut new = match self {
            Change::Apply(config) => {
                let force = request.query.flag("force");
                let is_custom = request.resource().codec.is_some();
                if is_custom && live.pointer("/metadata/managedFields/0").is_none() {
                    return Err(unconvertible("create manager for existing fields: failed to convert live object"));
                }
                let applied = field_manager(request).apply(Some(live), config, force)?;
                if is_custom && applied.is_changed {
                    return Err(unconvertible("convert new object"));
                }
                return normalized(applied.object);
            }
            Change::Patch(kind, patch) => patch.apply_to_scale(request, *kind, &live)?,
            Change::Replace(body) => body.clone(),
        };
        field_manager(request).update(Some(&live), &mut new);
        Ok(new)
    }
}

/// kube-apiserver fails in these steps of an apply to the scale of a custom resource. A client that relied on such an
/// apply would only work here.
fn unconvertible(step: &str) -> StatusError {
    StatusError::plain(format!(
        "failed to {step} to proper version: as in Kubernetes, the scale of a custom resource cannot be applied; use \
         a merge patch or an update"
    ))
}

/// Whether a custom resource has no number of replicas. A built-in kind leaves out 0.
fn lacks_replicas(resource: &Resource, object: &Value) -> bool {
    matches!(resource.object, ObjectType::Custom(_)) && object.pointer(&resource.scale.spec).is_none()
}

fn replicas_problem(resource: &Resource, problem: &str) -> String {
    format!("the spec replicas field {:?} {problem}", resource.scale.spec.replace('/', "."))
}

fn normalized(mut scale: Value) -> ApiResult<Value> {
    strategy::normalize_kind("autoscaling", "v1", "Scale", &mut scale)?;
    Ok(scale)
}

/// Writes the number of replicas.
async fn write(request: &ApiRequest<'_>, change: &Change) -> ApiResult<Value> {
    let name = request.target.name.as_str();
    let paths = &request.resource().scale;
    let outcome = handlers::guaranteed_update(request, Some(Subresource::Scale), &mut |current: &CurrentObject| {
        let mut value = current.value.clone();
        let entries = ScaleEntries::take(request, &mut value);
        let mut live = normalized(scale::of(paths, &value, current.object.mod_revision))?;
        if lacks_replicas(request.resource(), &value) {
            live["spec"]["replicas"] = NO_REPLICAS.into();
        }
        entries.write_scale(&mut live);
        let scale = change.apply(request, live)?;
        let text = |field: &str| metadata_text(&scale, field);
        handlers::check_name(request, &scale)?;
        let replicas = scale.pointer("/spec/replicas").and_then(Value::as_i64).unwrap_or(0);
        if replicas == NO_REPLICAS && lacks_replicas(request.resource(), &value) {
            return Err(StatusError::bad_request(replicas_problem(request.resource(), "cannot be empty")));
        }
        // The number of a custom resource is checked with the object.
        if replicas < 0 && request.resource().codec.is_none() {
            let cause = Cause::invalid("spec.replicas", &format!("{replicas}: must be greater than or equal to 0"));
            return Err(StatusError::invalid_kind("autoscaling", "Scale", name, vec![cause]));
        }
        scale::set_replicas(&mut value, &paths.spec, json!(replicas))?;
        entries.write_object(&scale, &mut value);
        // The preconditions of the scale hold for the object.
        for field in ["resourceVersion", "uid"].into_iter().filter(|field| !text(field).is_empty()) {
            metadata_mut(&mut value)?.insert(field.into(), text(field).into());
        }
        Ok(value)
    })
    .await?;
    let text = request.target.served.present(&outcome.object.text)?;
    let value: Value = serde_json::from_slice(&text).map_err(StatusError::internal)?;
    Ok(scale::of(paths, &value, outcome.revision))
}
