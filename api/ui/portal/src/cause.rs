//! Why an object is in trouble, from its status and events.

use kelson_wire::kube::{ApiError, timestamp};
use serde_json::Value;

use crate::api::{Api, escape};
use crate::json::{condition, items, text};
use crate::time;

/// The cause of a trouble.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cause {
    pub text: String,
    /// Seconds since 1970.
    pub since: Option<i64>,
    /// API path of the object that shows it.
    pub object: String,
    /// Whether the object's controller has given up or is refused.
    pub is_failure: bool,
}

/// Reads the object of `known`, if it names one, and finds out more.
pub async fn find(api: &Api, known: &Cause) -> Cause {
    if known.object.is_empty() {
        return known.clone();
    }
    let object: Value = match api.get(&known.object).await {
        Ok(object) => object,
        Err(ApiError::Status { code: 404, .. }) => {
            return Cause { text: "It was just deleted.".into(), ..known.clone() };
        }
        Err(error) => return Cause { text: error.to_string(), ..known.clone() },
    };
    let mut cause = of_object(api, &object).await;
    let node = text(&object["spec"], "nodeName");
    if cause.text.is_empty() && object["status"]["phase"] == "Pending" && !node.is_empty() {
        cause.text = format!("The node {node} has not started it.");
    }
    if cause.text.is_empty() {
        cause.text = if known.text.is_empty() { "Its status gives no reason.".into() } else { known.text.clone() };
    }
    Cause { since: cause.since.or(known.since), object: known.object.clone(), ..cause }
}

/// The cause that the status or else the last event of an object names; without text if there is none.
pub async fn of_object(api: &Api, object: &Value) -> Cause {
    let mut cause = match text(object, "kind") {
        "Pod" => of_pod(object),
        "Node" => of_node(object),
        _ => of_workload(object),
    };
    if cause.text.is_empty() {
        cause.text = last_event(api, object).await.unwrap_or_default();
    }
    cause
}

/// Why a workload gets no pods, or has failed.
pub fn of_workload(workload: &Value) -> Cause {
    let failures = [("ReplicaFailure", "True"), ("Failed", "True"), ("Progressing", "False")];
    let found =
        failures.iter().find_map(|(kind, status)| condition(workload, kind).filter(|one| one["status"] == *status));
    let text = found.map(|condition| text(condition, "message")).unwrap_or_default().into();
    Cause { text, since: changed(found), is_failure: found.is_some(), ..Cause::default() }
}

fn changed(condition: Option<&Value>) -> Option<i64> {
    time::parse(text(condition?, "lastTransitionTime"))
}

/// The cause that the status of a pod names; without text if it names none.
pub fn of_pod(pod: &Value) -> Cause {
    let scheduled = condition(pod, "PodScheduled").filter(|condition| text(condition, "status") == "False");
    if let Some(condition) = scheduled {
        // What preemption would not change is of no use to a reader.
        let text = text(condition, "message").split(" preemption: ").next().unwrap_or_default().to_string();
        return Cause { text, since: changed(scheduled), ..Cause::default() };
    }
    let since = changed(condition(pod, "Ready").filter(|condition| text(condition, "status") != "True"));
    let status = &pod["status"];
    let mut containers = items(&status["initContainerStatuses"]).iter().chain(items(&status["containerStatuses"]));
    let found = containers.find_map(|container| of_container(pod, container));
    let text = found.unwrap_or_else(|| match (text(status, "reason"), text(status, "message")) {
        ("", message) => message.to_string(),
        (reason, "") => reason.to_string(),
        (reason, message) => format!("{reason}: {message}"),
    });
    Cause { text, since, ..Cause::default() }
}

/// What is wrong with a container, in words.
fn of_container(pod: &Value, status: &Value) -> Option<String> {
    let name = text(status, "name");
    let waiting = &status["state"]["waiting"];
    let ended = [&status["state"]["terminated"], &status["lastState"]["terminated"]];
    let ended = ended.into_iter().find(|ended| ended["exitCode"].as_i64().is_some_and(|code| code != 0));
    let restarts = match status["restartCount"].as_i64() {
        Some(0) | None => String::new(),
        Some(1) => ", restarted once".into(),
        Some(count) => format!(", restarted {count} times"),
    };
    if let Some(ended) = ended {
        let code = ended["exitCode"].as_i64().unwrap_or_default();
        return Some(match (text(ended, "reason"), text(ended, "message")) {
            ("OOMKilled", _) => format!("{name} ran out of memory{}{restarts}", limit(pod, name)),
            (_, "") => format!("{name} exited with code {code}{restarts}"),
            (_, message) => format!("{name} exited with code {code}{restarts}: {message}"),
        });
    }
    match (text(waiting, "reason"), text(waiting, "message")) {
        ("" | "ContainerCreating" | "PodInitializing", "") => None,
        (reason, "") => Some(format!("{name}: {reason}")),
        (_, message) => Some(format!("{name}: {message}")),
    }
}

/// ` (limit 512Mi)`.
fn limit(pod: &Value, container: &str) -> String {
    let spec = items(&pod["spec"]["containers"]).iter().find(|spec| text(spec, "name") == container);
    let limit = spec.and_then(|spec| spec["resources"]["limits"]["memory"].as_str());
    limit.map(|limit| format!(" (limit {limit})")).unwrap_or_default()
}

/// Why a node is not ready, or that it is cordoned.
fn of_node(node: &Value) -> Cause {
    let ready = condition(node, "Ready").filter(|condition| text(condition, "status") != "True");
    if let Some(condition) = ready {
        return Cause { text: text(condition, "message").into(), since: changed(ready), ..Cause::default() };
    }
    if node["spec"]["unschedulable"] == true {
        let taints = items(&node["spec"]["taints"]);
        let taint = taints.iter().find(|taint| text(taint, "key") == "node.kubernetes.io/unschedulable");
        let since = taint.and_then(|taint| time::parse(text(taint, "timeAdded")));
        return Cause { text: "It takes no new pods until it is uncordoned".into(), since, ..Cause::default() };
    }
    Cause::default()
}

/// The newest warning about an object. Why a claim is not bound is a normal event.
async fn last_event(api: &Api, object: &Value) -> Option<String> {
    let meta = &object["metadata"];
    let kind = if object["kind"] == "PersistentVolumeClaim" { "" } else { ",type=Warning" };
    let selector = escape(&format!("involvedObject.uid={}{kind}", text(meta, "uid")));
    let namespace = match text(meta, "namespace") {
        "" => "default",
        namespace => namespace,
    };
    let path = format!("/api/v1/namespaces/{}/events?limit=100&fieldSelector={selector}", escape(namespace));
    let events: Value = api.get(&path).await.ok()?;
    let at = |event: &Value| timestamp::parse(text(event, "lastTimestamp"));
    let newest = items(&events["items"]).iter().max_by_key(|event| at(event))?;
    Some(format!("{}: {}", text(newest, "reason"), text(newest, "message")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn causes_name_the_container_and_the_limit() {
        let pod = |status: Value| {
            let container = json!({"name": "app", "resources": {"limits": {"memory": "512Mi"}}});
            of_pod(&json!({"spec": {"containers": [container]}, "status": status})).text
        };
        let crashed = |reason: &str, code: i64| {
            let ended = json!({"reason": reason, "exitCode": code});
            pod(json!({"containerStatuses": [{"name": "app", "restartCount": 3, "lastState": {"terminated": ended},
                "state": {"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 40s"}}}]}))
        };
        assert_eq!(crashed("OOMKilled", 137), "app ran out of memory (limit 512Mi), restarted 3 times");
        assert_eq!(crashed("Error", 1), "app exited with code 1, restarted 3 times");
        let image = json!({"name": "app", "state": {"waiting": {"reason": "ErrImagePull", "message": "no such tag"}}});
        assert_eq!(pod(json!({"containerStatuses": [image]})), "app: no such tag");
        assert_eq!(pod(json!({"reason": "Evicted", "message": "low on memory"})), "Evicted: low on memory");
        let scheduled = json!({"type": "PodScheduled", "status": "False", "message": "0/3 nodes are available"});
        assert_eq!(pod(json!({"conditions": [scheduled]})), "0/3 nodes are available");
        assert_eq!(pod(json!({})), "");
    }
}
