//! Findings about nodes and DNS, from their objects.

use kelson_objects::core::{Node, NodeCondition};
use kelson_objects::discovery::{EndpointSlice, EndpointSliceList};

use crate::finding::{Finding, listed};

/// A kubelet may be so many minor versions older than the API server, and never newer.
const MAX_VERSION_SKEW: u32 = 3;

/// What the findings need of a Node.
pub struct NodeSummary {
    name: String,
    is_ready: bool,
    /// The other conditions that are true, such as `DiskPressure`.
    troubles: Vec<String>,
    kubelet_minor: Option<u32>,
}

impl NodeSummary {
    pub fn of(node: &Node) -> NodeSummary {
        let holding = node.status().conditions().iter().filter(|condition| condition.status() == "True");
        let kinds: Vec<&str> = holding.map(NodeCondition::r#type).collect();
        let is_trouble = |kind: &&str| kind.ends_with("Pressure") || *kind == "NetworkUnavailable";
        NodeSummary {
            name: node.metadata().name().into(),
            is_ready: kinds.contains(&"Ready"),
            troubles: kinds.into_iter().filter(is_trouble).map(String::from).collect(),
            kubelet_minor: minor(node.status().node_info().kubelet_version()),
        }
    }
}

/// The 36 of `v1.36.3`.
fn minor(version: &str) -> Option<u32> {
    version.split('.').nth(1)?.parse().ok()
}

/// Readiness, pressure and versions. `api_version` is the `gitVersion` of the API server.
pub fn of_nodes(nodes: &[NodeSummary], api_version: &str) -> Vec<Finding> {
    if nodes.is_empty() {
        let remedy = "add one with `kelson node token` and `kelson node join`";
        return vec![Finding::ok("nodes", "none").warn_if(true, remedy)];
    }
    let names = |is_wanted: &dyn Fn(&NodeSummary) -> bool| -> Vec<&str> {
        nodes.iter().filter(|node| is_wanted(node)).map(|node| node.name.as_str()).collect()
    };
    let down = names(&|node| !node.is_ready);
    let remedy = "run `kelson doctor` there; delete a lost one with `kubectl delete node NAME`";
    let mut findings = vec![match down.is_empty() {
        true => Finding::ok("nodes", format!("{} of {0} are ready", nodes.len())),
        false => Finding::failed("nodes", format!("not ready: {}", listed(&down)), remedy),
    }];
    let described = |node: &NodeSummary| format!("{} ({})", node.name, node.troubles.join(", "));
    let troubled: Vec<String> = nodes.iter().filter(|node| !node.troubles.is_empty()).map(described).collect();
    if !troubled.is_empty() {
        let detail = listed(&troubled.iter().map(String::as_str).collect::<Vec<_>>());
        findings.push(Finding::ok("node conditions", detail).warn_if(true, "see `kubectl describe node NAME`"));
    }
    let Some(newest) = minor(api_version) else { return findings };
    let oldest = newest.saturating_sub(MAX_VERSION_SKEW);
    let unsupported = names(&|node| node.kubelet_minor.is_some_and(|minor| !(oldest..=newest).contains(&minor)));
    let remedy = "install the package kelson-node of the servers' release there";
    findings.push(match unsupported.is_empty() {
        true => Finding::ok("kubelet versions", format!("all within 1.{oldest} to 1.{newest}")),
        false => {
            let detail = format!("not within 1.{oldest} to 1.{newest}: {}", listed(&unsupported));
            Finding::failed("kubelet versions", detail, remedy)
        }
    });
    findings
}

/// Whether the Service `kube-dns` has a pod that is ready. `slices` is the list of its EndpointSlices.
pub fn of_dns(slices: &EndpointSliceList) -> Finding {
    let slices = slices.items();
    if slices.is_empty() {
        let remedy = "pods cannot resolve names: run a DNS server, as `kelson server` does without `--disable dns`";
        return Finding::ok("DNS", "there is no Service kube-dns").warn_if(true, remedy);
    }
    let endpoints = slices.iter().flat_map(EndpointSlice::endpoints);
    let ready = endpoints.filter(|endpoint| endpoint.conditions().ready() != Some(false)).count();
    let remedy = "`kubectl -n kube-system describe pods -l k8s-app=kube-dns` has the reason, such as a missing image";
    Finding::ok("DNS", format!("ready pods: {ready}")).fail_if(ready == 0, remedy)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Severity;

    fn node(name: &str, version: &str, condition: &str) -> NodeSummary {
        let conditions = json!([{"type": condition, "status": "True"}, {"type": "PIDPressure", "status": "False"}]);
        let status = json!({"conditions": conditions, "nodeInfo": {"kubeletVersion": version}});
        NodeSummary::of(&json!({"metadata": {"name": name}, "status": status}).into())
    }

    #[test]
    fn nodes_with_faults_are_named() {
        let nodes =
            [node("a", "v1.33.0", "Ready"), node("b", "v1.32.9", "DiskPressure"), node("c", "v1.37.0", "Ready")];
        let details: Vec<String> = of_nodes(&nodes, "v1.36.3").into_iter().map(|finding| finding.detail).collect();
        assert_eq!(details, ["not ready: b", "b (DiskPressure)", "not within 1.33 to 1.36: b, c"]);
        assert!(of_nodes(&nodes[..1], "v1.36.3").iter().all(|finding| finding.severity == Severity::Ok));
    }

    #[test]
    fn dns_needs_a_ready_pod() {
        let severity = |ready: bool| {
            of_dns(&json!({"items": [{"endpoints": [{"conditions": {"ready": ready}}]}]}).into()).severity
        };
        assert_eq!([severity(true), severity(false)], [Severity::Ok, Severity::Failed]);
    }
}
