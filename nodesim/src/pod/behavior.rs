//! Decides at the start of a container whether its result is known, stated in the settings, or guessed.

use std::sync::Arc;

use super::Pod;
use crate::Millis;
use crate::config::Timings;
use crate::node::Node;
use crate::plan::program::{Outcome, Output, Program};
use crate::plan::{ContainerPlan, image};
use crate::pod::container_state::Behavior;
use crate::pod::environment::ProgramEnvironment;
use crate::simulation::{ImageBehavior, ImageRule, SimulationSettings};
use crate::sources::SourceError;

/// Exit code of a container that the strict setting fails. Container tools use it for failures of their own.
const REFUSED: i32 = 125;
/// The reason in the status of such a container.
pub(super) const NOT_SIMULATED: &str = "NotSimulated";
const REMEDY: &str = "state its behavior under simulation.images, or use a real node";

/// The program that a rule states.
fn stated(rule: &ImageRule, timings: &Timings) -> Option<Behavior> {
    let program = match rule.behavior? {
        ImageBehavior::Missing => return None,
        ImageBehavior::Server => Program::Service { lines: &[], on_term: 0 },
        ImageBehavior::Job => Program::Batch {
            after: rule.seconds.map_or(timings.work, |seconds| Millis::from(seconds) * 1000),
            code: rule.exit_code.map_or(0, i32::from),
            output: Output::Lines(&[]),
        },
    };
    Some(Behavior { program: Some(program), log: rule.log.clone(), ..Behavior::default() })
}

/// The behavior of a container in which `unknown` is not simulated.
fn guessed(plan: &ContainerPlan, unknown: &str, is_strict: bool) -> Behavior {
    let effect = if is_strict { "simulation.strict fails the container" } else { "the result is guessed" };
    let guess = format!("{unknown} of image {} is not simulated, so {effect}; {REMEDY}", plan.image);
    let program = is_strict.then_some(Program::Batch { after: 1, code: REFUSED, output: Output::Lines(&[]) });
    Behavior { program, guess: Some(guess.into()), ..Behavior::default() }
}

impl Pod {
    /// Sets the behavior of the run in `environment`, and returns its result.
    pub(super) fn begin_run(
        &mut self,
        environment: &ProgramEnvironment,
        settings: &SimulationSettings,
        timings: &Timings,
        is_strict: bool,
    ) -> Outcome {
        if !self.plan.containers[environment.index].checks_calls {
            return self.compute_run(environment, settings, timings, is_strict);
        }
        let mut environment = environment.clone();
        environment.calls = Some(Arc::default());
        self.compute_run(&environment, settings, timings, is_strict)
    }

    /// Like [`Pod::begin_run`], with the decisions about calls that `environment` has.
    pub(super) fn compute_run(
        &mut self,
        environment: &ProgramEnvironment,
        settings: &SimulationSettings,
        timings: &Timings,
        is_strict: bool,
    ) -> Outcome {
        let plan = &self.plan.containers[environment.index];
        let own = plan.program.outcome(environment);
        let unknown = plan.guess.as_deref().or(own.guess.as_deref());
        let behavior = settings.rule(&plan.image, &plan.argv).and_then(|rule| stated(rule, timings));
        let mut behavior = behavior.or_else(|| Some(guessed(plan, unknown?, is_strict)));
        if environment.calls.is_some() && behavior.as_ref().is_none_or(|behavior| behavior.program.is_none()) {
            behavior.get_or_insert_default().calls = environment.calls.clone();
        }

        let replacement = behavior.as_ref().and_then(|behavior| behavior.program.as_ref());
        let outcome = replacement.map_or(own, |program| program.outcome(environment));
        self.was_guessed |= behavior.as_ref().is_some_and(|behavior| behavior.guess.is_some());
        self.containers[environment.index].behavior = behavior.map(Arc::new);
        outcome
    }

    /// Makes the kubelet's checks before it creates a container. The variables must be loaded.
    pub(super) fn check_config(
        &self,
        environment: &ProgramEnvironment,
        settings: &SimulationSettings,
        node: &Node,
    ) -> Result<(), SourceError> {
        if let Some(error) = &settings.error {
            return Err(SourceError::Failed(error.clone()));
        }
        let plan = &self.plan.containers[environment.index];
        for mount in plan.mounts.iter().filter(|mount| mount.is_expression) {
            environment.sub_path(mount).map_err(SourceError::Failed)?;
        }

        let stated_user = || settings.rule(&plan.image, &plan.argv)?.user.as_deref();
        let error = plan.non_root.error(|| stated_user().or_else(|| image::user(&plan.image)));
        // Windows has no numeric users.
        let Some(error) = error.filter(|_| node.class.os != "windows") else { return Ok(()) };
        let key = self.object_key();
        let pod = format!("{}_{}({})", key.name, key.namespace, self.uid);
        Err(SourceError::Failed(format!("{error} (pod: {pod:?}, container: {})", plan.name)))
    }
}
