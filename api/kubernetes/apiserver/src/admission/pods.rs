//! Plugins that read nothing but the pod: DefaultTolerationSeconds, ExtendedResourceToleration and
//! LimitPodHardAntiAffinityTopology.

use std::collections::BTreeSet;

use kelson_objects::tree::Object;
use kelson_objects::tree::core::{Pod, Toleration};
use kelson_tree::{Value, json};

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

fn add_tolerations(pod: &mut Value, not_ready: i64, unreachable: i64) {
    let tolerations = Pod::of_mut(pod).spec_mut().tolerations_mut();
    for (key, seconds) in [("node.kubernetes.io/not-ready", not_ready), ("node.kubernetes.io/unreachable", unreachable)]
    {
        let covers = |one: &Toleration| ["", key].contains(&one.key()) && matches!(one.effect(), "NoExecute" | "");
        if !tolerations.iter().any(covers) {
            let toleration =
                json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds});
            tolerations.push(toleration);
        }
    }
}

fn tolerate_extended_resources(pod: &mut Value) {
    let spec = Pod::of_mut(pod).spec_mut();
    let containers = spec.init_containers().iter().chain(spec.containers());
    let requested = containers.flat_map(|container| container.resources().requests().keys());
    let extended = requested.filter(|name| name.contains('/') && !name.contains("kubernetes.io/"));
    let mut names: BTreeSet<String> = extended.map(String::from).collect();

    for added in spec.tolerations().iter().filter(|one| one.operator() == "Exists" && one.effect() == "NoSchedule") {
        names.remove(added.key());
    }
    for name in names {
        spec.tolerations_mut().push(json!({"key": name, "operator": "Exists", "effect": "NoSchedule"}));
    }
}

/// LimitPodHardAntiAffinityTopology: pods keep others away from a node only, not from a zone.
pub fn check_affinity(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let anti_affinity = Pod::of(pod).spec().affinity().pod_anti_affinity();
    let terms = anti_affinity.required_during_scheduling_ignored_during_execution();
    let mut keys = terms.iter().map(|term| term.topology_key());
    let Some(key) = keys.find(|key| *key != "kubernetes.io/hostname") else { return Ok(()) };

    let why = format!(
        "affinity.PodAntiAffinity.RequiredDuringScheduling has TopologyKey {key} but only key kubernetes.io/hostname \
         is allowed"
    );
    Err(attributes.forbidden(pod, why))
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
