//! The rule that decides whether a new pod of a mixed cluster runs on real or on simulated nodes.

use std::collections::BTreeMap;

use kelson_objects::core::Pod;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::pool::real::{POOL_LABEL, REAL_LABEL};
use crate::text::matches;

/// Label of all nodes of a cluster with a [`Placement`], with the value of [`node_kind`].
pub const PLACEMENT_LABEL: &str = "kelson.dev/placement";
/// A pod that requires one of these node labels has chosen the kind of its node.
const DECIDING_LABELS: [&str; 6] =
    [PLACEMENT_LABEL, REAL_LABEL, POOL_LABEL, "agentpool", "kubernetes.azure.com/agentpool", "kubernetes.io/hostname"];

pub fn node_kind(is_real: bool) -> &'static str {
    if is_real { "real" } else { "simulated" }
}

/// Pods that match one of the rules run on real nodes, and all others on simulated ones.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Placement {
    pub real: Vec<PodRule>,
}

/// Conditions that must all hold. In each value, `*` stands for any text.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct PodRule {
    pub namespace: Option<String>,
    pub labels: BTreeMap<String, String>,
    /// The image of any container, as the pod spells it. A name without a tag stands for all tags and digests.
    pub image: Option<String>,
}

impl Placement {
    /// The JSON patch for a new pod in a namespace.
    pub fn patch(&self, namespace: &str, pod: &Pod) -> Value {
        if has_chosen(pod) {
            return json!([]);
        }

        let is_real = self.real.iter().any(|rule| rule.covers(namespace, pod));
        let mut selector: BTreeMap<&str, &str> = pod.spec().node_selector().iter().collect();
        selector.insert(PLACEMENT_LABEL, node_kind(is_real));
        json!([{"op": "add", "path": "/spec/nodeSelector", "value": selector}])
    }
}

impl PodRule {
    fn covers(&self, namespace: &str, pod: &Pod) -> bool {
        let has_image = |pattern: &str| {
            let mut containers = pod.spec().containers().iter().chain(pod.spec().init_containers().iter());
            let forms = ["", ":*", "@*"].map(|ending| format!("{pattern}{ending}"));
            containers.any(|container| forms.iter().any(|form| matches(form, container.image())))
        };
        let labels = pod.metadata().labels();

        self.namespace.as_deref().is_none_or(|pattern| matches(pattern, namespace))
            && self.labels.iter().all(|(key, pattern)| labels.get(key).is_some_and(|value| matches(pattern, value)))
            && self.image.as_deref().is_none_or(has_image)
    }
}

/// Whether a pod names its node, its pool or its kind of node. Pods of DaemonSets name their node by a field.
fn has_chosen(pod: &Pod) -> bool {
    let spec = pod.spec();
    let required = spec.affinity().node_affinity().required_during_scheduling_ignored_during_execution();
    let terms = required.node_selector_terms().iter();
    let mut requirements = terms.flat_map(|term| term.match_expressions().iter().chain(term.match_fields().iter()));

    !spec.node_name().is_empty()
        || DECIDING_LABELS.iter().any(|label| spec.node_selector().contains_key(label))
        || requirements.any(|requirement| match requirement.key() {
            PLACEMENT_LABEL | REAL_LABEL => true,
            key => requirement.operator() == "In" && (key == "metadata.name" || DECIDING_LABELS.contains(&key)),
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selector(namespace: &str, pod: Value) -> Value {
        let rules = json!([
            {"namespace": "*-system"}, {"namespace": "shop", "labels": {"app": "db*"}}, {"image": "example.test/op"},
        ]);
        let placement: Placement = serde_json::from_value(json!({"real": rules})).unwrap();
        placement.patch(namespace, &pod.into())[0]["value"].clone()
    }

    #[test]
    fn a_pod_is_real_if_it_meets_all_conditions_of_one_rule() {
        for (namespace, app, image, kind) in [
            ("kueue-system", "", "", "real"),
            ("shop", "db1", "", "real"),
            ("shop", "web", "", "simulated"),
            ("default", "db1", "", "simulated"),
            ("default", "", "example.test/op:v1", "real"),
            ("default", "", "example.test/op@sha256:0", "real"),
            ("default", "", "example.test/operand:v1", "simulated"),
        ] {
            let spec = json!({"initContainers": [{"image": image}], "nodeSelector": {"disk": "ssd"}});
            let found = selector(namespace, json!({"metadata": {"labels": {"app": app}}, "spec": spec}));
            assert_eq!(found, json!({"disk": "ssd", PLACEMENT_LABEL: kind}), "{namespace} {app} {image}");
        }
    }

    #[test]
    fn a_pod_that_has_chosen_its_nodes_stays_as_it_is() {
        let requiring = |list: &str, key: &str, operator: &str| {
            let terms = json!({"nodeSelectorTerms": [{list: [{"key": key, "operator": operator}]}]});
            json!({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}})
        };
        for (spec, has_chosen) in [
            (json!({"nodeName": "one"}), true),
            (json!({"nodeSelector": {REAL_LABEL: "real"}}), true),
            (requiring("matchFields", "metadata.name", "In"), true),
            (requiring("matchExpressions", REAL_LABEL, "DoesNotExist"), true),
            (requiring("matchExpressions", "kubernetes.io/hostname", "NotIn"), false),
            (requiring("matchExpressions", "kubernetes.io/arch", "In"), false),
        ] {
            assert_eq!(selector("default", json!({"spec": spec})).is_null(), has_chosen, "{spec}");
        }
    }
}
