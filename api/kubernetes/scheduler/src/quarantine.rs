//! Objects that the scheduler leaves out because they caused a panic.
//!
//! A panic can leave the model half changed, so the scheduler starts again with a new one. Without the quarantine the
//! same object would end each new start, and no pod would be scheduled.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kelson_wire::kube::{Delta, Keyed, ObjectMeta};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use tokio::time::Instant;

use crate::updates::ChangeQueue;

/// Time that an object is left out after its first panic. It doubles with each further one, up to [`MAX_BACKOFF`].
/// The first change of the object after that time is applied.
const MIN_BACKOFF: Duration = Duration::from_secs(60);
const MAX_BACKOFF: Duration = Duration::from_secs(3600);
/// Maximum number of objects. The one whose backoff ends first makes room for another.
const MAX_OBJECTS: usize = 10_000;

/// The objects that are left out. It outlives the starts of the scheduler.
#[derive(Default)]
pub struct Quarantine {
    /// End and length of the backoff, by uid.
    objects: Mutex<FxHashMap<Arc<str>, (Instant, Duration)>>,
    /// Whether there is an object, so that updates usually take no lock.
    is_used: AtomicBool,
}

impl Quarantine {
    /// Leaves an object out.
    pub fn add(&self, object: &ObjectMeta) {
        let mut objects = self.objects.lock();
        let backoff = objects.remove(&object.uid).map_or(MIN_BACKOFF, |(_, last)| (last * 2).min(MAX_BACKOFF));
        if objects.len() >= MAX_OBJECTS
            && let Some(first) = objects.iter().min_by_key(|(_, (end, _))| *end).map(|(uid, _)| uid.clone())
        {
            objects.remove(&first);
        }
        objects.insert(object.uid.clone(), (Instant::now() + backoff, backoff));
        self.is_used.store(true, Ordering::Relaxed);
        tracing::error!(object = object.key(), ?backoff, "the scheduler leaves out an object that caused a panic");
    }

    fn holds(&self, object: &ObjectMeta) -> bool {
        self.is_used.load(Ordering::Relaxed)
            && self.objects.lock().get(&object.uid).is_some_and(|(end, _)| *end > Instant::now())
    }

    /// Applies the queued updates of all objects that are not left out. After a panic its object is added, and the
    /// panic is passed on to [`kelson_wire::panics::supervise`], which counts it and starts the scheduler again.
    pub fn apply<T: Keyed>(&self, updates: &ChangeQueue<T>, mut apply: impl FnMut(&Delta<T>)) {
        for delta in updates.take() {
            let object = delta.latest().meta();
            if !self.holds(object)
                && let Err(panic) = catch_unwind(AssertUnwindSafe(|| apply(&delta)))
            {
                self.add(object);
                resume_unwind(panic);
            }
        }
    }
}

/// Panics for a pod with this name, in the stage that the name says.
#[cfg(test)]
pub fn plant_panic(object: &ObjectMeta, name: &str) {
    assert_ne!(&*object.name, name, "planted panic");
}

#[cfg(test)]
mod tests {
    use kelson_kube::{Gateway, User};
    use kelson_wire::kube::{Cache, Client, Gvr, Reflector};
    use kelson_wire::model::ModelStore;
    use serde_json::{Value, json};
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::view::PodView;
    use crate::{Config, Metrics};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn pods_are_scheduled_next_to_those_that_cause_a_panic() {
        let config = kelson_kube::Config::without_controllers();
        let gateway = Gateway::start(Arc::new(ModelStore::new()), config).await.unwrap();
        let client = Client::new(gateway.transport(User::new("test", &["system:masters"])), "test");
        let node = json!({
            "apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "status": {"allocatable": {"pods": "10"}},
        });
        client.create::<Value>(&Gvr::NODES, "", &node).await.unwrap();
        for name in ["a", "panics-in-attempt", "panics-in-update", "z"] {
            let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {
                "containers": [{"name": "c", "image": "i"}], "tolerations": [{"operator": "Exists"}],
            }});
            client.create::<Value>(&Gvr::PODS, "default", &pod).await.unwrap();
        }
        let pods = Cache::<PodView>::new();
        let bound = CancellationToken::new();
        let is_bound = |key: &str| pods.get(key).is_some_and(|pod| !pod.node_name.is_empty());
        let watch = Reflector::all(client.clone(), Gvr::PODS).run(pods.clone(), |_| {
            if is_bound("default/a") && is_bound("default/z") {
                bound.cancel();
            }
        });
        let scheduler = crate::run(client, Config::default(), Metrics::new(crate::DEFAULT_SCHEDULER), bound.clone());
        let both = async { tokio::join!(bound.run_until_cancelled(watch), scheduler) };
        tokio::time::timeout(Duration::from_secs(60), both).await.expect("the other pods are bound");
        assert!(!is_bound("default/panics-in-attempt") && !is_bound("default/panics-in-update"));
        assert!(kelson_wire::panics::count(crate::COMPONENT) >= 2);
    }
}
