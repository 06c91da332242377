//! What has happened in a cluster. It is synchronous, and callers pass the milliseconds since the start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use kelson_wire::clock;
use kelson_wire::kube::{Delta, Gvr, Keyed};
use rustc_hash::FxHashMap;

use crate::replay::job::Observed;
use crate::replay::objects::{CLAIM_TEMPLATES, Change, is_fixed_kind};
use crate::replay::shadow::grouping;
use crate::replay::shadow::reduced::Reduced;
use crate::replay::workload::MAX_FILE_BYTES;

/// Largest recording: as much as a file can have.
pub(super) const MAX_BYTES: usize = MAX_FILE_BYTES;
/// What an entry takes beside its text.
const ENTRY_BYTES: usize = 256;

#[derive(Debug)]
pub(super) struct PodHistory {
    /// The last version before the binding, or the first one with a node.
    pub text: Arc<str>,
    /// `None` while the pod has scheduling gates, or is a daemon without a node.
    pub arrival: Option<u64>,
    /// The pod has ended by itself, so its running time is known.
    pub has_completed: bool,
    pub observed: Observed,
}

#[derive(Debug)]
pub(super) struct Recording {
    /// In the order in which they were seen.
    pub pods: Vec<PodHistory>,
    /// Positions of the pods that have not ended, by uid.
    live_pods: FxHashMap<Arc<str>, usize>,
    pub changes: Vec<Change>,
    /// Claims in their first version with devices, and their templates. By kind, namespace and name.
    pub claims: BTreeMap<(&'static str, String), (Gvr, Arc<Reduced>)>,
    /// The last version of each object that can own pods, by uid.
    pub owners: FxHashMap<Arc<str>, Arc<str>>,
    pub bytes_left: usize,
    /// The time from which on nothing was recorded.
    pub full_since: Option<u64>,
}

impl Default for Recording {
    fn default() -> Recording {
        Recording {
            pods: Vec::new(),
            live_pods: FxHashMap::default(),
            changes: Vec::new(),
            claims: BTreeMap::new(),
            owners: FxHashMap::default(),
            bytes_left: MAX_BYTES,
            full_since: None,
        }
    }
}

impl Recording {
    pub fn is_full(&self) -> bool {
        self.full_since.is_some()
    }

    pub fn observe(&mut self, gvr: &Gvr, delta: &Delta<Reduced>, now: u64) {
        let needed = ENTRY_BYTES + delta.latest().text.len();
        if self.is_full() || needed > self.bytes_left {
            self.full_since.get_or_insert(now);
            return;
        }
        let added = match *gvr {
            Gvr::PODS => self.pod_changed(delta, now),
            Gvr::RESOURCE_CLAIMS | CLAIM_TEMPLATES => self.claim_changed(gvr, delta),
            _ => self.object_changed(gvr, delta, now),
        };
        self.bytes_left = self.bytes_left.saturating_sub(added);
    }

    /// Like the next two functions, returns the bytes that it has added.
    fn object_changed(&mut self, gvr: &Gvr, delta: &Delta<Reduced>, now: u64) -> usize {
        let [old, new] = [&delta.old, &delta.new].map(|side| side.as_ref().map(|object| object.text.clone()));
        if old == new {
            return 0;
        }
        let object = delta.latest();
        let mut added = ENTRY_BYTES + object.text.len();
        let is_owner = grouping::owns_pods(gvr);
        let replaced = is_owner.then(|| self.owners.insert(object.meta().uid.clone(), object.text.clone())).flatten();
        if is_fixed_kind(gvr) {
            self.changes.push(Change { time: now, gvr: *gvr, name: object.meta().name.clone(), old, new });
        } else if let Some(replaced) = replaced {
            added = object.text.len().saturating_sub(replaced.len());
        }
        added
    }

    fn claim_changed(&mut self, gvr: &Gvr, delta: &Delta<Reduced>) -> usize {
        let object = delta.latest();
        let key = (gvr.kind, object.meta().key());
        if self.claims.get(&key).is_some_and(|(_, known)| known.is_allocated || !object.is_allocated) {
            return 0;
        }
        self.claims.insert(key, (*gvr, object.clone()));
        ENTRY_BYTES + object.text.len()
    }

    fn pod_changed(&mut self, delta: &Delta<Reduced>, now: u64) -> usize {
        let is_gone = |old: &&Arc<Reduced>| delta.new.as_ref().is_none_or(|new| new.meta().uid != old.meta().uid);
        if let Some(gone) = delta.old.as_ref().filter(is_gone) {
            self.end(gone, false, now);
        }
        let Some(pod) = &delta.new else { return 0 };
        let facts = &pod.pod;
        let is_bound = !facts.node.is_empty();
        let is_withdrawn = !is_bound && pod.meta().is_terminating();

        let mut added = 0;
        let is_new = !self.live_pods.contains_key(&pod.meta().uid);
        if is_new {
            if facts.has_ended || is_withdrawn {
                return 0;
            }
            self.live_pods.insert(pod.meta().uid.clone(), self.pods.len());
            let observed = Observed::default();
            self.pods.push(PodHistory { text: "".into(), arrival: None, has_completed: false, observed });
            added = ENTRY_BYTES;
        }
        let history = &mut self.pods[self.live_pods[&pod.meta().uid]];
        if history.observed.bound.is_none() {
            added += pod.text.len().saturating_sub(history.text.len());
            history.update(pod, is_new, now);
        }
        if facts.has_ended || is_withdrawn {
            self.end(pod, facts.has_ended && !pod.meta().is_terminating(), now);
        }
        added
    }

    fn end(&mut self, pod: &Reduced, has_completed: bool, now: u64) {
        let Some(at) = self.live_pods.remove(&pod.meta().uid) else { return };
        let history = &mut self.pods[at];
        history.has_completed = has_completed && !pod.pod.is_preempted && history.observed.bound.is_some();
        history.observed.ended = Some(now);
        history.observed.was_preempted = pod.pod.is_preempted;
    }
}

impl PodHistory {
    /// Takes a version of a pod that had no node so far.
    fn update(&mut self, pod: &Reduced, is_new: bool, now: u64) {
        let observed = &mut self.observed;
        self.text = pod.text.clone();
        observed.is_daemon = pod.meta().owner_references.iter().any(|one| matches!(&*one.kind, "DaemonSet" | "Node"));
        if pod.pod.node.is_empty() {
            let is_schedulable = !pod.pod.is_gated && !observed.is_daemon;
            self.arrival = self.arrival.or(is_schedulable.then_some(now));
            return;
        }

        observed.bound = Some((now, pod.pod.node.clone()));
        observed.is_given = is_new || now == 0 || observed.is_daemon;
        self.arrival.get_or_insert(now);
        if now == 0 {
            let date = clock::since(UNIX_EPOCH).as_millis() as u64;
            observed.ran_before = pod.pod.started.map_or(0, |started| date.saturating_sub(started));
        }
    }
}
