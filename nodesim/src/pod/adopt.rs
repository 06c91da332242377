//! Adopts pods that were started by an earlier process. Their state is rebuilt from the API, and no container starts
//! twice.

use std::time::UNIX_EPOCH;

use kelson_wire::kube::timestamp;

use crate::Millis;
use crate::config::Timings;
use crate::node::{Images, Node};
use crate::pod::behavior::NOT_SIMULATED;
use crate::pod::container_state::{Container, Running, Stage, Termination};
use crate::pod::environment::ProgramEnvironment;
use crate::pod::{Failure, GUESSED, Phase, Pod, StepContext, backoff_duration};
use crate::simulation::SimulationSettings;
use crate::sources::SourceError;
use crate::status_digest::CONDITIONS;
use crate::view::{self, ContainerStatus};

fn parse_time(text: &Option<String>) -> Option<Millis> {
    let at = timestamp::parse(text.as_ref()?)?.duration_since(UNIX_EPOCH).ok()?;
    Millis::try_from(at.as_millis()).ok()
}

fn termination(state: &view::TerminatedState, now: Millis) -> Box<Termination> {
    let finished = parse_time(&state.finished_at).unwrap_or(now);
    let reason = match state.exit_code {
        0 => "Completed",
        _ if state.reason == NOT_SIMULATED => NOT_SIMULATED,
        _ => "Error",
    };
    let started = parse_time(&state.started_at).unwrap_or(finished);
    Box::new(Termination { started, finished, code: state.exit_code, reason })
}

impl Pod {
    /// Rebuilds the state of a pod from its API object. Returns false if no agent has started it before.
    pub fn adopt(
        &mut self,
        object: &view::Pod,
        node: &mut Node,
        images: &mut Images,
        timings: &Timings,
        settings: &SimulationSettings,
        now: Millis,
    ) -> bool {
        let status = &object.status;
        let Some(started) = parse_time(&status.start_time) else { return false };
        self.started = started;
        self.was_guessed = status.conditions.iter().any(|known| known.r#type == GUESSED);
        self.phase = match status.phase.as_str() {
            "Running" => Phase::Running,
            "Succeeded" => Phase::Succeeded,
            "Failed" => Phase::Failed,
            _ => Phase::Pending,
        };
        if !status.reason.is_empty() {
            let message = String::new();
            self.failure = Some(Box::new(Failure { reason: status.reason.clone(), message }));
        }
        if !self.plan.host_network {
            self.ip = status.pod_ip.parse().ok();
            if let (Some(ip), false) = (self.ip, self.is_finished()) {
                node.reserve_address(ip);
            }
        }
        for (condition, name) in self.conditions.iter_mut().zip(CONDITIONS) {
            if let Some(known) = status.conditions.iter().find(|known| known.r#type == name) {
                *condition = (known.status == "True", parse_time(&known.last_transition_time).unwrap_or(now));
            }
        }
        for index in 0..self.containers.len() {
            let name = &*self.plan.containers[index].name;
            let known =
                status.init_container_statuses.iter().chain(&status.container_statuses).find(|s| s.name == name);
            if let Some(known) = known {
                self.adopt_container(index, known, node, timings, settings, now);
                if self.containers[index].has_run() {
                    node.add_image(images.id(&self.plan.containers[index].image), now);
                }
            }
        }
        // Not all details of a finished pod are adopted, so a repair would lose some.
        if !self.is_finished() {
            self.repair.expect(object.status_digest.hash);
        }
        true
    }

    fn adopt_container(
        &mut self,
        index: usize,
        known: &ContainerStatus,
        node: &Node,
        timings: &Timings,
        settings: &SimulationSettings,
        now: Millis,
    ) {
        let plan = self.plan.clone();
        let plan = &plan.containers[index];
        let was_guessed = self.was_guessed;
        let restarts = u32::try_from(known.restart_count.max(0)).unwrap_or(u32::MAX);
        let level = u8::try_from(restarts.min(32)).unwrap_or(32);
        let last = known.last_state.terminated.as_ref().map(|state| termination(state, now));
        let mut container = Container { restarts, level, last, ..Container::default() };
        if let Some(running) = &known.state.running {
            let since = parse_time(&running.started_at).unwrap_or(now);
            let environment = ProgramEnvironment::new(self, index, since, node, timings);
            let outcome = self.begin_run(&environment, settings, timings, false);
            // Without its variables a script may take another course.
            let exit = outcome.exit.filter(|_| !plan.env.needs_objects());
            let exit = exit.map(|(after, code)| (since.saturating_add(after), code));
            container.stage =
                Stage::Running(Running { since, exit, oom: false, on_term: outcome.on_term, post_start_done: since });
            (container.started, container.ready) = (known.started.unwrap_or(true), known.ready);
            if self.plan.needs_files(index) {
                container.files = outcome.files.into();
            }
            container.start_probes(&plan.probes, !container.started, since, now);
        } else if let Some(state) = &known.state.terminated {
            let end = termination(state, now);
            container.stage = if plan.restart.restarts_after(end.code) && !self.is_finished() {
                container.level = container.level.saturating_add(1);
                Stage::Creating { until: now + timings.start }
            } else {
                Stage::Ended
            };
            container.exited = Some(end);
        } else if known.state.waiting.as_ref().is_some_and(|waiting| waiting.reason == "CrashLoopBackOff")
            && let Some(end) = container.last.take()
        {
            // The back-off is restored: the first restart had no delay, and the second one the initial delay.
            let until = end.finished.saturating_add(backoff_duration(container.level.saturating_sub(1), timings));
            container.level = container.level.saturating_add(1);
            container.stage = Stage::BackOff { until };
            container.exited = Some(end);
        }
        if let Some(ended) = &container.exited {
            let environment = ProgramEnvironment::new(self, index, ended.started, node, timings);
            self.begin_run(&environment, settings, timings, ended.reason == NOT_SIMULATED);
        }
        // Variables and files are not known yet, so a script may seem to guess. The status says whether it has.
        let behavior = self.containers[index].behavior.take();
        // Services are not known yet either, so the calls that a script still makes are guessed from now on.
        let shows_guess = was_guessed || plan.checks_calls && container.is_up();
        container.behavior = behavior.filter(|behavior| shows_guess || behavior.guess.is_none());
        self.was_guessed = was_guessed || container.guess().is_some();
        container.lacks_env_objects = container.has_run() && plan.env.needs_objects();
        self.containers[index] = container;
    }

    /// Gives adopted containers their ConfigMaps and Secrets once these are listed, and computes their runs again.
    pub(super) fn restore_variables(&mut self, context: &mut StepContext) {
        for index in 0..self.containers.len() {
            if !self.containers[index].lacks_env_objects {
                continue;
            }
            let objects = match self.plan.containers[index].env.load(&self.key, context.sources) {
                Err(SourceError::Waiting) => continue,
                // The values of an object that was deleted since the start are lost.
                loaded => loaded.unwrap_or_default(),
            };
            let container = &mut self.containers[index];
            (container.env_objects, container.lacks_env_objects) = (objects, false);
            let Stage::Running(running) = container.stage else { continue };

            let was_guessed = self.was_guessed;
            let environment = ProgramEnvironment::new(self, index, running.since, context.node, context.timings);
            let outcome = self.compute_run(&environment, context.simulation, context.timings, false);
            let exit = outcome.exit.map(|(after, code)| (running.since.saturating_add(after), code));
            let container = &mut self.containers[index];
            container.stage = Stage::Running(Running { exit, on_term: outcome.on_term, ..running });
            if self.plan.needs_files(index) {
                container.files = outcome.files.into();
            }
            // As at the adoption, the status says whether the script has guessed.
            container.behavior.take_if(|behavior| !was_guessed && behavior.guess.is_some());
            self.was_guessed = was_guessed;
            self.watch_calls(index, context.sources);
        }
    }
}
