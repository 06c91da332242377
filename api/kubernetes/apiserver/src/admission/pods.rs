//! The built-in plugins for pods, in their order.

use serde_json::{Value, json};

use super::{
    Attributes, Operation, Plugin, configured, images, limits, node_restriction, node_selector, nodes, owners,
    pod_security, priority, runtime_class, service_account, toleration_restriction,
};
use crate::registry::Subresource;
use crate::status::ApiResult;

/// Changes a pod that is created, or an update of one.
///
/// # Errors
/// What the first plugin refuses.
pub async fn mutate(attributes: &Attributes<'_>, pod: &mut Value) -> ApiResult<()> {
    let plugins = attributes.request.admission.plugins;
    let is_new = attributes.operation == Operation::Create;
    if plugins.has(Plugin::LimitRanger) && (is_new || attributes.subresource == Some(Subresource::Resize)) {
        limits::set_defaults(attributes, pod)?;
    }
    if is_new && plugins.has(Plugin::ServiceAccount) {
        service_account::admit(attributes, pod).await?;
    }
    if plugins.has(Plugin::NodeRestriction) {
        node_restriction::check(attributes, pod)?;
    }
    if attributes.subresource.is_some() {
        return Ok(());
    }
    if plugins.has(Plugin::AlwaysPullImages) {
        images::admit(attributes, pod);
    }
    if is_new && plugins.has(Plugin::PodNodeSelector) {
        node_selector::admit(attributes, pod)?;
    }
    if plugins.has(Plugin::Priority) {
        priority::admit_pod(attributes, pod)?;
    }
    if plugins.has(Plugin::DefaultTolerationSeconds) {
        let config = &attributes.request.cluster.config;
        add_tolerations(pod, config.not_ready_toleration_seconds, config.unreachable_toleration_seconds);
    }
    if plugins.has(Plugin::PodTolerationRestriction) {
        toleration_restriction::admit(attributes, pod)?;
    }
    if plugins.has(Plugin::ExtendedResourceToleration) {
        tolerate_extended_resources(pod);
    }
    if is_new && plugins.has(Plugin::RuntimeClass) {
        runtime_class::admit(attributes, pod).await?;
    }
    if is_new && plugins.has(Plugin::PodTopologyLabels) {
        nodes::label_pod(attributes, pod)?;
    }
    Ok(())
}

/// Checks a pod in its final form.
///
/// # Errors
/// What the first plugin refuses.
pub async fn validate(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
    let plugins = attributes.request.admission.plugins;
    let is_whole = attributes.subresource.is_none();
    let is_new = attributes.operation == Operation::Create && is_whole;
    let is_resize = attributes.subresource == Some(Subresource::Resize);
    if is_new && plugins.has(Plugin::LimitPodHardAntiAffinityTopology) {
        check_anti_affinity(attributes, pod)?;
    }
    if plugins.has(Plugin::LimitRanger) {
        limits::check(attributes, pod)?;
    }
    if plugins.has(Plugin::ServiceAccount) {
        service_account::check(attributes, pod).await?;
    }
    if is_whole && plugins.has(Plugin::AlwaysPullImages) {
        images::check(attributes, pod)?;
    }
    configured::check_images(attributes, pod).await?;
    if plugins.has(Plugin::PodSecurity) {
        pod_security::check_pod(attributes, pod)?;
    }
    if is_new && plugins.has(Plugin::PodNodeSelector) {
        node_selector::check(attributes, pod)?;
    }
    if is_whole && plugins.has(Plugin::PodTolerationRestriction) {
        toleration_restriction::check(attributes, pod)?;
    }
    if plugins.has(Plugin::OwnerReferencesPermissionEnforcement) {
        owners::check(attributes, pod)?;
    }
    if is_new && plugins.has(Plugin::RuntimeClass) {
        runtime_class::check(attributes, pod).await?;
    }
    if is_resize && plugins.has(Plugin::NodeDeclaredFeatureValidator) {
        nodes::check_features(attributes, pod)?;
    }
    if is_resize && plugins.has(Plugin::PodResizeValidator) {
        nodes::check_resize(attributes, pod)?;
    }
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

/// DefaultTolerationSeconds: how long a pod stays on a node that is lost.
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

/// ExtendedResourceToleration: a pod tolerates the taints that are named after the resources that it requests.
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
fn check_anti_affinity(attributes: &Attributes<'_>, pod: &Value) -> ApiResult<()> {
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
