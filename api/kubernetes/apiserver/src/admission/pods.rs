//! Plugins that read nothing but the pod: DefaultTolerationSeconds, ExtendedResourceToleration and
//! LimitPodHardAntiAffinityTopology.

use serde_json::{Value, json};

use super::Attributes;
use crate::status::ApiResult;

/// DefaultTolerationSeconds: how long a pod stays on a node that is lost.
pub fn tolerate_lost_node(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    let config = &attributes.request.cluster.config;
    add_tolerations(pod, config.not_ready_toleration_seconds, config.unreachable_toleration_seconds);
    Ok(())
}

/// ExtendedResourceToleration: a pod tolerates the taints that are named after the resources that it requests.
pub fn tolerate_resources(_: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    tolerate_extended_resources(pod);
    Ok(())
}

/// The list in a field of the specification, made if it is absent.
fn list<'a>(pod: &'a mut Value, field: &str) -> Option<&'a mut Vec<Value>> {
    let list = pod.get_mut("spec")?.as_object_mut()?.entry(field).or_insert_with(|| json!([]));
    if list.is_null() {
        *list = json!([]);
    }
    list.as_array_mut()
}

fn add_tolerations(pod: &mut Value, not_ready: i64, unreachable: i64) {
    let Some(tolerations) = list(pod, "tolerations") else { return };
    for (key, seconds) in [("node.kubernetes.io/not-ready", not_ready), ("node.kubernetes.io/unreachable", unreachable)]
    {
        let covered = tolerations.iter().any(|toleration| {
            let text = |field| toleration.get(field).and_then(Value::as_str).unwrap_or("");
            (text("key") == key || text("key").is_empty()) && matches!(text("effect"), "NoExecute" | "")
        });
        if !covered {
            let toleration =
                json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds});
            tolerations.push(toleration);
        }
    }
}

fn tolerate_extended_resources(pod: &mut Value) {
    let mut names = std::collections::BTreeSet::new();
    for field in ["initContainers", "containers"] {
        for container in pod["spec"][field].as_array().into_iter().flatten() {
            let requests = container["resources"]["requests"].as_object().into_iter().flatten();
            names.extend(requests.map(|(name, _)| name.clone()));
        }
    }
    names.retain(|name| name.contains('/') && !name.contains("kubernetes.io/"));
    let Some(tolerations) = list(pod, "tolerations").filter(|_| !names.is_empty()) else { return };
    let is_added = |one: &&Value| one["operator"] == "Exists" && one["effect"] == "NoSchedule";
    for key in tolerations.iter().filter(is_added).filter_map(|toleration| toleration["key"].as_str()) {
        names.remove(key);
    }
    tolerations
        .extend(names.into_iter().map(|name| json!({"key": name, "operator": "Exists", "effect": "NoSchedule"})));
}

/// LimitPodHardAntiAffinityTopology: pods keep others away from a node only, not from a zone.
pub fn check_affinity(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let terms = &pod["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    let mut keys = terms.as_array().into_iter().flatten().filter_map(|term| term["topologyKey"].as_str());
    match keys.find(|key| *key != "kubernetes.io/hostname") {
        None => Ok(()),
        Some(key) => {
            let why = format!(
                "affinity.PodAntiAffinity.RequiredDuringScheduling has TopologyKey {key} but only key \
                 kubernetes.io/hostname is allowed"
            );
            Err(attributes.forbidden(pod, why))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tolerations_are_added_once() {
        let mut pod = json!({"spec": {"containers": []}});
        add_tolerations(&mut pod, 300, 60);
        assert_eq!(pod["spec"]["tolerations"][1]["tolerationSeconds"], 60);
        let before = pod.clone();
        add_tolerations(&mut pod, 300, 60);
        assert_eq!(pod, before);
        let mut all = json!({"spec": {"tolerations": [{"operator": "Exists"}]}});
        add_tolerations(&mut all, 300, 300);
        assert_eq!(all["spec"]["tolerations"].as_array().unwrap().len(), 1);
    }

    #[test]
    fn extended_resources_are_tolerated() {
        let resources = json!({"requests": {"cpu": "1", "example.com/gpu": "1"}});
        let mut pod = json!({"spec": {"containers": [{"resources": resources}]}});
        tolerate_extended_resources(&mut pod);
        tolerate_extended_resources(&mut pod);
        let wanted = json!([{"key": "example.com/gpu", "operator": "Exists", "effect": "NoSchedule"}]);
        assert_eq!(pod["spec"]["tolerations"], wanted);
    }
}
