//! Index of pods by namespace and labels.
//!
//! Pods of a template share one copy of their labels, and are one group here. Most events of a pod therefore replace
//! one entry, however many labels it has.

use std::hash::BuildHasher;
use std::sync::Arc;

use kelson_wire::kube::Delta;
use kelson_wire::kube::informer::Informer;
use kelson_wire::kube::meta::StringMap;
use parking_lot::RwLock;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use crate::view::Pod;

/// Address of shared labels. The pods of a group keep it from being used again.
type GroupId = usize;
/// Hash of one label. A collision only adds candidates, which are compared with the selector.
type LabelHash = u64;

fn group_of(pod: &Pod) -> GroupId {
    Arc::as_ptr(&pod.labels).addr()
}

fn label_hashes(labels: &StringMap) -> impl Iterator<Item = LabelHash> {
    labels.iter().map(|label| FxBuildHasher.hash_one(label))
}

/// The pods of one namespace. No group or set is empty.
#[derive(Default)]
struct PodGroups {
    /// Pods by group and uid.
    groups: FxHashMap<GroupId, FxHashMap<Arc<str>, Arc<Pod>>>,
    with_label: FxHashMap<LabelHash, FxHashSet<GroupId>>,
}

impl PodGroups {
    fn insert(&mut self, pod: &Arc<Pod>) {
        let id = group_of(pod);
        let group = self.groups.entry(id).or_default();
        if group.is_empty() {
            for label in label_hashes(&pod.labels) {
                self.with_label.entry(label).or_default().insert(id);
            }
        }
        group.insert(pod.metadata.uid.clone(), pod.clone());
    }

    /// Returns whether the group had the pod.
    fn remove(&mut self, id: GroupId, uid: &str) -> bool {
        let Some(group) = self.groups.get_mut(&id) else { return false };
        let Some(pod) = group.remove(uid) else { return false };
        if group.is_empty() {
            self.groups.remove(&id);
            for label in label_hashes(&pod.labels) {
                if self.with_label.get_mut(&label).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
                    self.with_label.remove(&label);
                }
            }
        }
        true
    }
}

/// All pods.
#[derive(Default)]
pub(crate) struct PodsByLabels(RwLock<FxHashMap<Arc<str>, PodGroups>>);

impl PodsByLabels {
    /// Adds the index to an informer.
    pub(crate) fn new(pods: &Informer<Pod>) -> Arc<PodsByLabels> {
        let index = Arc::new(PodsByLabels::default());
        let kept = index.clone();
        pods.on_change(move |delta| kept.apply(delta));
        index
    }

    fn apply(&self, delta: &Delta<Pod>) {
        let meta = &delta.latest().metadata;
        let mut namespaces = self.0.write();
        let pods = namespaces.entry(meta.namespace.clone()).or_default();
        if let Some(old) = delta.old.as_deref().map(group_of)
            && delta.new.as_deref().map(group_of) != Some(old)
            && !pods.remove(old, &meta.uid)
            // The event of a deletion can have other labels than the last change.
            && let Some(id) = pods.groups.iter().find_map(|(id, group)| group.contains_key(&meta.uid).then_some(*id))
        {
            pods.remove(id, &meta.uid);
        }
        if let Some(new) = &delta.new {
            pods.insert(new);
        } else if pods.groups.is_empty() {
            namespaces.remove(&meta.namespace);
        }
    }

    /// Whether a namespace has pods.
    pub(crate) fn has_namespace(&self, namespace: &str) -> bool {
        self.0.read().contains_key(namespace)
    }

    /// Returns the pods of a namespace, in no particular order.
    pub(crate) fn in_namespace(&self, namespace: &str) -> Vec<Arc<Pod>> {
        let namespaces = self.0.read();
        let groups = namespaces.get(namespace).into_iter().flat_map(|pods| pods.groups.values());
        groups.flat_map(|group| group.values().cloned()).collect()
    }

    /// Returns the pods of a namespace that have all these labels. An empty selector matches nothing.
    pub(crate) fn matching(&self, namespace: &str, selector: &StringMap) -> Vec<Arc<Pod>> {
        let namespaces = self.0.read();
        let Some(pods) = namespaces.get(namespace) else { return Vec::new() };
        let candidates = label_hashes(selector).map(|label| pods.with_label.get(&label));
        let rarest = candidates.min_by_key(|ids| ids.map_or(0, FxHashSet::len)).flatten();
        let matches = |pod: &Arc<Pod>| selector.iter().all(|(name, value)| pod.labels.get(name) == Some(value));
        let groups = rarest.into_iter().flatten().filter_map(|id| pods.groups.get(id));
        let selected = groups.filter(|group| group.values().next().is_some_and(matches));
        selected.flat_map(|group| group.values().cloned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn labels(bits: usize) -> StringMap {
        (0..3).filter(|bit| bits & (1 << bit) != 0).map(|bit| (format!("l{bit}"), "v".to_string())).collect()
    }

    fn addresses<'a>(pods: impl IntoIterator<Item = &'a Arc<Pod>>) -> Vec<*const Pod> {
        let mut addresses: Vec<_> = pods.into_iter().map(Arc::as_ptr).collect();
        addresses.sort();
        addresses
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn the_index_has_the_latest_pods_that_a_scan_finds(
            changes in prop::collection::vec((0..6usize, 0..8usize, any::<bool>()), 0..40),
        ) {
            let shared: Vec<_> = (0..8).map(|bits| Arc::new(labels(bits))).collect();
            let index = PodsByLabels::default();
            let mut pods = FxHashMap::<usize, Arc<Pod>>::default();
            let last_deletions = (0..6).map(|number| (number, 0, true));
            for (number, bits, is_deleted) in changes.into_iter().chain(last_deletions) {
                let mut pod = Pod { labels: shared[bits].clone(), ..Pod::default() };
                (pod.metadata.uid, pod.metadata.namespace) = (number.to_string().into(), ["a", "b"][number % 2].into());
                let pod = Arc::new(pod);
                if !is_deleted {
                    index.apply(&Delta { old: pods.insert(number, pod.clone()), new: Some(pod) });
                } else if pods.remove(&number).is_some() {
                    index.apply(&Delta { old: Some(pod), new: None });
                }
                let of_a = || pods.values().filter(|pod| &*pod.metadata.namespace == "a");
                prop_assert_eq!(addresses(&index.in_namespace("a")), addresses(of_a()));
                prop_assert_eq!(index.has_namespace("a"), of_a().count() > 0);
                for selector in &shared[1..] {
                    let scanned = of_a().filter(|pod| selector.keys().all(|name| pod.labels.contains_key(name)));
                    prop_assert_eq!(addresses(&index.matching("a", selector)), addresses(scanned));
                }
            }
            prop_assert!(index.0.read().is_empty());
        }
    }
}
