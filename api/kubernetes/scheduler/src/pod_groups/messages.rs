//! The messages of kube-scheduler about groups that are not placed.

use kelson_sched::{GroupFailure, GroupRequest};

use crate::pod_groups::view::PodGroupView;
use crate::view::PodView;

pub const GROUP_UNSCHEDULABLE: &str = "pod group is unschedulable";

/// Says how far an attempt got.
pub fn shortfall(request: &GroupRequest, failure: &GroupFailure) -> String {
    let minimum = request.placed.len() + request.needed;
    let scheduled = request.placed.len() + failure.fitting;
    let status = match request.needed {
        0 => GROUP_UNSCHEDULABLE.to_string(),
        _ => format!("minCount ({minimum}) cannot be satisfied: {scheduled} scheduled, {} remaining", failure.untried),
    };
    match failure.domains {
        Some(0) if request.placed.is_empty() => "no feasible placements found".into(),
        Some(0) => "cannot determine domain for already scheduled pods: they are not in one domain".into(),
        Some(domains) if request.needed > 0 => {
            format!("{GROUP_UNSCHEDULABLE}, 0/{domains} placements are available, first placement status: {status}")
        }
        _ => status,
    }
}

/// Says in what a member differs from the first one or from the PodGroup. `has_policy`: the PodGroup has the
/// preemption policy.
pub fn mismatch(pod: &PodView, first: &PodView, group: &PodGroupView, has_policy: bool) -> Option<String> {
    let policy = |never_preempts: bool| if never_preempts { "Never" } else { "PreemptLowerPriority" };
    let own = policy(pod.never_preempts);
    let priority = group.priority.unwrap_or(0);
    let difference = if pod.scheduler_name != first.scheduler_name {
        format!(".spec.schedulerName set, got: {:?} and {:?}", pod.scheduler_name, first.scheduler_name)
    } else if pod.priority != priority {
        format!("priority as the pod group's priority, got {} and {priority}", pod.priority)
    } else if has_policy && pod.never_preempts != group.never_preempts {
        let wanted = policy(group.never_preempts);
        format!("preemption policy as the pod group's preemption policy, got {own} and {wanted}")
    } else if pod.never_preempts != first.never_preempts {
        format!("preemption policy, got {own} and {}", policy(first.never_preempts))
    } else {
        return None;
    };
    Some(format!("all pods in a single pod group should have the same {difference}"))
}
