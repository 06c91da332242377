//! Applies the settings of the simulation, and prepares containers for local processes.

use std::sync::Arc;

use super::Agents;
use crate::Millis;
use crate::pod::environment::ProgramEnvironment;
use crate::simulation::SimulationSettings;
use crate::sources::SourceError;

/// Whether a local process can take the place of a container.
pub(crate) enum LocalStart {
    Ready(Box<ProgramEnvironment>),
    /// With the reason for the user.
    Waiting(String),
    PodEnded,
}

impl Agents {
    /// New settings apply from the next start of each container. Those that wait for an image or a check try again.
    pub fn simulation_changed(&mut self, now: Millis, settings: SimulationSettings) {
        self.runtime.simulation = settings;
        let waiting =
            self.pods.iter().filter(|(_, pod)| pod.containers.iter().any(|one| one.waiting_error().is_some()));
        for slot in waiting.map(|(slot, _)| slot).collect::<Vec<_>>() {
            if let Some(pod) = self.pods.get_mut(slot) {
                pod.retry_config(now);
                pod.retry_pulls(now);
            }
            self.sync_pod(slot, now);
        }
    }

    /// The environment of a container for a local process. The process needs no image. Once it is started, it needs no
    /// variables either.
    pub fn local_environment(
        &mut self,
        now: Millis,
        key: &Arc<str>,
        uid: &str,
        index: usize,
        is_started: bool,
    ) -> LocalStart {
        let pod = self.keys.get(key).and_then(|slot| self.pods.get(*slot));
        let Some(pod) = pod.filter(|pod| *pod.uid == *uid && pod.stopping.is_none() && !pod.is_finished()) else {
            return LocalStart::PodEnded;
        };
        if !pod.has_volumes() {
            return LocalStart::Waiting(pod.mount_error.as_deref().unwrap_or("its volumes are not mounted yet").into());
        }

        let Some(node) = self.nodes.get(pod.node) else { return LocalStart::PodEnded };
        let environment = ProgramEnvironment::new(pod, index, now, node, &self.runtime.timings);
        if is_started {
            return LocalStart::Ready(Box::new(environment));
        }
        match pod.plan.containers[index].env.load(key, &mut self.runtime.sources) {
            Ok(objects) => LocalStart::Ready(Box::new(environment.for_local_process(objects))),
            Err(SourceError::Failed(why)) => LocalStart::Waiting(why),
            Err(SourceError::Waiting) => LocalStart::Waiting("its variables are not known yet".into()),
        }
    }
}
