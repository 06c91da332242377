//! Decides whether a node must run a daemon pod, by node name, selector, affinity and taints.

use kelson_objects::{Object, core, json_view};
use kelson_wire::kube::meta::{StringMap, null_default};
use kelson_wire::kube::{Affinity, Toleration};
use serde_json::{Value, json};

use crate::view::{Node, Taint};

/// Key and effect of the taints that all daemon pods tolerate.
const TOLERATED: [(&str, &str); 6] = [
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("node.kubernetes.io/pid-pressure", "NoSchedule"),
    ("node.kubernetes.io/unschedulable", "NoSchedule"),
];
/// Taint that daemon pods with host network tolerate as well.
const NETWORK: (&str, &str) = ("node.kubernetes.io/network-unavailable", "NoSchedule");

/// Node requirements of a pod template.
#[json_view]
pub(super) struct NodeRequirements {
    node_name: String,
    node_selector: StringMap,
    #[serde(deserialize_with = "null_default")]
    affinity: Affinity,
    tolerations: Vec<Toleration>,
    host_network: bool,
}

/// Decision for one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DaemonDecision {
    /// The node must run a daemon pod.
    Run,
    /// No new pod is created, but an existing one stays.
    Stay,
    /// An existing pod is deleted.
    Leave,
}

impl NodeRequirements {
    /// Reads the requirements of a pod template and adds the default tolerations of daemon pods.
    pub(super) fn of(template: &Value) -> NodeRequirements {
        // As text, because a parser of values would be compiled for this one use.
        let spec = core::PodTemplateSpec::of(template).spec().json().to_string();
        let mut requirements: NodeRequirements = serde_json::from_str(&spec).unwrap_or_default();
        for (key, effect) in automatic(requirements.host_network) {
            let key = key.to_string();
            let operator = "Exists".to_string();
            let effect = effect.to_string();
            requirements.tolerations.push(Toleration { key, operator, effect, ..Toleration::default() });
        }
        requirements
    }

    /// Checks a node.
    pub(super) fn place(&self, node: &Node) -> DaemonDecision {
        let name = &node.metadata.name;
        let labels = &node.metadata.labels;
        let fits = (self.node_name.is_empty() || *self.node_name == **name)
            && self.node_selector.iter().all(|(key, value)| labels.get(key) == Some(value))
            && self.affinity.matches(name, |key| labels.get(key));
        if !fits {
            return DaemonDecision::Leave;
        }
        let refused = |taint: &&Taint| !self.tolerations.iter().any(|toleration| taint.is_tolerated_by(toleration));
        let refusing: Vec<&Taint> =
            node.spec.taints.iter().filter(|taint| taint.effect != "PreferNoSchedule").filter(refused).collect();
        if refusing.is_empty() {
            DaemonDecision::Run
        } else if refusing.iter().any(|taint| taint.effect == "NoExecute") {
            DaemonDecision::Leave
        } else {
            DaemonDecision::Stay
        }
    }
}

fn automatic(host_network: bool) -> impl Iterator<Item = (&'static str, &'static str)> {
    TOLERATED.into_iter().chain(host_network.then_some(NETWORK))
}

/// Adds node affinity for one node to a pod, so that the scheduler binds it there, and the default tolerations.
pub(super) fn assign_node(pod: &mut Value, node: &str) {
    let spec = core::Pod::of_mut(pod).spec_mut();
    let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
    // Replaces the terms of the template, which the node was already checked against.
    *spec.affinity_mut().node_affinity_mut().required_during_scheduling_ignored_during_execution_mut() =
        json!({"nodeSelectorTerms": [term]}).into();

    for (key, effect) in automatic(spec.host_network()) {
        let toleration = json!({"key": key, "operator": "Exists", "effect": effect});
        // One of the template with `tolerationSeconds` would end the pod.
        let is_same =
            |one: &&mut core::Toleration| one.key() == key && one.operator() == "Exists" && one.effect() == effect;
        let same = spec.tolerations_mut().iter_mut().find(is_same);
        match same {
            Some(same) => *same = toleration.into(),
            None => spec.tolerations_mut().push(toleration),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(labels: &[(&str, &str)], taints: &[(&str, &str)]) -> Node {
        let mut node = Node::default();
        node.metadata.name = "n1".into();
        node.metadata.labels = labels.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        let taint = |(key, effect): &(&str, &str)| Taint {
            key: key.to_string(),
            effect: effect.to_string(),
            ..Taint::default()
        };
        node.spec.taints = taints.iter().map(taint).collect();
        node
    }

    #[test]
    fn selectors_affinity_and_taints_decide() {
        let requirements = NodeRequirements::of(&json!({"spec": {
            "nodeSelector": {"disk": "ssd"},
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
                {"matchExpressions": [{"key": "cores", "operator": "Gt", "values": ["4"]}]},
                {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["other"]}]},
            ]}}},
        }}));
        let fit = [("disk", "ssd"), ("cores", "8")];
        assert_eq!(requirements.place(&node(&fit, &[])), DaemonDecision::Run);
        assert_eq!(requirements.place(&node(&[("disk", "ssd"), ("cores", "4")], &[])), DaemonDecision::Leave);
        assert_eq!(requirements.place(&node(&[("cores", "8")], &[])), DaemonDecision::Leave);
        assert_eq!(
            requirements.place(&node(&fit, &[("node.kubernetes.io/unschedulable", "NoSchedule")])),
            DaemonDecision::Run
        );
        assert_eq!(
            requirements.place(&node(&fit, &[("node.kubernetes.io/unreachable", "NoExecute")])),
            DaemonDecision::Run
        );
        assert_eq!(requirements.place(&node(&fit, &[("dedicated", "NoSchedule")])), DaemonDecision::Stay);
        assert_eq!(requirements.place(&node(&fit, &[("dedicated", "NoExecute")])), DaemonDecision::Leave);
        assert_eq!(requirements.place(&node(&fit, &[("dedicated", "PreferNoSchedule")])), DaemonDecision::Run);
    }

    #[test]
    fn a_pod_is_destined_to_its_node() {
        let mut pod = json!({"spec": {"hostNetwork": true, "tolerations": null}});
        assign_node(&mut pod, "n7");
        let view: crate::view::Pod = serde_json::from_str(&pod.to_string()).unwrap();
        assert_eq!(*view.affinity_node, "n7");
        assert_eq!(view.tolerations.len(), TOLERATED.len() + 1);
    }
}
