//! Each replica of a LeaderWorkerSet is a group, with subgroups for the leader and the workers, or for segments.

use kelson_objects::{Object, json_object};

use crate::grouper::shape::{Minimum, SegmentTerms, Shape, SubGroups, Template, count};
use crate::grouper::terms::{self, GROUP_SIZE, Refusal, SEGMENT_SIZE};
use crate::grouper::workload::Workload;

pub const GROUP_INDEX: &str = "leaderworkerset.sigs.k8s.io/group-index";
const WORKER_INDEX: &str = "leaderworkerset.sigs.k8s.io/worker-index";
const LEADER: &str = "leader";
const WORKERS: &str = "workers";

#[json_object]
struct SetSpec {
    startup_policy: String,
    leader_worker_template: GroupTemplate,
}

#[json_object]
struct GroupTemplate {
    size: Option<i64>,
    worker_template: Template,
    sub_group_policy: SubGroupPolicy,
}

#[json_object]
struct SubGroupPolicy {
    sub_group_size: Option<i64>,
    sub_group_policy_type: String,
}

/// `workloads` has the LeaderWorkerSet first.
pub fn shape(pod: &Workload, workloads: &[&Workload]) -> Result<Shape, Refusal> {
    let spec = SetSpec::of(&workloads[0].spec);
    let template = spec.leader_worker_template();
    let index = pod.index(WORKER_INDEX)?;
    // During a rolling update, groups of the earlier size still run.
    let size = match pod.annotation(GROUP_SIZE) {
        Some(value) => terms::number(GROUP_SIZE, value, 1)?,
        None => count(template.size(), 1).max(1),
    };
    let leader = SubGroups::new(LEADER, Minimum::Pods(1));
    // With `LeaderReady`, the workers do not exist before the leader runs.
    if size == 1 || index == 0 && spec.startup_policy() == "LeaderReady" {
        return Shape::nested(Minimum::Pods(1), vec![leader], role(index).into());
    }

    let segment_terms = SegmentTerms { pod, workers: template.worker_template(), workloads };
    let annotated = segment_terms.of_workload(SEGMENT_SIZE).or(template.worker_template().annotation(SEGMENT_SIZE));
    let segment = match (template.sub_group_policy().sub_group_size(), annotated) {
        (Some(segment), _) => segment,
        (None, Some(value)) => terms::number(SEGMENT_SIZE, value, 2)?,
        (None, None) => {
            segment_terms.check_unsegmented()?;
            let workers = SubGroups::new(WORKERS, Minimum::Pods(size - 1));
            return Shape::nested(Minimum::Pods(size), vec![leader, workers], role(index).into());
        }
    };
    if !(2..=size).contains(&segment) {
        return Err(Refusal(format!("its segments have {segment} pods; choose a size from 2 to {size}")));
    }

    // If the workers fill their segments, the leader is an extra pod. Otherwise it takes a place in the first one.
    let is_leader_extra = (size - 1) % segment == 0;
    let segment_of = |index: i64| (index - i64::from(is_leader_extra)).max(0) / segment;
    let last = segment_of(size - 1);
    let segments = |minimum| SubGroups::new("segment", minimum).within(segment_terms.constraint());
    let own_segment = format!("segment-{}", segment_of(index));

    if template.sub_group_policy().sub_group_policy_type() == "LeaderExcluded" {
        if !is_leader_extra {
            return Err(Refusal("LeaderExcluded needs full segments; make size - 1 a multiple of their size".into()));
        }
        let subgroups = vec![leader, segments(Minimum::Pods(segment)).numbered(0..last + 1)];
        return Shape::nested(Minimum::Pods(size), subgroups, if index == 0 { LEADER.into() } else { own_segment });
    }

    let first_workers = if is_leader_extra { segment } else { segment - 1 };
    let last_workers = if is_leader_extra { segment } else { size - last * segment };
    let subgroups = vec![
        segments(Minimum::SubGroups(2)).numbered(0..1),
        segments(Minimum::Pods(segment)).numbered(1..last),
        segments(Minimum::Pods(last_workers)).numbered(last.max(1)..last + 1),
        leader.under("segment-0"),
        SubGroups::new(WORKERS, Minimum::Pods(first_workers)).under("segment-0"),
    ];
    Shape::nested(Minimum::Pods(size), subgroups, if segment_of(index) == 0 { role(index).into() } else { own_segment })
}

fn role(index: i64) -> &'static str {
    if index == 0 { LEADER } else { WORKERS }
}
