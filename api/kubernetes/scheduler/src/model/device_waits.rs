//! Placed pods that wait until the binding conditions of their devices are true.

use std::sync::Arc;
use std::time::Duration;

use kelson_sched::PodId;
use kelson_wire::kube::Keyed;

use crate::binding::{BindingCycle, PREEMPTED_IN_MEMORY, PodBinding};
use crate::devices::readiness::Readiness;
use crate::model::Model;

/// Time that a pod waits until the watch shows the claim that was created for it.
const CLAIM_APPEARS_WITHIN: Duration = Duration::from_secs(120);

#[derive(Debug)]
struct DeviceWait {
    cycle: BindingCycle,
    /// Start of the wait, in the model's milliseconds.
    since: u64,
    is_preempted: bool,
}

/// The waiting pods. Each holds a place on a node, which bounds their number.
#[derive(Debug, Default)]
pub struct DeviceWaits {
    waits: Vec<DeviceWait>,
    /// Time of the next check, in the model's milliseconds.
    next_check: Option<u64>,
}

impl DeviceWaits {
    /// Makes the next check due.
    pub fn claim_changed(&mut self) {
        self.next_check = self.next_check.map(|_| 0);
    }

    /// Makes the wait of a pod fail at once. Returns false if the pod does not wait.
    pub fn preempt(&mut self, id: PodId) -> bool {
        let Some(wait) = self.waits.iter_mut().find(|wait| wait.cycle.binding.id == id) else { return false };
        wait.is_preempted = true;
        self.next_check = Some(0);
        true
    }

    pub fn next_check(&self) -> Option<u64> {
        self.next_check
    }
}

impl Model {
    /// Returns how much longer a pod waits for its devices at most. `None` if they are ready.
    ///
    /// # Errors
    /// Returns a message if a device has failed or the time is over.
    pub fn device_wait(&self, binding: &PodBinding, waited: Duration) -> Result<Option<Duration>, String> {
        let namespace = &binding.view.meta().namespace;
        let timeout = self.binding_timeout(binding.profile);
        let missing = |name: &str| format!("could not find ResourceClaim \"{namespace}/{name}\"");
        let mut claims = self.claims_of(binding);
        if let Some(name) = self.pods.get(&binding.id).and_then(|pod| pod.extended_claim.clone()) {
            let key = (namespace.clone(), Arc::clone(&name));
            let Some(view) = self.devices.claims.get(&key).filter(|view| view.claim.allocation.is_some()) else {
                return CLAIM_APPEARS_WITHIN.checked_sub(waited).map(Some).ok_or_else(|| missing(&name));
            };
            claims.push((name, Some(view.clone())));
        }
        for (name, view) in claims {
            let view = view.ok_or_else(|| missing(&name))?;
            if view.claim.allocation.is_none() {
                return Err(format!("claim {namespace}/{name} got deallocated elsewhere in the meantime"));
            }
            if let Some(remaining) = view.readiness.remaining(&name, timeout)? {
                // The allocation of an older scheduler has no time.
                let own = timeout.checked_sub(waited).ok_or_else(|| format!("device binding timeout: claim={name}"))?;
                return Ok(Some(remaining.min(own)));
            }
        }
        Ok(None)
    }

    /// Whether a device of a pod has a binding condition that is not true.
    pub fn has_binding_conditions(&self, binding: &PodBinding) -> bool {
        let mut planned = self.cluster.device_plan(binding.id).into_iter().flatten();
        let claims = self.claims_of(binding).into_iter().filter_map(|(_, view)| view);
        let mut claims = claims.chain(self.devices.extended_claims_of(&binding.view.meta().uid).cloned());
        planned.any(|(_, allocation)| !allocation.binding.is_empty())
            || claims.any(|view| view.readiness != Readiness::Ready)
    }

    /// Suspends a binding cycle until [`Model::finished_device_waits`] returns it.
    pub fn wait_for_devices(&mut self, cycle: BindingCycle, now: u64) {
        self.device_waits.waits.push(DeviceWait { cycle, since: now, is_preempted: false });
        self.device_waits.next_check = Some(now);
    }

    /// Returns the cycles whose devices are ready or have failed. Those of deleted pods are dropped.
    pub fn finished_device_waits(&mut self, now: u64) -> Vec<(BindingCycle, Result<(), String>)> {
        if self.device_waits.next_check.take_if(|at| *at <= now).is_none() {
            return Vec::new();
        }
        let mut finished = Vec::new();
        for wait in std::mem::take(&mut self.device_waits.waits) {
            if !self.is_binding(&wait.cycle.binding) {
                continue;
            }
            if wait.is_preempted {
                finished.push((wait.cycle, Err(PREEMPTED_IN_MEMORY.into())));
                continue;
            }
            match self.device_wait(&wait.cycle.binding, Duration::from_millis(now - wait.since)) {
                Ok(Some(remaining)) => {
                    let at = now.saturating_add(u64::try_from(remaining.as_millis() + 1).unwrap_or(u64::MAX));
                    let waits = &mut self.device_waits;
                    waits.next_check = Some(waits.next_check.map_or(at, |next| next.min(at)));
                    waits.waits.push(wait);
                }
                outcome => finished.push((wait.cycle, outcome.map(drop))),
            }
        }
        finished
    }
}
