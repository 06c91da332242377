//! Kubelet admission: decides whether a node accepts a pod that was bound to it. Beside sysctls and the operating
//! system it checks the same conditions as the scheduler, which fail only after its mistake or a change of the node.

use crate::node::{ClusterSettings, Node};
use crate::plan::resources::GPU;
use crate::plan::{Plan, checks};
use crate::pod::Failure;
use crate::view::{Pod, Taint};

/// Returns the reason why the node rejects the pod. `None` if it accepts it.
pub(crate) fn check(
    pod: &Pod,
    plan: &Plan,
    node: &Node,
    allowed_sysctls: &[String],
    settings: &ClusterSettings,
) -> Option<Failure> {
    let rejected = |reason: &str, message: String| {
        Some(Failure { reason: reason.into(), message: format!("Pod was rejected: {message}") })
    };
    if let Some((reason, message)) = checks::rejection(pod, &node.class, allowed_sysctls) {
        return rejected(reason, message);
    }

    let spec = &pod.spec;
    let label = |key: &str| node.label(key, settings);
    let selected = spec.node_selector.iter().all(|(key, value)| label(key).is_some_and(|own| own == *value));
    if !selected || !spec.affinity.matches(&node.name, label) {
        let text = "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector";
        return rejected("NodeAffinity", text.into());
    }
    let is_tolerated =
        |taint: &Taint| spec.tolerations.iter().any(|one| one.tolerates(&taint.key, &taint.value, &taint.effect));
    if node.taints.iter().any(|taint| taint.effect == "NoExecute" && !is_tolerated(taint)) {
        let text = "Predicate TaintToleration failed: node(s) had taints that the pod didn't tolerate";
        return rejected("TaintToleration", text.into());
    }
    let is_used = |port: &crate::plan::HostPort| {
        node.host_ports.iter().any(|known| {
            let any = |ip: &str| ip.is_empty() || ip == "0.0.0.0";
            known.port == port.port
                && known.protocol == port.protocol
                && (known.ip == port.ip || any(&known.ip) || any(&port.ip))
        })
    };
    if plan.host_ports.iter().any(is_used) {
        let text = "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports";
        return rejected("NodePorts", text.into());
    }
    let insufficient = |resource: &str, requested: i64, used: i64, capacity: i64| {
        let text = format!(
            "Node didn't have enough resource: {resource}, requested: {requested}, used: {used}, capacity: {capacity}"
        );
        rejected(&format!("OutOf{resource}"), text)
    };
    let has = node.allocatable();
    let used = node.used;
    let requested = plan.requests;
    if node.pods >= node.class.max_pods {
        return insufficient("pods", 1, i64::from(node.pods), i64::from(node.class.max_pods));
    }
    // A kubelet ignores an extended resource that its Node does not have.
    let advertised = |name: &str| node.extended.as_ref()?.get(name);
    let gpus = if has.gpus > 0 { has.gpus } else { advertised(GPU).map_or(i64::MAX, |(_, capacity)| capacity) };
    let extended = plan.extended_requests.iter().filter_map(|(name, requested)| {
        let (used, capacity) = advertised(name)?;
        Some((&**name, *requested, used, capacity))
    });
    let usual = [
        ("cpu", requested.cpu, used.cpu, has.cpu),
        ("memory", requested.memory, used.memory, has.memory),
        ("ephemeral-storage", requested.storage, used.storage, has.storage),
        (GPU, requested.gpus, used.gpus, gpus),
    ];
    for (name, requested, used, has) in usual.into_iter().chain(extended) {
        if requested > 0 && requested > has.saturating_sub(used) {
            return insufficient(name, requested, used, has);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Timings;
    use serde_json::json;

    fn rejection(spec: serde_json::Value, prepare: impl FnOnce(&mut Node)) -> Option<String> {
        let size = crate::vm::size::find("Standard_D2s_v5").unwrap();
        let mut node = Node::new(
            "node-1",
            size,
            crate::NodeClass { max_pods: 3, ..crate::NodeClass::default() }.into(),
            "2".into(),
        );
        let settings = ClusterSettings {
            region: "eastus".into(),
            seed: 0,
            address: "127.0.0.1".into(),
            port: 0,
            pod_network: None,
        };
        prepare(&mut node);
        let pod: crate::view::Pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        let plan = Plan::of(&pod, &Timings::default());
        check(&pod, &plan, &node, &[], &settings).map(|failure| failure.reason)
    }

    fn requesting(requests: serde_json::Value) -> serde_json::Value {
        json!({"containers": [{"name": "c", "image": "i", "resources": {"requests": requests},
                               "ports": [{"containerPort": 80, "hostPort": 8080}]}]})
    }

    #[test]
    fn resources_ports_and_count_are_checked() {
        let none = |_: &mut Node| {};
        assert_eq!(rejection(requesting(json!({"cpu": "1900m", "memory": "5Gi"})), none), None);
        assert_eq!(rejection(requesting(json!({"cpu": "1901m"})), none).as_deref(), Some("OutOfcpu"));
        assert_eq!(rejection(requesting(json!({"memory": "8Gi"})), none).as_deref(), Some("OutOfmemory"));
        let gpus = |count: &str| requesting(json!({"nvidia.com/gpu": count}));
        let with_gpus = |node: &mut Node| node.size = crate::CATALOGUE.iter().find(|size| size.gpus > 0).unwrap();
        assert_eq!(rejection(gpus("99"), with_gpus).as_deref(), Some("OutOfnvidia.com/gpu"));
        assert_eq!([rejection(gpus("1"), with_gpus), rejection(gpus("1"), none)], [None, None]);
        assert_eq!(rejection(requesting(json!({})), |node| node.pods = 3).as_deref(), Some("OutOfpods"));
        let occupied = |node: &mut Node| {
            let port = crate::plan::HostPort { port: 8080, protocol: "TCP".into(), ip: "".into() };
            node.host_ports.push(port);
        };
        assert_eq!(rejection(requesting(json!({})), occupied).as_deref(), Some("NodePorts"));
        // A pod without requests fits on a node that is overcommitted.
        assert_eq!(rejection(requesting(json!({})), |node| node.used.cpu = 99_000), None);
    }

    #[test]
    fn selectors_affinity_and_taints_are_checked() {
        let none = |_: &mut Node| {};
        let select = |key: &str, value: &str| json!({"nodeSelector": {key: value}});
        assert_eq!(rejection(select("topology.kubernetes.io/zone", "eastus-2"), none), None);
        assert_eq!(rejection(select("disk", "ssd"), none).as_deref(), Some("NodeAffinity"));
        let affinity = |key: &str, operator: &str, values: serde_json::Value| {
            json!({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {
                "nodeSelectorTerms": [{"matchExpressions": [{"key": key, "operator": operator, "values": values}]}]}}}})
        };
        assert_eq!(rejection(affinity("kubernetes.io/arch", "In", json!(["amd64"])), none), None);
        assert_eq!(
            rejection(affinity("kubernetes.io/arch", "NotIn", json!(["amd64"])), none).as_deref(),
            Some("NodeAffinity")
        );
        let tainted = |node: &mut Node| {
            node.taints = Box::new([Taint { key: "k".into(), value: "v".into(), effect: "NoExecute".into() }]);
        };
        assert_eq!(rejection(json!({}), tainted).as_deref(), Some("TaintToleration"));
        assert_eq!(rejection(json!({"tolerations": [{"key": "k", "operator": "Exists"}]}), tainted), None);
        assert_eq!(
            rejection(json!({"tolerations": [{"key": "k", "value": "w"}]}), tainted).as_deref(),
            Some("TaintToleration")
        );
    }
}
