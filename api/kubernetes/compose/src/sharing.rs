//! Keeps the pods that share a volume on one node, because a `ReadWriteOnce` claim attaches to only one.

use std::collections::BTreeSet;

use kelson_objects::Object;
use kelson_objects::apps::Deployment;
use kelson_objects::batch::Job;
use kelson_objects::core::{NodeSelectorRequirement, PodSpec};
use kelson_objects::documents::PartialObjectMetadata;
use serde_json::{Value as Json, json};

use crate::converter::Converter;
use crate::error::{ComposeError, Result};
use crate::names::SERVICE_LABEL;

/// Workloads that are connected through claims, by their index among the objects.
struct Group {
    members: BTreeSet<usize>,
    claims: BTreeSet<String>,
}

/// All kinds of workloads have their template where a Deployment has it.
fn pod(workload: &Json) -> &PodSpec {
    Deployment::of(workload).spec().template().spec()
}

fn replicas(workload: &Json) -> i64 {
    Deployment::of(workload).spec().replicas().or(Job::of(workload).spec().completions()).unwrap_or(1)
}

fn constraints(workload: &Json) -> &[NodeSelectorRequirement] {
    let required = pod(workload).affinity().node_affinity().required_during_scheduling_ignored_during_execution();
    required.node_selector_terms()[0].match_expressions().as_slice()
}

fn contradict(one: &NodeSelectorRequirement, other: &NodeSelectorRequirement) -> bool {
    one.key() == other.key() && one.operator() == "In" && (other.operator() == "In") != (one.values() == other.values())
}

fn needs_several_nodes(workload: &Json) -> bool {
    let pod = pod(workload);
    let is_spread = pod.affinity().pod_anti_affinity().is_present()
        || !pod.topology_spread_constraints().is_empty()
        || pod.containers()[0].ports().iter().any(|port| port.host_port() != 0);
    PartialObjectMetadata::of(workload).kind() == "DaemonSet" || is_spread && replicas(workload) > 1
}

impl Converter<'_> {
    pub fn colocate(&self, objects: &mut [Json]) -> Result<()> {
        let mut groups: Vec<Group> = Vec::new();
        for (at, object) in objects.iter().enumerate() {
            let claims = pod(object).volumes().iter().map(|volume| volume.persistent_volume_claim().claim_name());
            let claims = claims.filter(|claim| !claim.is_empty() && !self.context.multi_node_claims.contains(*claim));
            let claims: BTreeSet<String> = claims.map(str::to_owned).collect();
            if claims.is_empty() {
                continue;
            }
            let mut group = Group { members: BTreeSet::from([at]), claims: claims.clone() };
            for other in groups.extract_if(.., |other| !other.claims.is_disjoint(&claims)) {
                group.members.extend(other.members);
                group.claims.extend(other.claims);
            }
            groups.push(group);
        }
        groups.iter().try_for_each(|group| self.colocate_group(group, objects))
    }

    fn colocate_group(&self, group: &Group, objects: &mut [Json]) -> Result<()> {
        let members = || group.members.iter().map(|at| &objects[*at]);
        let names: Vec<String> = members().map(|one| Deployment::of(one).metadata().name().to_owned()).collect();
        let claims: Vec<&str> = group.claims.iter().map(String::as_str).collect();
        let shared = format!("the pods of {} share a volume ({})", names.join(", "), claims.join(", "));

        // The first pod chooses the node for all, so each has the constraints of all.
        let all: Vec<NodeSelectorRequirement> = members().flat_map(constraints).cloned().collect();
        if members().any(needs_several_nodes) || all.iter().any(|one| all.iter().any(|other| contradict(one, other))) {
            let why = format!(
                "{shared} that attaches to one node, but are placed on several; change their placement, mount an \
                 absolute path, or use an external ReadWriteMany claim"
            );
            if self.context.has_several_nodes {
                return Err(ComposeError { line: 0, why });
            }
            self.note(0, why);
            return Ok(());
        }

        let surge = |one: &Json| Deployment::of(one).spec().strategy().rolling_update().max_surge().as_u64();
        if names.len() == 1 && members().all(|one| replicas(one) <= 1 && surge(one).unwrap_or(0) == 0) {
            return Ok(());
        }
        self.note(0, format!("{shared}, so they run on one node"));
        let selector = json!({"matchExpressions": [{"key": SERVICE_LABEL, "operator": "In", "values": names}]});
        for at in &group.members {
            let affinity = Deployment::of_mut(&mut objects[*at]).spec_mut().template_mut().spec_mut().affinity_mut();
            let term = json!({"labelSelector": selector, "topologyKey": "kubernetes.io/hostname"});
            affinity.pod_affinity_mut().required_during_scheduling_ignored_during_execution_mut().push(term);
            if !all.is_empty() {
                *affinity.node_affinity_mut().required_during_scheduling_ignored_during_execution_mut() =
                    json!({"nodeSelectorTerms": [{"matchExpressions": all}]}).into();
            }
        }
        Ok(())
    }
}
