//! State machine of one pod: the actions of a kubelet at each time. The time is an argument.

pub(crate) mod admission;
mod adopt;
mod behavior;
mod call_log;
mod calls;
pub(crate) mod container_state;
mod containers;
pub(crate) mod environment;
pub(crate) mod events;
mod mounts;
mod network_policy;
mod repair;
pub(crate) mod resize;
pub(crate) mod status;

use std::net::Ipv4Addr;
use std::sync::Arc;

use kelson_wire::kube::ObjectKey;

use crate::Millis;
use crate::agents::queue::Slot;
use crate::config::Timings;
use crate::node::health::REBOOT_TIME;
use crate::node::{Images, NO_NETWORK, Node};
use crate::plan::Plan;
use crate::plan::probe::ProbeState;
use crate::plan::usage::Usage;
use crate::pod::container_state::{Container, Stage, Termination};
use crate::pod::events::EventQueue;
use crate::pod::repair::StatusRepair;
use crate::pod::resize::Resize;
use crate::simulation::SimulationSettings;
use crate::sources::{SourceError, Sources};
use crate::status_digest::{CONDITIONS, StatusDigest};

/// Exit code of a killed process.
pub(crate) const KILLED: i32 = 128 + 9;
/// Exit code of a container whose end was not seen.
const LOST: i32 = 255;
/// Factor of the reporting delay after which a change is written, even if another one is due soon.
const MAX_REPORT_DELAYS: u64 = 5;
/// Maximum number of rounds per step, to stop endless transitions.
const MAX_ROUNDS: usize = 64;

/// `status.phase`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Pending,
    Running,
    Succeeded,
    Failed,
}

impl Phase {
    pub fn name(self) -> &'static str {
        match self {
            Phase::Pending => "Pending",
            Phase::Running => "Running",
            Phase::Succeeded => "Succeeded",
            Phase::Failed => "Failed",
        }
    }
}

/// Condition of a pod with a container whose result is not known.
const GUESSED: &str = "kelson.dev/Guessed";

/// Reason why the kubelet failed a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub reason: String,
    pub message: String,
}

/// Pod on a simulated node.
#[derive(Default)]
pub(crate) struct Pod {
    /// `namespace/name`.
    pub key: Arc<str>,
    pub uid: Arc<str>,
    pub node: Slot,
    pub plan: Arc<Plan>,
    pub generation: i64,
    /// The digest of the version that was applied last.
    pub digest: Option<u64>,
    pub ip: Option<Ipv4Addr>,
    pub phase: Phase,
    /// The terminal phase that the API shows. It holds whoever has set it.
    final_phase: Option<Phase>,
    /// Time at which the agent first observed the pod: `status.startTime`.
    pub started: Millis,
    pub sandbox_at: Millis,
    pub failure: Option<Box<Failure>>,
    /// Time at which remaining processes are killed.
    pub stopping: Option<Millis>,
    /// Whether the pod is being deleted.
    pub deleting: bool,
    /// Whether the API object was deleted.
    pub removed: bool,
    /// Whether annotations set probe results.
    pub annotated: bool,
    /// Whether the volumes are mounted. That waits for the network of the node.
    pub mounted: bool,
    /// Names of mounted volumes that the node reports.
    pub attached: Box<[Arc<str>]>,
    pub resize: Resize,
    /// Memory that the node accounts for, in bytes.
    pub memory_used: i64,
    /// Message of the latest event `FailedMount` or `NetworkNotReady`.
    pub mount_error: Option<Box<str>>,
    /// Whether the status has had the condition about guesses.
    was_guessed: bool,
    /// Whether another component needs the final status, so that it must be written before the pod is deleted.
    pub needs_final_status: bool,
    pub containers: Box<[Container]>,
    /// Status and last transition time, in the order of [`CONDITIONS`].
    pub conditions: [(bool, Millis); CONDITIONS.len()],
    pub gates_met: bool,
    /// Whether the node accounts for the pod's resources and address.
    pub holds_resources: bool,
    /// Time since which the status differs from the last written one.
    pub dirty: Option<Millis>,
    pub queued: bool,
    pub in_flight: bool,
    pub attempts: u8,
    /// Earliest time of the next write, after a failure.
    pub not_before: Millis,
    /// Hash of the last written status.
    pub published: u64,
    pub repair: StatusRepair,
    /// Time of the pod's timer, or [`Millis::MAX`].
    pub armed: Millis,
}

/// Environment of a pod's step.
pub(crate) struct StepContext<'a> {
    pub now: Millis,
    pub timings: &'a Timings,
    pub seed: u64,
    pub node: &'a mut Node,
    pub images: &'a mut Images,
    pub events: &'a mut EventQueue,
    pub sources: &'a mut Sources,
    pub simulation: &'a SimulationSettings,
}

impl Pod {
    pub fn new(key: Arc<str>, uid: Arc<str>, node: Slot, plan: Arc<Plan>, now: Millis) -> Pod {
        Pod {
            key,
            uid,
            node,
            started: now,
            sandbox_at: now,
            mounted: !plan.has_volume_sources && plan.sandbox_error.is_none(),
            containers: plan.containers.iter().map(|_| Container::default()).collect(),
            conditions: [(false, now); 4],
            gates_met: true,
            armed: Millis::MAX,
            plan,
            ..Pod::default()
        }
    }

    /// Returns namespace and name.
    pub fn object_key(&self) -> ObjectKey<'_> {
        ObjectKey::parse(&self.key)
    }

    /// Returns the current usage of a container. It is 0 while the container does not run.
    pub fn usage(&self, index: usize) -> Usage {
        if self.containers[index].is_up() { self.plan.containers[index].usage } else { Usage::default() }
    }

    /// Returns the memory that all containers use, in bytes.
    pub fn memory_usage(&self) -> i64 {
        (0..self.containers.len()).map(|index| self.usage(index).memory_bytes).fold(0, i64::saturating_add)
    }

    /// Whether all containers are finished.
    pub fn is_finished(&self) -> bool {
        matches!(self.phase, Phase::Succeeded | Phase::Failed)
    }

    /// Whether the pod is being deleted and all its containers are finished, so that its object can be deleted.
    pub fn is_deletable(&self) -> bool {
        self.deleting && self.is_finished()
    }

    /// Fails the pod without running it.
    pub fn reject(&mut self, failure: Failure, now: Millis) {
        self.phase = Phase::Failed;
        self.failure = Some(Box::new(failure));
        self.dirty.get_or_insert(now);
    }

    /// Ends the pod because its node has too little memory or disk space.
    pub fn evict(&mut self, message: String, context: &mut StepContext) {
        self.warn("", context, "Evicted", || message.clone());
        self.failure = Some(Box::new(Failure { reason: "Evicted".into(), message }));
        self.stop(0, context);
    }

    /// Compares the status in the API with the own one. As in a kubelet, a terminal phase stops the containers.
    pub fn observe_status(&mut self, status: StatusDigest, context: &mut StepContext) {
        if let Some(has_succeeded) = status.has_succeeded {
            self.final_phase = Some(if has_succeeded { Phase::Succeeded } else { Phase::Failed });
            if self.stopping.is_none() {
                self.stop(self.plan.grace, context);
            }
        }
        self.repair.observe(status.hash, context.now);
    }

    /// Applies a restart of the node: all containers were killed, and the pod gets a new network.
    pub fn lose_containers(&mut self, context: &mut StepContext) {
        for index in 0..self.containers.len() {
            if let Some(started) = self.containers[index].running_since() {
                let reason = "Unknown";
                let finished = context.now.saturating_sub(REBOOT_TIME).max(started);
                self.finish(index, Termination { started, finished, code: LOST, reason }, context);
            }
        }
        self.sandbox_at = context.now + context.timings.sandbox;
        self.dirty.get_or_insert(context.now);
    }

    /// Stops the pod: containers get SIGTERM, and are killed after the grace period. A later call can shorten the grace
    /// period.
    pub fn stop(&mut self, grace: Millis, context: &mut StepContext) {
        let kill_at = context.now.saturating_add(grace);
        let shorter = self.stopping.is_none_or(|old| kill_at < old);
        if self.is_finished() || !shorter {
            return;
        }
        let first = self.stopping.is_none();
        self.stopping = Some(kill_at);
        for index in 0..self.containers.len() {
            let container = &mut self.containers[index];
            if container.is_starting() {
                container.stage = if container.exited.is_some() { Stage::Ended } else { Stage::Waiting };
            }
            match &mut container.stage {
                Stage::Killing { at, code, .. } if *at > kill_at => (*at, *code) = (kill_at, KILLED),
                // Sidecars are stopped after the regular containers.
                Stage::Running(_) if first && !self.plan.containers[index].sidecar => self.kill(index, context, ""),
                _ => {}
            }
        }
        self.dirty.get_or_insert(context.now);
    }

    /// Applies a changed spec or changed annotations.
    pub fn update_plan(&mut self, plan: Arc<Plan>, context: &mut StepContext) -> Arc<Plan> {
        let old = std::mem::replace(&mut self.plan, plan);
        let known = self.containers.len();
        if self.plan.containers.len() > known {
            // Ephemeral containers were added.
            let mut containers = std::mem::take(&mut self.containers).into_vec();
            containers.resize_with(self.plan.containers.len(), Container::default);
            self.containers = containers.into();
            self.dirty.get_or_insert(context.now);
        }
        for index in 0..known {
            let before = &old.containers[index];
            let after = &self.plan.containers[index];
            let new_image = before.image != after.image;
            let new_probes = before.probes != after.probes;
            let container = &mut self.containers[index];
            if let (true, Stage::Running(running)) = (new_probes, container.stage) {
                container.probe_states =
                    after.probes.iter().map(|probe| ProbeState::start(probe, running.since, context.now)).collect();
            }
            let is_resized = after.resize_restarts.iter().any(|name| {
                before.resources.request(name) != after.resources.request(name)
                    || before.resources.limit(name) != after.resources.limit(name)
            });
            if !new_image && !is_resized || self.stopping.is_some() {
                continue;
            }
            match container.stage {
                Stage::Running(_) => {
                    container.restart_requested = true;
                    let name = self.plan.containers[index].name.clone();
                    self.kill(index, context, &format!("Container {name} definition changed, will be restarted"));
                }
                _ if container.is_starting() => {
                    container.level = 0;
                    self.prepare(index, context);
                }
                _ => {}
            }
        }
        old
    }

    /// Mounts the volumes if everything that they need is there.
    fn mount(&mut self, context: &mut StepContext) {
        if !self.plan.host_network && !context.node.has_network() {
            return self.warn_once("NetworkNotReady", format!("network is not ready: {NO_NETWORK}"), context);
        }
        if let Some(error) = &self.plan.sandbox_error {
            return self.warn_once("FailedCreatePodSandBox", error.to_string(), context);
        }
        let inline = mounts::check_inline(&self.plan.volumes, &self.key, &self.uid, context.sources);
        match inline.and_then(|()| mounts::check(&self.plan.volumes, &self.key, context.node, context.sources)) {
            Ok(attached) => {
                context.node.volumes.mount(&attached);
                // The node reports which volumes it uses.
                context.node.stale |= !attached.is_empty();
                (self.attached, self.mounted, self.mount_error) = (attached.into(), true, None);
                // For a pod that an earlier process has started, nothing changes.
                if !self.containers.iter().any(Container::has_run) {
                    self.sandbox_at = self.sandbox_at.max(context.now);
                    self.dirty.get_or_insert(context.now);
                }
            }
            Err(SourceError::Waiting) => {}
            Err(SourceError::Failed(message)) => self.warn_once("FailedMount", message, context),
        }
    }

    /// Reports why the pod cannot start, unless that was the last report.
    fn warn_once(&mut self, reason: &'static str, message: String, context: &mut StepContext) {
        if self.mount_error.as_deref() != Some(message.as_str()) {
            self.mount_error = Some(message.as_str().into());
            self.warn("", context, reason, || message.clone());
        }
    }

    /// Whether the volumes are mounted, or were mounted by an earlier process.
    pub fn has_volumes(&self) -> bool {
        self.mounted || self.containers.iter().any(Container::has_run)
    }

    /// Tries again what has failed because of a missing ConfigMap or Secret.
    pub fn retry_config(&mut self, now: Millis) {
        for container in self.containers.iter_mut().filter(|container| container.stage == Stage::ConfigError) {
            container.stage = Stage::Creating { until: now };
        }
    }

    /// Ends the back-off of images that could not be pulled.
    pub fn retry_pulls(&mut self, now: Millis) {
        for container in &mut self.containers {
            if matches!(container.stage, Stage::PullFailed { .. }) {
                container.stage = Stage::PullFailed { reason: "ImagePullBackOff", at: now };
            }
        }
    }

    /// Executes everything that is due.
    pub fn step(&mut self, context: &mut StepContext) {
        self.restore_variables(context);
        if !self.mounted && self.stopping.is_none() && !self.is_finished() {
            self.mount(context);
        }
        for _ in 0..MAX_ROUNDS {
            if self.is_finished() || !self.step_containers(context) {
                break;
            }
            self.dirty.get_or_insert(context.now);
        }
        self.update_conditions(context.now);
        // The patch of a rejected pod leaves earlier statuses of its containers, so the two may never agree.
        if self.repair.begin(context.now) && !self.removed && !self.is_rejected() {
            self.published = 0;
            self.dirty.get_or_insert(context.now);
        }
    }

    /// Processes all containers once. Returns whether anything changed.
    fn step_containers(&mut self, context: &mut StepContext) -> bool {
        let mut changed = false;
        let deadline = self.plan.deadline.map(|length| self.started.saturating_add(length));
        if self.stopping.is_none() && deadline.is_some_and(|at| at <= context.now) {
            let message = "Pod was active on the node longer than the specified deadline".into();
            self.failure = Some(Box::new(Failure { reason: "DeadlineExceeded".into(), message }));
            self.stop(self.plan.grace, context);
            changed = true;
        }
        for index in 0..self.containers.len() {
            changed |= self.step_container(index, context);
        }
        let init_failed = (0..self.plan.init_count).any(|index| {
            !self.plan.containers[index].sidecar && self.containers[index].final_code().is_some_and(|code| code != 0)
        });
        if self.stopping.is_none() && init_failed {
            self.stop(self.plan.grace, context);
            changed = true;
        }
        // Sidecars and ephemeral containers stop after the regular containers are finished.
        let regular_done = self.regular_containers().all(|container| match self.stopping {
            Some(_) => container.is_down(),
            None => container.stage == Stage::Ended,
        });
        if regular_done {
            for index in (0..self.plan.init_count).chain(self.plan.main_end..self.containers.len()) {
                let sidecar = self.plan.containers[index].sidecar || self.plan.is_ephemeral(index);
                match self.containers[index].stage {
                    Stage::Running(_) if sidecar || self.stopping.is_some() => self.kill(index, context, ""),
                    Stage::Killing { .. } | Stage::Waiting | Stage::Ended | Stage::Running(_) => continue,
                    _ => {
                        let container = &mut self.containers[index];
                        container.stage = if container.exited.is_some() { Stage::Ended } else { Stage::Waiting };
                    }
                }
                changed = true;
            }
        }
        let phase = self.next_phase(regular_done);
        changed |= phase != self.phase;
        self.phase = phase;
        changed
    }

    fn regular_containers(&self) -> impl Iterator<Item = &Container> {
        self.containers[self.plan.init_count..self.plan.main_end].iter()
    }

    fn next_phase(&self, regular_done: bool) -> Phase {
        if regular_done && self.containers.iter().all(Container::is_down) {
            let succeeded =
                self.failure.is_none() && self.regular_containers().all(|container| container.final_code() == Some(0));
            return self.final_phase.unwrap_or(if succeeded { Phase::Succeeded } else { Phase::Failed });
        }
        if self.stopping.is_some() {
            return self.phase;
        }
        let running = self.initialized() && self.regular_containers().all(Container::has_run);
        if running { Phase::Running } else { Phase::Pending }
    }

    /// Whether an init container allows the next one to start.
    fn is_complete(&self, index: usize) -> bool {
        let container = &self.containers[index];
        if self.plan.containers[index].sidecar { container.started } else { container.final_code() == Some(0) }
    }

    /// Whether all init containers are complete. The result does not change if a sidecar restarts later.
    pub fn initialized(&self) -> bool {
        self.conditions[1].0 || (0..self.plan.init_count).all(|index| self.is_complete(index))
    }

    /// Updates the conditions.
    fn update_conditions(&mut self, now: Millis) {
        let over = self.is_finished();
        let ready = !over
            && self.final_phase.is_none()
            && self.containers.iter().enumerate().all(|(index, container)| {
                container.ready || (!self.plan.is_main(index) && !self.plan.containers[index].sidecar)
            })
            && self.initialized();
        let sandboxed = !over && now >= self.sandbox_at && self.ip.is_some() && self.has_volumes();
        let initialized = self.initialized() && self.failure.as_ref().is_none_or(|_| self.conditions[1].0);
        let values = [sandboxed, initialized, ready, ready && self.gates_met];
        for (condition, value) in self.conditions.iter_mut().zip(values) {
            if condition.0 != value {
                *condition = (value, now);
                self.dirty.get_or_insert(now);
            }
        }
    }

    /// Returns the time of the pod's next change, or [`Millis::MAX`].
    pub fn next_change(&self, now: Millis) -> Millis {
        if self.is_finished() {
            return Millis::MAX;
        }
        let containers = self.containers.iter().map(Container::next_change).min().unwrap_or(Millis::MAX);
        let sandbox = if self.sandbox_at > now { self.sandbox_at } else { Millis::MAX };
        let deadline = self.plan.deadline.filter(|_| self.stopping.is_none());
        let deadline = deadline.map_or(Millis::MAX, |length| self.started.saturating_add(length));
        containers.min(sandbox).min(deadline).min(self.next_resize(now))
    }

    /// Returns the time at which a changed status is written. It is delayed if another change is due soon.
    pub fn next_write(&self, now: Millis, timings: &Timings) -> Option<Millis> {
        let since = self.dirty?;
        let at = if self.is_finished() {
            now
        } else {
            let due = self.next_change(now);
            let is_starting = self.phase == Phase::Pending
                && self.stopping.is_none()
                && !self.containers.iter().any(|container| {
                    matches!(container.stage, Stage::PullFailed { .. } | Stage::ConfigError | Stage::BackOff { .. })
                });
            // The delay starts now, because steps are late under load. It has an upper limit.
            let can_wait = now < since.saturating_add(MAX_REPORT_DELAYS * timings.report);
            if can_wait && due <= now.saturating_add(timings.settle) {
                due
            } else if is_starting {
                since.saturating_add(timings.report).max(now)
            } else {
                now
            }
        };
        Some(at.max(self.not_before))
    }
}

/// Returns the back-off after this number of failures.
pub(crate) fn backoff_duration(level: u8, timings: &Timings) -> Millis {
    let (first, longest) = timings.backoff;
    first.checked_shl(u32::from(level)).filter(|pause| pause >> level.min(63) == first).unwrap_or(longest).min(longest)
}
