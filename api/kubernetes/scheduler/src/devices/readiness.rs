//! Binding conditions: whether the devices of an allocated claim are ready for a pod.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kelson_objects::resource;
use kelson_wire::clock;
use kelson_wire::kube::timestamp;

/// State of the binding conditions of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// All conditions are true, or there are none.
    Ready,
    /// A condition is not true yet. The time is that of the allocation.
    Pending(Option<SystemTime>),
    /// A failure condition is true. The text has its reason and message.
    Failed(Arc<str>),
}

impl Readiness {
    /// Reads the status of a claim. The first device that is not ready decides.
    pub fn of(status: &resource::ResourceClaimStatus) -> Readiness {
        let allocation = status.allocation();
        for result in allocation.devices().results().iter().filter(|result| !result.binding_conditions().is_empty()) {
            let is_of_device = |one: &&resource::AllocatedDeviceStatus| {
                one.driver() == result.driver() && one.pool() == result.pool() && one.device() == result.device()
            };
            let device = status.devices().iter().find(is_of_device);
            let conditions = device.map_or(&[][..], |device| device.conditions().as_slice());
            let if_true = |kind: &str| conditions.iter().find(|one| one.r#type() == kind && one.status() == "True");
            if let Some(failure) = result.binding_failure_conditions().iter().find_map(if_true) {
                let reason = failure.reason();
                let message = failure.message();
                return Readiness::Failed(format!("reason={reason}, message={message:?}").into());
            }
            if !result.binding_conditions().iter().all(|kind| if_true(kind).is_some()) {
                return Readiness::Pending(allocation.allocation_timestamp().and_then(timestamp::parse));
            }
        }
        Readiness::Ready
    }

    /// Returns how much longer a pod waits for the claim `name`. `None` if the claim is ready.
    ///
    /// # Errors
    /// Returns kube-scheduler's message if the devices have failed, or were allocated more than `timeout` ago.
    pub fn remaining(&self, name: &str, timeout: Duration) -> Result<Option<Duration>, String> {
        match self {
            Readiness::Ready => Ok(None),
            Readiness::Failed(why) => Err(format!("device binding failed: claim={name}, {why}")),
            Readiness::Pending(since) => {
                let age = since.map(clock::since).unwrap_or_default();
                timeout.checked_sub(age).map(Some).ok_or_else(|| format!("device binding timeout: claim={name}"))
            }
        }
    }
}
