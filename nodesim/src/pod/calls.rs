//! Follows the Services that a container calls, so that a script that waits for one continues when it has endpoints.

use super::{Pod, StepContext};
use crate::Millis;
use crate::pod::container_state::Stage;
use crate::pod::environment::ProgramEnvironment;
use crate::sources::{SourceKind, Sources};

/// Longest wait of a new pod for the first lists of Services and endpoints. Without them its calls are guessed.
const LIST_TIMEOUT: Millis = 10_000;

/// Asks for the watches that calls need. Returns whether their first lists are complete.
fn request_watches(sources: &mut Sources) -> bool {
    [SourceKind::Service, SourceKind::Endpoints].map(|kind| sources.is_synced(kind)) == [true, true]
}

impl Pod {
    /// Starts the watches for the calls of a new pod.
    pub fn prepare_calls(&self, sources: &mut Sources) {
        if self.plan.containers.iter().any(|container| container.checks_calls) {
            request_watches(sources);
        }
    }

    /// Whether a container has to wait for the first lists.
    pub(super) fn awaits_services(&self, index: usize, context: &mut StepContext) -> bool {
        self.plan.containers[index].checks_calls
            && !request_watches(context.sources)
            && context.now < self.started.saturating_add(LIST_TIMEOUT)
    }

    /// Wakes the pod when a Service changes that refuses the calls of a container.
    pub(super) fn watch_calls(&self, index: usize, sources: &mut Sources) {
        for service in self.containers[index].calls().iter().flat_map(|calls| calls.refusing_services()) {
            sources.wait(SourceKind::Service, &service, &self.key);
        }
    }

    /// Ends the waits of a pod that is deleted.
    pub fn forget_calls(&self, sources: &mut Sources) {
        let logs = self.containers.iter().filter_map(|container| container.calls());
        for service in logs.flat_map(|calls| calls.refusing_services()) {
            sources.stop_waiting(SourceKind::Service, &service, &self.key);
        }
    }

    /// Computes the runs again in which a Service has begun to accept calls.
    pub fn review_calls(&mut self, context: &mut StepContext) {
        for index in 0..self.containers.len() {
            let container = &self.containers[index];
            let (Stage::Running(mut running), Some(calls)) = (container.stage, container.calls()) else { continue };
            let is_killed = running.oom || self.plan.containers[index].post_start.is_some_and(|hook| hook.code != 0);
            let has_ended = running.exit.is_some_and(|(at, _)| at <= context.now);
            if is_killed || has_ended {
                continue;
            }

            if calls.review(context.now.saturating_sub(running.since), &context.sources.table) {
                let environment = ProgramEnvironment::new(self, index, running.since, context.node, context.timings);
                let outcome =
                    self.compute_run(&environment, context.simulation, context.timings, context.simulation.strict);
                running.exit =
                    outcome.exit.map(|(after, code)| (running.since.saturating_add(after).max(context.now), code));
                running.on_term = outcome.on_term;
                self.containers[index].stage = Stage::Running(running);
                if self.plan.needs_files(index) {
                    self.containers[index].files = outcome.files.into();
                }
                self.dirty.get_or_insert(context.now);
            }
            self.watch_calls(index, context.sources);
        }
    }
}
