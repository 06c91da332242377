//! Applies the settings of the simulation, and prepares containers for local processes.

use std::sync::Arc;

use super::Agents;
use crate::Millis;
use crate::pod::environment::ProgramEnvironment;
use crate::simulation::SimulationSettings;
use crate::sources::SourceError;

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

    /// The environment of a container for a local process, or why it must wait. `None` if the pod has ended. The
    /// process needs no image. Once it is started, it needs no variables either.
    pub fn local_environment(
        &mut self,
        now: Millis,
        key: &Arc<str>,
        uid: &str,
        index: usize,
        is_started: bool,
    ) -> Option<Result<ProgramEnvironment, String>> {
        let pod = self.pods.get(*self.keys.get(key)?).filter(|pod| *pod.uid == *uid)?;
        if pod.stopping.is_some() || pod.is_finished() {
            return None;
        }
        if !pod.has_volumes() {
            return Some(Err(pod.mount_error.as_deref().unwrap_or("its volumes are not mounted yet").into()));
        }

        let environment = ProgramEnvironment::new(pod, index, now, self.nodes.at(pod.node)?, &self.runtime.timings);
        if is_started {
            return Some(Ok(environment));
        }
        Some(match pod.plan.containers[index].env.load(key, &mut self.runtime.sources) {
            Ok(objects) => Ok(environment.for_local_process(objects)),
            Err(SourceError::Failed(why)) => Err(why),
            Err(SourceError::Waiting) => Err("its variables are not known yet".into()),
        })
    }
}
