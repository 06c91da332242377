//! Life of one container of a pod: image, start, probes, end and restart.

use super::{KILLED, Pod, StepContext, backoff_duration};
use crate::Millis;
use crate::plan::image::{self, ImageError};
use crate::plan::probe::{ProbeKind, ProbeOutcome};
use crate::plan::{ContainerPlan, PullPolicy};
use crate::pod::behavior::NOT_SIMULATED;
use crate::pod::container_state::{Running, Stage, Termination};
use crate::pod::environment::ProgramEnvironment;
use crate::shell::FileChange;
use crate::simulation::{ImageBehavior, SimulationSettings};
use crate::sources::SourceError;

/// Time for which `ErrImagePull` is reported before `ImagePullBackOff`.
const PULL_ERROR_SHOWN: Millis = 2_000;
/// Run time after which the back-off of a container is reset (twice the maximum back-off of the kubelet).
const BACKOFF_RESET: Millis = 600_000;
/// Time after which a container that uses more memory than its limit is killed.
const OOM_DELAY: Millis = 500;

/// Why an image cannot be pulled. What the settings state comes before the words in its name.
fn image_error(plan: &ContainerPlan, settings: &SimulationSettings) -> Option<ImageError> {
    match (image::error(&plan.image), settings.rule(&plan.image, &plan.argv)) {
        (error @ Some(ImageError::Invalid), _) | (error, None) => error,
        (_, Some(rule)) => (rule.behavior == Some(ImageBehavior::Missing)).then_some(ImageError::Missing),
    }
}

impl Pod {
    fn can_start(&self, index: usize) -> bool {
        match index < self.plan.init_count {
            true => (0..index).all(|before| self.is_complete(before)),
            false => self.initialized(),
        }
    }

    pub(super) fn step_container(&mut self, index: usize, context: &mut StepContext) -> bool {
        let now = context.now;
        match self.containers[index].stage {
            Stage::Waiting if self.stopping.is_some() || !self.mounted || now < self.sandbox_at => return false,
            Stage::Waiting if self.can_start(index) => self.prepare(index, context),
            Stage::Pulling { until } if until <= now => self.finish_pull(index, context),
            Stage::PullFailed { reason, at } if at <= now => self.back_off_pull(index, reason, context),
            Stage::Creating { until } if until <= now => self.start(index, context),
            Stage::BackOff { until } if until <= now => {
                let until = now + context.timings.start;
                self.containers[index].stage = Stage::Creating { until };
            }
            Stage::Killing { since, at, code } if at <= now => {
                let reason = if code == 0 { "Completed" } else { "Error" };
                self.finish(index, Termination { started: since, finished: at.max(since), code, reason }, context);
            }
            Stage::Running(running) => return self.step_running(index, running, context),
            _ => return false,
        }
        true
    }

    /// Starts a container, beginning with its image.
    pub(super) fn prepare(&mut self, index: usize, context: &mut StepContext) {
        let now = context.now;
        let plan = &self.plan.containers[index];
        let image = context.images.id(&plan.image);
        let cached = context.node.image_ready_at(image);
        // KWOK pulls no images.
        let has_image = context.node.kwok.is_some() && context.simulation.rule(&plan.image, &plan.argv).is_none();
        let stage = match (image_error(plan, context.simulation), plan.pull, cached) {
            _ if has_image => Stage::Creating { until: now + context.timings.start },
            (Some(ImageError::Invalid), _, _) => Stage::PullFailed { reason: "InvalidImageName", at: Millis::MAX },
            (_, _, Some(ready)) if ready <= now => Stage::Creating { until: now + context.timings.start },
            // An image of the settings counts as loaded.
            (None, PullPolicy::Never, _) if context.simulation.rule(&plan.image, &plan.argv).is_some() => {
                Stage::Creating { until: now + context.timings.start }
            }
            (_, PullPolicy::Never, _) => Stage::PullFailed { reason: "ErrImageNeverPull", at: Millis::MAX },
            (Some(ImageError::Missing), _, _) => Stage::Pulling { until: now + context.timings.pull_error },
            // Another pod on this node is pulling the image.
            (None, _, Some(ready)) => Stage::Pulling { until: ready },
            (None, _, None) => {
                let until = now
                    + image::pull_duration(&plan.image, context.timings, context.node.size.disk, context.seed).max(1);
                context.node.add_image(image, until);
                Stage::Pulling { until }
            }
        };
        if let Stage::PullFailed { reason, .. } = stage {
            self.warn(&plan.name, context, "Failed", || format!("Error: {reason}: image {:?}", plan.image));
        }
        self.containers[index].stage = stage;
    }

    fn finish_pull(&mut self, index: usize, context: &mut StepContext) {
        let now = context.now;
        let plan = &self.plan.containers[index];
        let container = &mut self.containers[index];
        if image_error(plan, context.simulation).is_some() {
            container.stage = Stage::PullFailed { reason: "ErrImagePull", at: now + PULL_ERROR_SHOWN };
            let image = &plan.image;
            self.warn(&plan.name, context, "Failed", || {
                format!("Failed to pull image \"{image}\": {}: not found", image::normalized(image))
            });
            return;
        }
        container.level = 0;
        container.stage = Stage::Creating { until: now + context.timings.start };
        let image = &plan.image;
        self.record_normal(index, context, "Pulled", || {
            format!("Successfully pulled image \"{image}\". Image size: {} bytes.", image::size_bytes(image))
        });
    }

    fn back_off_pull(&mut self, index: usize, reason: &'static str, context: &mut StepContext) {
        let now = context.now;
        let container = &mut self.containers[index];
        if reason != "ErrImagePull" {
            return self.prepare(index, context);
        }
        let pause = backoff_duration(container.level, context.timings);
        container.level = container.level.saturating_add(1);
        container.stage = Stage::PullFailed { reason: "ImagePullBackOff", at: now + pause };
        let plan = &self.plan.containers[index];
        self.record_normal(index, context, "BackOff", || format!("Back-off pulling image \"{}\"", plan.image));
    }

    fn start(&mut self, index: usize, context: &mut StepContext) {
        let now = context.now;
        if self.awaits_services(index, context) {
            self.containers[index].stage = Stage::Creating { until: now + context.timings.start };
            return;
        }
        let plan = self.plan.clone();
        let plan = &plan.containers[index];
        match self.check_policies(index, context).and_then(|()| plan.env.load(&self.key, context.sources)) {
            Ok(objects) => self.containers[index].env_objects = objects,
            Err(error) => return self.wait_for_config(index, error, context),
        }
        let environment = ProgramEnvironment::new(self, index, now, context.node, context.timings);
        if let Err(error) = self.check_config(&environment, context.simulation, context.node) {
            return self.wait_for_config(index, error, context);
        }

        let outcome = self.begin_run(&environment, context.simulation, context.timings, context.simulation.strict);
        self.watch_calls(index, context.sources);
        let container = &mut self.containers[index];
        container.error = None;
        if let Some(ended) = container.exited.take() {
            container.restarts += 1;
            container.last = Some(ended);
        }
        let hook = plan.post_start.map_or(0, |hook| hook.duration);
        let mut exit = outcome.exit.map(|(after, code)| (now.saturating_add(after), code));
        let post_start_done = now.saturating_add(hook);
        if plan.post_start.is_some_and(|hook| hook.code != 0) && exit.is_none_or(|(at, _)| at > post_start_done) {
            // If a hook fails, the container is killed.
            exit = Some((post_start_done, KILLED));
        }
        let limit = plan.resources.limit("memory").and_then(kelson_wire::kube::quantity::units);
        let oom_at = now.saturating_add(OOM_DELAY);
        let oom = limit.is_some_and(|limit| plan.usage.memory_bytes > limit) && exit.is_none_or(|(at, _)| at > oom_at);
        if oom {
            exit = Some((oom_at, KILLED));
        }
        container.stage = Stage::Running(Running { since: now, exit, oom, on_term: outcome.on_term, post_start_done });
        let waits = plan.probes.iter().any(|probe| probe.kind == ProbeKind::Startup);
        container.start_probes(&plan.probes, waits, context.simulation.probe_start(now), post_start_done);
        container.files = if self.plan.needs_files(index) { outcome.files.into() } else { Box::default() };
        (container.started, container.ready) = (false, false);
        self.record_normal(index, context, "Created", || format!("Container created: {}", plan.name));
        self.record_normal(index, context, "Started", || format!("Container started: {}", plan.name));
    }

    /// Reports that a container cannot start: without a ConfigMap or Secret, or with NetworkPolicies.
    fn wait_for_config(&mut self, index: usize, error: SourceError, context: &mut StepContext) {
        let container = &mut self.containers[index];
        container.stage = Stage::ConfigError;
        let SourceError::Failed(message) = error else { return };
        if container.error.as_deref() != Some(message.as_str()) {
            container.error = Some(message.as_str().into());
            self.warn(&self.plan.containers[index].name, context, "Failed", || format!("Error: {message}"));
        }
    }

    fn step_running(&mut self, index: usize, running: Running, context: &mut StepContext) -> bool {
        let now = context.now;
        if let Some((at, code)) = running.exit.filter(|(at, _)| *at <= now) {
            let reason = match code {
                0 => "Completed",
                _ if self.containers[index].is_refused() => NOT_SIMULATED,
                _ if running.oom => "OOMKilled",
                _ => "Error",
            };
            self.finish(index, Termination { started: running.since, finished: at, code, reason }, context);
            return true;
        }
        if now < running.post_start_done || self.containers[index].is_refused() {
            return false;
        }
        let plan = self.plan.clone();
        let plan = &plan.containers[index];
        let container = &mut self.containers[index];
        let has = |kind: ProbeKind| plan.probes.iter().any(|probe| probe.kind == kind);
        let mut changed = false;
        if !container.started && !has(ProbeKind::Startup) {
            container.started = true;
            changed = true;
        }
        if !container.ready && container.started && !has(ProbeKind::Readiness) {
            container.ready = true;
            changed = true;
        }
        for (at, probe) in plan.probes.iter().enumerate() {
            if self.containers[index].probe_states[at].next > now {
                continue;
            }
            let container = &mut self.containers[index];
            let outcome = container.probe_states[at].run(probe, running.since, now, &container.files);
            match (probe.kind, outcome) {
                (_, ProbeOutcome::None) => {}
                (ProbeKind::Readiness, ProbeOutcome::Passed) => {
                    changed |= !std::mem::replace(&mut container.ready, true);
                }
                (ProbeKind::Readiness, ProbeOutcome::Failed) => {
                    if std::mem::replace(&mut container.ready, false) {
                        changed = true;
                        self.report_probe_failure(index, probe.kind, context);
                    }
                }
                (ProbeKind::Startup, ProbeOutcome::Passed) => {
                    container.started = true;
                    // The other probes start now.
                    container.start_probes(&plan.probes, false, context.simulation.probe_start(running.since), now);
                    return true;
                }
                (ProbeKind::Liveness, ProbeOutcome::Passed) => {}
                (ProbeKind::Startup | ProbeKind::Liveness, ProbeOutcome::Failed) => {
                    self.report_probe_failure(index, probe.kind, context);
                    if self.stopping.is_none() {
                        let text =
                            format!("Container {} failed {} probe, will be restarted", plan.name, probe.kind.name());
                        self.kill(index, context, &text);
                    }
                    return true;
                }
            }
        }
        changed
    }

    fn report_probe_failure(&mut self, index: usize, kind: ProbeKind, context: &mut StepContext) {
        let mut title = kind.name().to_string();
        title[..1].make_ascii_uppercase();
        self.warn(&self.plan.containers[index].name, context, "Unhealthy", || format!("{title} probe failed"));
    }

    /// Sends SIGTERM after the preStop hook. SIGKILL follows after the grace period.
    pub(super) fn kill(&mut self, index: usize, context: &mut StepContext, text: &str) {
        let now = context.now;
        let plan = &self.plan.containers[index];
        let Stage::Running(running) = self.containers[index].stage else { return };
        let kill_at = self.stopping.unwrap_or(now.saturating_add(self.plan.grace));
        let term_at = now.saturating_add(plan.pre_stop.map_or(0, |hook| hook.duration));
        let (at, code) = match running.on_term {
            Some(code) if term_at + context.timings.stop <= kill_at => (term_at + context.timings.stop, code),
            // Without a grace period the process is killed at once.
            _ => (kill_at, KILLED),
        };
        let (at, code) = running.exit.filter(|(exit_at, _)| *exit_at <= at).unwrap_or((at, code));
        self.containers[index].stage = Stage::Killing { since: running.since, at, code };
        self.record_normal(index, context, "Killing", || match text {
            "" => format!("Stopping container {}", plan.name),
            text => text.to_string(),
        });
    }

    /// Remembers what a run has written to its volumes.
    fn keep_files(&mut self, index: usize, ended: &Termination, context: &mut StepContext) {
        let files = std::mem::take(&mut self.containers[index].files);
        if files.is_empty() {
            return;
        }
        let environment = ProgramEnvironment::new(self, index, ended.started, context.node, context.timings);
        for FileChange { offset, path, exists } in files.iter() {
            let at = ended.started.saturating_add(*offset);
            if let Some(name) = environment.written_name(path).filter(|_| at <= ended.finished) {
                context.node.written.record(&name, at, *exists);
            }
        }
    }

    /// Kills the containers beside the one that has ended, and begins again with the init containers after `pause`.
    fn restart_all(&mut self, cause: usize, pause: Millis, context: &mut StepContext) {
        let now = context.now;
        for index in 0..self.plan.main_end {
            if let Some(started) = self.containers[index].running_since().filter(|_| index != cause) {
                let ended = Termination { started, finished: now, code: KILLED, reason: "RestartingAllContainers" };
                self.keep_files(index, &ended, context);
                self.containers[index].exited = Some(Box::new(ended));
            }
            let container = &mut self.containers[index];
            container.ready = false;
            container.started = false;
            container.probe_states = Box::default();
            container.stage = Stage::Waiting;
        }
        // `Initialized` is otherwise kept once it is true.
        self.conditions[1] = (false, now);
        self.sandbox_at = now + pause;
    }

    pub(super) fn finish(&mut self, index: usize, ended: Termination, context: &mut StepContext) {
        let now = context.now;
        let policy = self.plan.containers[index].restart;
        let rules = &self.plan.containers[index].restart_rules;
        let restarts_all = rules.iter().find(|rule| rule.matches(ended.code)).map(|rule| rule.restarts_all);
        self.keep_files(index, &ended, context);
        let container = &mut self.containers[index];
        container.exited = Some(Box::new(ended));
        (container.ready, container.started) = (false, false);
        container.probe_states = Box::default();
        let restart_requested = std::mem::take(&mut container.restart_requested);
        let again = restart_requested || restarts_all.is_some() || policy.restarts_after(ended.code);
        if self.stopping.is_some() || !again {
            container.stage = Stage::Ended;
            return;
        }
        if ended.finished.saturating_sub(ended.started) >= BACKOFF_RESET {
            container.level = 0;
        }
        if restart_requested {
            return self.prepare(index, context);
        }
        // The first restart has no delay, and the delay of later ones grows.
        let level = container.level;
        container.level = level.saturating_add(1);
        // A sidecar that is stopped after the regular containers starts nothing again.
        let is_over = index < self.plan.init_count && self.regular_containers().all(|one| one.stage == Stage::Ended);
        if restarts_all == Some(true) && !is_over {
            let pause = level.checked_sub(1).map_or(0, |level| backoff_duration(level, context.timings));
            return self.restart_all(index, pause, context);
        }
        let container = &mut self.containers[index];
        if level == 0 {
            container.stage = Stage::Creating { until: now + context.timings.start };
            return;
        }
        container.stage = Stage::BackOff { until: ended.finished + backoff_duration(level - 1, context.timings) };
        let plan = &self.plan.containers[index];
        self.warn(&plan.name, context, "BackOff", || {
            format!("Back-off restarting failed container {} in pod {}", plan.name, self.key)
        });
    }
}
