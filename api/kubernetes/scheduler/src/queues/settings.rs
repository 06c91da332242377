//! Arguments of the plugin `Queues`.

use std::sync::Arc;

use crate::configuration::fields::Fields;

/// Most names in `gpuResources`.
const MAX_RESOURCES: usize = 64;

#[derive(Clone, Debug, PartialEq)]
pub struct QueueSettings {
    /// Queue of the pods that name none. Without it they are scheduled outside of queues.
    pub default_queue: Option<Arc<str>>,
    /// Extended resources of which each unit is one GPU.
    pub gpu_resources: Vec<String>,
    /// In milliseconds.
    pub reservation_timeout: u64,
}

impl QueueSettings {
    pub fn read(mut args: Fields<'_>) -> QueueSettings {
        let gpu_resources =
            args.texts("gpuResources").unwrap_or_else(|| vec!["nvidia.com/gpu".into(), "amd.com/gpu".into()]);
        if gpu_resources.len() > MAX_RESOURCES {
            args.invalid("gpuResources", gpu_resources.len(), &format!("must have at most {MAX_RESOURCES} names"));
        }
        let timeout = args.number_in("reservationTimeoutSeconds", 1, i32::MAX.into()).unwrap_or(3600);
        QueueSettings {
            default_queue: args.text("defaultQueue").filter(|name| !name.is_empty()).map(Into::into),
            gpu_resources,
            reservation_timeout: timeout.unsigned_abs() * 1000,
        }
    }

    /// Whether two profiles can share the queues.
    pub fn agrees_with(&self, other: &QueueSettings) -> bool {
        self.gpu_resources == other.gpu_resources && self.reservation_timeout == other.reservation_timeout
    }
}
