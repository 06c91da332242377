//! Inline CSI volumes whose files come from a driver outside of the simulator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::Millis;

/// First and longest pause after a failed mount. It doubles each time.
const BACKOFF: (Millis, Millis) = (500, 30_000);

/// One volume of one pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InlineVolume {
    /// `namespace/name`.
    pub pod: Arc<str>,
    pub pod_uid: Arc<str>,
    /// Name of the volume in the pod's spec.
    pub name: Box<str>,
}

/// The content of a volume. It has no `Debug`, as it can be secret.
pub struct VolumeFiles {
    /// Content by path.
    pub files: BTreeMap<String, Vec<u8>>,
    /// Time after which the driver is asked again. Without it the files stay as they are.
    pub refresh: Option<Duration>,
}

/// A CSI driver for the inline volumes of simulated pods.
#[async_trait::async_trait]
pub trait InlineDriver: Send + Sync + 'static {
    /// The `driver` of its volumes.
    fn name(&self) -> &str;

    /// Returns the files of a volume.
    ///
    /// # Errors
    /// Returns the reason for the event `FailedMount`. The pod waits, and the call is repeated.
    async fn publish(&self, volume: &InlineVolume) -> Result<VolumeFiles, String>;
}

/// Key of a volume among the sources.
pub(crate) fn source_key(pod_uid: &str, name: &str) -> String {
    format!("{pod_uid}/{name}")
}

#[derive(Debug)]
struct Publication {
    volume: InlineVolume,
    due: Millis,
    backoff: Millis,
}

/// The volumes of the driver that pods have asked for, by [`source_key`]. Each lasts as long as its pod.
#[derive(Debug, Default)]
pub(crate) struct InlineVolumes {
    /// Name of the driver, if there is one.
    pub driver: Option<Box<str>>,
    all: BTreeMap<String, Publication>,
}

impl InlineVolumes {
    /// Adds a volume that is not known yet.
    pub fn request(&mut self, volume: InlineVolume) {
        let key = source_key(&volume.pod_uid, &volume.name);
        self.all.entry(key).or_insert(Publication { volume, due: 0, backoff: BACKOFF.0 });
    }

    /// Forgets the volumes of pods that are gone, and returns their keys.
    pub fn take_unused(&mut self, is_used: impl Fn(&InlineVolume) -> bool) -> Vec<String> {
        self.all.extract_if(.., |_, one| !is_used(&one.volume)).map(|(key, _)| key).collect()
    }

    /// Returns up to `limit` volumes for which the driver is to be asked, those that have waited longest first.
    pub fn due(&self, now: Millis, limit: usize) -> Vec<InlineVolume> {
        let mut due: Vec<&Publication> = self.all.values().filter(|one| one.due <= now).collect();
        due.sort_by_key(|one| one.due);
        due.into_iter().take(limit).map(|one| one.volume.clone()).collect()
    }

    /// The time of the next call for a volume that is new or has failed.
    pub fn next_attempt(&self) -> Option<Millis> {
        self.all.values().filter(|one| one.due == 0 || one.backoff > BACKOFF.0).map(|one| one.due).min()
    }

    /// Plans the next call after this result.
    pub fn published(&mut self, now: Millis, key: &str, result: &Result<VolumeFiles, String>) {
        let Some(one) = self.all.get_mut(key) else { return };
        let millis = |time: Duration| Millis::try_from(time.as_millis()).unwrap_or(Millis::MAX);
        let (pause, backoff) = match result {
            Ok(content) => (content.refresh.map_or(Millis::MAX, millis), BACKOFF.0),
            Err(_) => (one.backoff, (one.backoff * 2).min(BACKOFF.1)),
        };
        (one.due, one.backoff) = (now.saturating_add(pause), backoff);
    }
}
