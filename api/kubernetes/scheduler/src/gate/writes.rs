//! Writes to pods that bring a wait to its end.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use kelson_wire::kube::{ApiError, Client, Gvr, Keyed, timestamp};
use serde_json::json;

use crate::binder;
use crate::retry::retry;
use crate::view::{INTERRUPTED, PodView};

/// Number of requests for a write without a definite answer.
const MAX_ATTEMPTS: u32 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodWrite {
    /// Shortens the grace period of a terminating pod to these seconds.
    GracePeriod(u64),
    /// Records on a waiting pod since when its gang runs in part, in milliseconds since 1970. `None` ends that.
    Interruption(Option<u64>),
}

impl PodWrite {
    pub async fn send(self, client: Client, pod: Arc<PodView>) {
        let outcome = retry(Some(MAX_ATTEMPTS), || self.request(&client, &pod)).await;
        if let Some(error) = outcome.err().filter(|error| !error.is_gone()) {
            tracing::warn!(%error, pod = pod.meta().key(), write = ?self, "pod not changed");
        }
    }

    async fn request(self, client: &Client, pod: &PodView) -> Result<(), ApiError> {
        let meta = pod.meta();
        match self {
            PodWrite::GracePeriod(seconds) => {
                let options = json!({"gracePeriodSeconds": seconds, "preconditions": {"uid": &*meta.uid}});
                client.delete(&Gvr::PODS, &meta.namespace, &meta.name, &options).await
            }
            PodWrite::Interruption(since) => {
                let time = |since: u64| timestamp::format(UNIX_EPOCH + Duration::from_millis(since));
                let condition = json!({
                    "type": INTERRUPTED,
                    "status": if since.is_some() { "True" } else { "False" },
                    "lastTransitionTime": since.map_or_else(timestamp::now, time),
                });
                binder::patch_status(client, pod, json!({"conditions": [condition]})).await
            }
        }
    }
}
