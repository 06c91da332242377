//! The authorizer, and the task that keeps its index up to date.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use kelson_kinds::features::FeatureGates;
use kelson_wire::store::Store;
use parking_lot::Mutex;

use super::policy::Policy;
use super::tables::Tables;
use super::{PolicyRule, default_policy};
use crate::User;
use crate::auth::{Attributes, Authorizer, Decision};
use crate::cache::{PullResult, Watcher};
use crate::registry::Catalog;

/// Events taken from a watch at once.
const BATCH: usize = 1_024;
/// The pause after a new index, as a multiple of the time that making it took: many changes in a row end in few
/// indexes.
const PAUSE_FACTOR: u32 = 8;
/// Longest time for which a change waits.
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// The roles and bindings of the cluster.
pub struct Rbac {
    policy: ArcSwap<Policy>,
    tables: Mutex<Tables>,
}

impl Rbac {
    /// Empty until [`Rbac::refresh`]. `None` if the catalog has no roles.
    pub fn new(catalog: &Catalog) -> Option<Arc<Rbac>> {
        let tables = Mutex::new(Tables::new(catalog)?);
        Some(Arc::new(Rbac { policy: ArcSwap::default(), tables }))
    }

    /// Makes decisions follow what the watch caches have now.
    pub fn refresh(&self) {
        let mut tables = self.tables.lock();
        self.policy.store(Arc::new(tables.policy()));
    }

    /// [`Rbac::refresh`] with everything that the store has acknowledged.
    pub async fn catch_up(&self, store: &dyn Store) {
        let caches = self.tables.lock().caches().map(Arc::clone);
        for cache in caches {
            if let Err(error) = cache.wait_current(store).await {
                tracing::warn!(error = error.message(), "roles and bindings may be behind the store");
            }
        }
        self.refresh();
    }

    /// The rules of a user in a namespace.
    pub fn rules(&self, user: &User, namespace: &str) -> (Vec<PolicyRule>, String) {
        let policy = self.policy.load();
        (policy.rules(user, namespace).into_iter().cloned().collect(), policy.problems(user, namespace))
    }
}

impl Authorizer for Rbac {
    fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        let policy = self.policy.load();
        if policy.allows(attributes) {
            return Decision::Allow;
        }
        let problems = policy.problems(attributes.user, attributes.namespace());
        Decision::Deny(if problems.is_empty() { problems } else { format!("RBAC: {problems}") })
    }

    fn reason(&self, attributes: &Attributes<'_>) -> String {
        self.policy.load().reason(attributes).unwrap_or_default()
    }
}

/// The rules of kubelets.
pub fn node_rules(gates: &FeatureGates) -> Vec<PolicyRule> {
    let role = default_policy::objects_with(false, gates).into_iter().find(|object| object.name == "system:node");
    role.map(|role| role.rules).unwrap_or_default()
}

/// Keeps the index up to date for as long as something uses it.
pub async fn follow(rbac: Weak<Rbac>) {
    let Some(mut watches) = rbac.upgrade().map(|rbac| open(&rbac)) else { return };
    loop {
        let Some(current) = rbac.upgrade() else { return };
        let begun = Instant::now();
        if watches.iter_mut().any(|watch| !drain(watch)) {
            watches = open(&current);
        }
        current.refresh();
        drop(current);
        tokio::time::sleep((begun.elapsed() * PAUSE_FACTOR).min(MAX_PAUSE)).await;
        let [one, two, three, four] = &mut watches;
        tokio::select! {
            () = one.changed() => {}
            () = two.changed() => {}
            () = three.changed() => {}
            () = four.changed() => {}
        }
    }
}

fn open(rbac: &Rbac) -> [Watcher; 4] {
    let tables = rbac.tables.lock();
    tables.caches().map(|cache| cache.watch_all())
}

/// Takes what a watch has; false if the watch is lost.
fn drain(watch: &mut Watcher) -> bool {
    loop {
        match watch.pull(BATCH) {
            PullResult::Events(_) => {}
            PullResult::Idle(_) => return true,
            PullResult::Lost => return false,
        }
    }
}
