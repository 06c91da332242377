//! The unbound pods that name each ResourceClaim, whether or not it exists.

use kelson_sched::PodId;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::devices::Key;
use crate::devices::view::claim_name;
use crate::view::PodView;

#[derive(Debug, Default)]
pub struct ClaimUsers(FxHashMap<Key, FxHashSet<PodId>>);

impl ClaimUsers {
    pub fn insert(&mut self, id: PodId, pod: &PodView) {
        for key in keys(pod) {
            self.0.entry(key).or_default().insert(id);
        }
    }

    pub fn remove(&mut self, id: PodId, pod: &PodView) {
        for key in keys(pod) {
            if self.0.get_mut(&key).is_some_and(|users| users.remove(&id) && users.is_empty()) {
                self.0.remove(&key);
            }
        }
    }

    pub fn of(&self, claim: &Key) -> impl Iterator<Item = PodId> {
        self.0.get(claim).into_iter().flatten().copied()
    }
}

fn keys(pod: &PodView) -> impl Iterator<Item = Key> {
    let names = pod.template.claims.iter().filter(|_| pod.node_name.is_empty()).filter_map(claim_name);
    names.map(|name| (pod.template.namespace.clone(), name.clone()))
}
