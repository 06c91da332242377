//! Keeps Priority and Fairness in step with its objects, reports dangling FlowSchemas, and restores the default ones.

use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, header};
use kelson_common::strconv::parse_bool;
use kelson_generic::flow::ADJUSTMENT_INTERVAL;
use kelson_tree::{Value, json};
use kelson_wire::kube::timestamp;
use kelson_wire::url::format_url;
use tokio::time::{Instant, MissedTickBehavior};

use super::default_objects::{self, FLOW_CONTROL_GROUP, dangling_condition};
use super::progress::Step;
use crate::object::metadata_text;
use crate::registry::{Served, strategy};
use crate::server::{ServerState, local};

const AUTO_UPDATE: &str = "apf.kubernetes.io/autoupdate-spec";
const PRODUCER: &str = "fieldManager=api-priority-and-fairness-config-producer-v1";
const CONSUMER: &str = "fieldManager=api-priority-and-fairness-config-consumer-v1&force=true";
/// Time between two checks of the default objects.
const RESTORE_INTERVAL: Duration = Duration::from_secs(60);
/// Pause after writes of conditions, which bounds a dispute with another server.
const STATUS_PAUSE: Duration = Duration::from_secs(1);

/// The levels and schemas that count even while their objects are absent.
static MANDATORY: LazyLock<Vec<Value>> =
    LazyLock::new(|| default_objects::flow_control(false).into_iter().filter(is_mandatory).collect());

fn name(object: &Value) -> &str {
    metadata_text(object, "name")
}

fn is_mandatory(object: &Value) -> bool {
    matches!(name(object), "exempt" | "catch-all")
}

/// PriorityLevelConfigurations and FlowSchemas.
fn resources(server: &ServerState) -> Option<[Arc<Served>; 2]> {
    let catalog = server.cluster.catalog.load();
    let find = |plural| catalog.find(FLOW_CONTROL_GROUP, "v1", plural).cloned();
    Some([find("prioritylevelconfigurations")?, find("flowschemas")?])
}

/// Applies the cached objects.
fn configure(server: &ServerState, resources: &[Arc<Served>; 2]) {
    let Some(flow) = &server.flow else { return };
    let [levels, schemas] = resources.each_ref().map(|served| {
        let mut objects = served.storage.objects("");
        for mandatory in MANDATORY.iter().filter(|object| object["kind"] == served.resource.kind) {
            if objects.iter().all(|object| name(object) != name(mandatory)) {
                objects.push(mandatory.clone());
            }
        }
        objects.iter().map(Into::into).collect::<Vec<_>>()
    });
    flow.configure(&levels, &schemas);
}

/// Applies the objects that the store has now, before the first request of a client.
pub async fn start(server: &ServerState) {
    let Some(resources) = resources(server) else { return };
    for served in &resources {
        // `run` catches up if the store is slow.
        let _ = served.storage.cache.wait_current(&*server.cluster.store).await;
    }
    configure(server, &resources);
}

/// Applies changes and moves seats between the levels, for as long as the gateway lives.
pub async fn run(server: Weak<ServerState>) {
    let watch = |served: Arc<Served>| served.storage.cache.revisions();
    let Some([mut levels, mut schemas]) = server.upgrade().and_then(|server| Some(resources(&server)?.map(watch)))
    else {
        return;
    };
    let mut adjustments = tokio::time::interval_at(Instant::now() + ADJUSTMENT_INTERVAL, ADJUSTMENT_INTERVAL);
    adjustments.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut applied = None;
    let mut is_due = false;
    while let Some(server) = server.upgrade()
        && let Some(resources) = resources(&server)
    {
        let changes = Some(resources.each_ref().map(|served| served.storage.cache.changes()));
        if std::mem::replace(&mut applied, changes) != changes {
            configure(&server, &resources);
            server.progress.finish(Step::FlowController);
            server.flow_changes.notify_one();
        } else if let Some(flow) = server.flow.as_ref().filter(|_| is_due) {
            flow.adjust();
        }
        drop((server, resources));
        is_due = tokio::select! {
            _ = adjustments.tick() => true,
            Ok(()) = levels.changed() => false,
            Ok(()) = schemas.changed() => false,
        };
    }
}

/// Writes the conditions of FlowSchemas and restores the default objects, for as long as the gateway lives. A webhook
/// can delay these writes, so they have their own task.
pub async fn keep_objects(server: Weak<ServerState>) {
    let Some(changes) = server.upgrade().map(|server| server.flow_changes.clone()) else { return };
    let mut next_restore = Instant::now() + ADJUSTMENT_INTERVAL;
    loop {
        let _ = tokio::time::timeout_at(next_restore, changes.notified()).await;
        let Some(server) = server.upgrade() else { return };
        let Some(resources) = resources(&server) else { return };
        if Instant::now() >= next_restore {
            next_restore = Instant::now() + RESTORE_INTERVAL;
            for served in &resources {
                restore(&server, served).await;
            }
        }
        // As in kube-apiserver, there are no conditions while Priority and Fairness is off.
        if server.flow.is_some() && write_conditions(&server, &resources).await {
            drop((server, resources));
            tokio::time::sleep(STATUS_PAUSE).await;
        }
    }
}

/// Returns whether it has written any.
async fn write_conditions(server: &Arc<ServerState>, [levels, schemas]: &[Arc<Served>; 2]) -> bool {
    let mut has_written = false;
    for schema in schemas.storage.objects("") {
        let level = schema["spec"]["priorityLevelConfiguration"]["name"].as_str().unwrap_or_default();
        let mut wanted =
            dangling_condition(level, levels.storage.cache.contains(levels.resource.key("", level).as_bytes()));
        let mut conditions = schema["status"]["conditions"].as_array().into_iter().flatten();
        if conditions.any(|one| ["type", "status", "reason", "message"].iter().all(|field| one[field] == wanted[field]))
        {
            continue;
        }
        // The cache of the levels may be behind that of the schemas.
        if wanted["status"] == "True" && matches!(server.cluster.read_stored(levels, "", level).await, Ok(Some(_))) {
            continue;
        }
        wanted["lastTransitionTime"] = timestamp::now().into();
        let status = json!({
            "apiVersion": schema["apiVersion"], "kind": "FlowSchema", "metadata": {"name": name(&schema)},
            "status": {"conditions": [wanted]},
        });
        send(server, Method::PATCH, schemas, &status, &format!("/status?{CONSUMER}")).await;
        has_written = true;
    }
    has_written
}

/// Creates the absent default objects of one kind. Those that are marked for automatic updates get the default spec,
/// or are deleted if there is none.
async fn restore(server: &Arc<ServerState>, served: &Arc<Served>) {
    let mut defaults = default_objects::flow_control(server.cluster.config.component_roles);
    defaults.retain(|object| object["kind"] == served.resource.kind);
    let stored = served.storage.objects("");
    for object in stored.iter().filter(|object| defaults.iter().all(|default| name(default) != name(object))) {
        if auto_update(object) == Some(true) {
            let options =
                json!({"metadata": {"name": name(object)}, "preconditions": {"uid": object["metadata"]["uid"]}});
            send(server, Method::DELETE, served, &options, "").await;
        }
    }
    for mut default in defaults {
        let Some(object) = stored.iter().find(|object| name(object) == name(&default)) else {
            if let Err(error) = default_objects::create(&server.cluster, served.clone(), default).await {
                tracing::warn!(%error, "a default object of Priority and Fairness is missing and is tried again");
            }
            continue;
        };
        strategy::complete(&served.resource, &mut default);
        if let Some(revised) = revised(object, &default) {
            send(server, Method::PUT, served, &revised, &format!("?{PRODUCER}")).await;
        }
    }
}

fn auto_update(object: &Value) -> Option<bool> {
    parse_bool(object["metadata"]["annotations"][AUTO_UPDATE].as_str()?)
}

/// A stored default object as it should be, if that differs. One without the annotation is updated until its first
/// change. The shares of the level `exempt` are the administrator's.
fn revised(object: &Value, default: &Value) -> Option<Value> {
    auto_update(default)?;
    let is_updated = is_mandatory(object) || auto_update(object).unwrap_or(object["metadata"]["generation"] == 1);
    let mut revised = object.clone();
    if auto_update(object) != Some(is_updated) {
        revised["metadata"]["annotations"][AUTO_UPDATE] = is_updated.to_string().into();
    }
    if is_updated && default["spec"]["type"] != "Exempt" {
        revised["spec"] = default["spec"].clone();
    }
    (revised != *object).then_some(revised)
}

/// Sends a request for the object that `body` names. The next round repeats one that fails.
async fn send(server: &Arc<ServerState>, method: Method, served: &Served, body: &Value, rest: &str) {
    let media = if method == Method::PATCH { "application/apply-patch+yaml" } else { "application/json" };
    let path = format_url!("/apis/{}/v1/{}/{}", FLOW_CONTROL_GROUP, served.resource.plural, name(body)) + rest;
    let request = Request::builder().method(method).uri(&path).header(header::CONTENT_TYPE, media);
    if let Ok(request) = request.body(Bytes::from(body.to_string()))
        && let Ok(response) = local::loopback(server).call(request).await
    {
        tracing::debug!(path, status = response.status().as_u16(), "an object of Priority and Fairness was revised");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_default_object_is_restored_only_if_it_is_marked_for_that() {
        let object = |mark: Option<&str>, generation: u32, spec: u32| {
            let annotations = mark.map_or(json!({}), |mark| json!({AUTO_UPDATE: mark}));
            json!({"metadata": {"name": "a", "generation": generation, "annotations": annotations}, "spec": {"n": spec}})
        };
        let default = object(Some("true"), 1, 1);
        assert_eq!(revised(&default, &default), None);
        assert_eq!(revised(&object(Some("true"), 2, 5), &default), Some(object(Some("true"), 2, 1)));
        assert_eq!(revised(&object(Some("false"), 2, 5), &default), None);
        assert_eq!(revised(&object(None, 2, 5), &default), Some(object(Some("false"), 2, 5)));
        assert_eq!(revised(&object(None, 1, 5), &default), Some(default.clone()));
    }
}
