//! `pods/binding`: a scheduler's decision becomes the pod's node.

use kelson_generic::config_file::aggregate;
use kelson_kinds::{schema, validate};
use kelson_tree::{Map, Value, json};
use kelson_wire::kube::timestamp;

use crate::admission::{self, Attributes};
use crate::object::{list_at, metadata_text, text_at};
use crate::registry::Subresource;
use crate::request::ApiRequest;
use crate::status::{Answer, ApiResult, StatusError};
use crate::{Feature, handlers};

/// `POST` to `pods/<name>/binding`, or to `bindings` with the pod's name in the body.
pub(crate) async fn create(request: &ApiRequest<'_>) -> Answer {
    Box::pin(admit_and_bind(request)).await?;
    Ok(handlers::success_created(request))
}

async fn admit_and_bind(request: &ApiRequest<'_>) -> ApiResult<()> {
    let mut body = handlers::decode_exchanged(request)?;
    let mut attributes = Attributes::unstored(request, &body, request.query.dry_run()?);
    admission::mutate(&mut attributes, &mut body).await?;
    check(request, &body)?;
    admission::validate(&attributes, &body).await?;

    let text = |pointer: &str| text_at(&body, pointer);
    let pod = text("/metadata/name");
    if pod.is_empty() {
        return Err(StatusError::bad_request("Name parameter required."));
    }
    let node = text("/target/name");
    let uid = text("/metadata/uid");
    let version = text("/metadata/resourceVersion");
    let mut target = request.target.clone();
    target.name = pod.to_string();
    let request = ApiRequest { target, query: request.query.clone(), ..*request };
    let annotations = body.pointer("/metadata/annotations").and_then(Value::as_object);
    let labels = body.pointer("/metadata/labels").and_then(Value::as_object);
    handlers::guaranteed_update(&request, Some(Subresource::Binding), &mut |current| {
        let found = current.object.mod_revision.to_string();
        if !version.is_empty() && version != found {
            let why = format!(
                "Precondition failed: ResourceVersion in precondition: {version}, ResourceVersion in object meta: {found}"
            );
            return Err(StatusError::conflict_kind("", "pods/binding", pod, &why));
        }
        let mut value = current.value.clone();
        bind(&request, &mut value, node, uid)?;
        for (field, entries) in [("annotations", annotations), ("labels", labels)] {
            if let Some(entries) = entries.filter(|entries| !entries.is_empty())
                && let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut)
                && let Some(map) = metadata.entry(field).or_insert_with(|| json!({})).as_object_mut()
            {
                map.extend(entries.clone());
            }
        }
        Ok(value)
    })
    .await
    .map(drop)
}

/// Checks the name and the target of a `Binding`.
fn check(request: &ApiRequest<'_>, binding: &Value) -> ApiResult<()> {
    if !request.target.name.is_empty() && metadata_text(binding, "name") != request.target.name {
        return Err(StatusError::bad_request("name in URL does not match name in Binding object"));
    }

    let ty = schema::kind("", "v1", "Binding").ok_or_else(|| StatusError::internal("no schema for Binding"))?;
    let errors: Vec<String> = validate::create(binding, ty).iter().map(ToString::to_string).collect();
    if errors.is_empty() { Ok(()) } else { Err(StatusError::plain(aggregate(&errors))) }
}

/// Puts the pod on the node, if it may be put anywhere yet.
fn bind(request: &ApiRequest<'_>, pod: &mut Value, node: &str, uid: &str) -> ApiResult<()> {
    let name = request.target.name.as_str();
    let refused = |why: &str| StatusError::conflict_kind("", "pods/binding", name, why);
    let current_uid = metadata_text(pod, "uid").to_string();
    if !uid.is_empty() && uid != current_uid {
        let why = format!("Precondition failed: UID in precondition: {uid}, UID in object meta: {current_uid}");
        return Err(refused(&why));
    }
    if pod.pointer("/metadata/deletionTimestamp").is_some() {
        return Err(refused(&format!("pod {name} is being deleted, cannot be assigned to a host")));
    }
    let before = text_at(pod, "/spec/nodeName");
    if !before.is_empty() {
        return Err(refused(&format!("pod {name} is already assigned to node \"{before}\"")));
    }
    if !list_at(pod, "/spec/schedulingGates").is_empty() {
        return Err(refused(&format!("pod {name} has non-empty .spec.schedulingGates")));
    }
    if let Some(spec) = pod.get_mut("spec").and_then(Value::as_object_mut) {
        spec.insert("nodeName".into(), node.into());
    }
    let Some(map) = pod.as_object_mut() else { return Ok(()) };
    let status = map.entry("status").or_insert_with(|| json!({}));
    if let Some(status) = status.as_object_mut() {
        if request.cluster.config.features.enabled(Feature::ClearingNominatedNodeNameAfterBinding) {
            status.remove("nominatedNodeName");
        }
        set_scheduled(status);
    }
    Ok(())
}

/// The condition `PodScheduled`, now true.
fn set_scheduled(status: &mut Map) {
    let conditions = status.entry("conditions").or_insert_with(|| json!([]));
    let Some(conditions) = conditions.as_array_mut() else { return };
    let now = timestamp::now();
    let condition = json!({"type": "PodScheduled", "status": "True", "lastTransitionTime": now});
    match conditions.iter_mut().find(|condition| condition["type"] == "PodScheduled") {
        Some(old) => *old = condition,
        None => conditions.push(condition),
    }
}
