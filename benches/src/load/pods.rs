//! The pods of a run as a watch shows them: their numbers by workload, and the time until each one runs.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use hdrhistogram::Histogram;
use kelson_wire::kube::{Delta, timestamp};
use rustc_hash::FxHashMap;

use crate::{PodView, schedule};

fn is_running(pod: &PodView) -> bool {
    pod.is_running && pod.metadata.deletion_timestamp.is_none()
}

/// Numbers of a workload's pods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PodCounts {
    pub existing: i64,
    pub running: i64,
    /// Those with the template of the update.
    pub updated: i64,
}

pub struct PodObserver {
    workloads: FxHashMap<String, PodCounts>,
    /// Time at which each pod that does not run yet was first seen, by UID.
    starting: FxHashMap<Arc<str>, Instant>,
    /// The state in which each pod is counted, by key. The event of a deletion has a later one.
    counted: FxHashMap<String, Arc<PodView>>,
    pub running: i64,
    /// Number of events.
    pub changes: u64,
    /// Times from the creation of a pod until it was seen running, in microseconds.
    pub starts: Histogram<u64>,
}

impl PodObserver {
    pub fn new() -> Result<PodObserver> {
        let starts = schedule::histogram()?;
        Ok(PodObserver {
            workloads: FxHashMap::default(),
            starting: FxHashMap::default(),
            counted: FxHashMap::default(),
            running: 0,
            changes: 0,
            starts,
        })
    }

    pub fn counts(&self, workload: &str) -> PodCounts {
        self.workloads.get(workload).copied().unwrap_or_default()
    }

    /// Takes a change that arrived at `now`, which is `wall` on the calendar.
    pub fn observe(&mut self, delta: &Delta<PodView>, now: Instant, wall: SystemTime) {
        self.changes += 1;
        let uid = |pod: &Option<Arc<PodView>>| pod.as_ref().map(|pod| pod.metadata.uid.clone());
        if uid(&delta.old) != uid(&delta.new) {
            uid(&delta.old).and_then(|uid| self.starting.remove(&uid));
            self.starting.extend(uid(&delta.new).map(|uid| (uid, now)));
        }
        if let Some(pod) = &delta.new
            && is_running(pod)
            && let Some(seen) = self.starting.remove(&pod.metadata.uid)
        {
            // Both times are lower bounds: a watch that lags sees the creation late, and the stamp has whole seconds.
            let created = pod.metadata.creation_timestamp.as_deref().and_then(timestamp::parse);
            let stamped = created.and_then(|created| wall.duration_since(created + Duration::from_secs(1)).ok());
            schedule::record(&mut self.starts, Duration::ZERO, (now - seen).max(stamped.unwrap_or_default()));
        }
        let key = delta.latest().metadata.key();
        let counted = match &delta.new {
            Some(pod) => {
                self.count(pod, 1);
                self.counted.insert(key, pod.clone())
            }
            None => self.counted.remove(&key),
        };
        if let Some(pod) = counted {
            self.count(&pod, -1);
        }
    }

    fn count(&mut self, pod: &PodView, step: i64) {
        let Some(workload) = &pod.workload else { return };
        let counts = self.workloads.entry(workload.to_string()).or_default();
        let running = step * i64::from(is_running(pod));
        counts.existing += step;
        counts.running += running;
        counts.updated += step * i64::from(pod.is_updated);
        self.running += running;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::pod::WORKLOAD_LABEL;

    const CREATED: &str = "2026-01-01T00:00:00Z";

    fn pod(uid: &str, phase: &str) -> Option<Arc<PodView>> {
        let metadata =
            json!({"name": "a", "uid": uid, "creationTimestamp": CREATED, "labels": {WORKLOAD_LABEL: "web"}});
        Some(Arc::new(serde_json::from_value(json!({"metadata": metadata, "status": {"phase": phase}})).unwrap()))
    }

    #[test]
    fn a_deletion_takes_back_what_was_counted_whatever_its_last_state() {
        let mut observer = PodObserver::new().unwrap();
        let now = Instant::now();
        let wall = SystemTime::now();
        observer.observe(&Delta { old: None, new: pod("1", "Running") }, now, wall);
        assert_eq!(observer.counts("web"), PodCounts { existing: 1, running: 1, updated: 0 });
        observer.observe(&Delta { old: pod("1", "Succeeded"), new: None }, now, wall);
        assert_eq!((observer.counts("web"), observer.running), (PodCounts::default(), 0));
    }

    #[test]
    fn a_watch_that_lags_does_not_shorten_the_start() {
        for (lag, seconds) in [(0, 2), (10, 11)] {
            let mut observer = PodObserver::new().unwrap();
            let now = Instant::now();
            let wall = timestamp::parse(CREATED).unwrap() + Duration::from_secs(lag);
            let start = Duration::from_secs(2);
            observer.observe(&Delta { old: None, new: pod("1", "Pending") }, now, wall);
            observer.observe(&Delta { old: pod("1", "Pending"), new: pod("1", "Running") }, now + start, wall + start);
            observer.observe(&Delta { old: pod("1", "Running"), new: pod("1", "Running") }, now + start, wall + start);
            assert_eq!((observer.starts.len(), observer.starts.max() / 1_000_000), (1, seconds));
        }
    }
}
