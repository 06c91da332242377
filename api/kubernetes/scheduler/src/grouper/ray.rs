//! A RayCluster is one group, with a subgroup for the head and one for each worker group.

use kelson_objects::{List, Object, json_object};

use crate::grouper::shape::{Minimum, Shape, SubGroups, Template, count, template_constraint};
use crate::grouper::terms::Refusal;
use crate::grouper::workload::Workload;

/// Label of a Ray workload that takes precedence over all other priorities.
pub const PRIORITY_CLASS: &str = "ray.io/priority-class-name";
const GROUP: &str = "ray.io/group";

#[json_object]
struct ClusterSpec {
    head_group_spec: GroupSpec,
    worker_group_specs: List<GroupSpec>,
}

#[json_object]
struct GroupSpec {
    group_name: String,
    replicas: Option<i64>,
    min_replicas: Option<i64>,
    num_of_hosts: Option<i64>,
    suspend: bool,
    template: Template,
}

pub fn shape(pod: &Workload, cluster: &Workload) -> Result<Shape, Refusal> {
    let spec = ClusterSpec::of(&cluster.spec);
    let head = SubGroups::new("headgroup", Minimum::Pods(1));
    let mut subgroups = vec![head.within(template_constraint(spec.head_group_spec().template()))];
    let mut total: i64 = 1;
    for (at, group) in spec.worker_group_specs().iter().enumerate() {
        let replicas = match count(group.min_replicas(), 0) {
            0 => count(group.replicas(), 0),
            least => least,
        };
        if replicas == 0 || group.suspend() {
            continue;
        }
        let pods = replicas * count(group.num_of_hosts(), 1);
        total = total.saturating_add(pods);
        let name = match group.group_name() {
            "" => format!("worker-group-{at}"),
            name => name.to_string(),
        };
        subgroups.push(SubGroups::new(&name, Minimum::Pods(pods)).within(template_constraint(group.template())));
    }
    Shape::nested(Minimum::Pods(total), subgroups, pod.operator_label(GROUP)?.into())
}
