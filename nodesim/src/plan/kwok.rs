//! Pods on the Nodes for KWOK. As with its default stages, they run whatever their spec says.
//! Those of Jobs succeed.

use crate::config::Timings;
use crate::plan::Plan;
use crate::plan::program::{Output, Program};
use crate::view;

/// The containers without anything that could keep them from running. Rules of the settings match the command.
fn bare(containers: &[view::Container]) -> Vec<view::Container> {
    let bare = |container: &view::Container| view::Container {
        name: container.name.clone(),
        image: container.image.clone(),
        command: container.command.clone(),
        args: container.args.clone(),
        restart_policy: container.restart_policy.clone(),
        resources: container.resources.clone(),
        ..view::Container::default()
    };
    containers.iter().map(bare).collect()
}

impl Plan {
    /// Compiles the spec of a pod on a Node for KWOK.
    pub fn of_kwok(pod: &view::Pod, timings: &Timings) -> Plan {
        let spec = view::PodSpec {
            init_containers: bare(&pod.spec.init_containers),
            containers: bare(&pod.spec.containers),
            ephemeral_containers: bare(&pod.spec.ephemeral_containers),
            restart_policy: pod.spec.restart_policy.clone(),
            termination_grace_period_seconds: pod.spec.termination_grace_period_seconds,
            host_network: pod.spec.host_network,
            ..view::PodSpec::default()
        };
        let mut plan = Plan::of(&view::Pod { metadata: pod.metadata.clone(), spec, ..view::Pod::default() }, timings);

        let is_job = pod.metadata.owner_references.iter().any(|owner| owner.kind == "Job");
        for (index, container) in plan.containers.iter_mut().enumerate() {
            let ends = !container.sidecar && (is_job || index < plan.init_count);
            container.program = match ends {
                true => Program::Batch { after: timings.work, code: 0, output: Output::Lines(&[]) },
                false => Program::Service { lines: &[], on_term: 0 },
            };
            container.guess = None;
            container.checks_calls = false;
        }
        plan
    }
}
