//! The checks of the start report the state of the parts behind them.

use std::sync::atomic::{AtomicBool, Ordering};

use kelson_wire::store::StoreError;

use super::faults::HookedStore;
use super::*;

impl Cluster {
    /// Waits until all steps of the start are finished.
    pub(in crate::tests) async fn started(self) -> Cluster {
        poll::until(async || self.get("/readyz").await.code == 200).await;
        self
    }
}

/// Starts a gateway again without the object at `key`, which the store refuses while `is_refused` is set.
async fn restart_without(key: &'static str, is_refused: Arc<AtomicBool>) -> Cluster {
    let first = Cluster::new().await.settled().await;
    let store = ModelStore::new();
    for object in first.store.list("/registry/".into(), Default::default()).await.unwrap().objects {
        store.put(object.key, object.value, 0, 0).await.unwrap();
    }
    remove(&store, key).await;

    let refuse = move |call: &str, written: &[u8]| {
        let fails = call == "put" && written == key.as_bytes() && is_refused.load(Ordering::Relaxed);
        if fails { Err(StoreError::NoSpace) } else { Ok(()) }
    };
    let config = Config { keep_interval: Duration::from_millis(200), ..Config::without_controllers() };
    let gateway = Gateway::start(Arc::new(HookedStore(store.clone(), Arc::new(refuse))), config).await.unwrap();
    Cluster { store, gateway }
}

async fn fails_until_stored(key: &'static str, check: &str) {
    let is_refused = Arc::new(AtomicBool::new(true));
    let cluster = restart_without(key, is_refused.clone()).await;
    cluster.gateway.wait_registered().await;

    for endpoint in ["healthz", "livez", "readyz"] {
        poll::until(async || cluster.get(&format!("/{endpoint}?exclude={check}")).await.code == 200).await;
        assert_eq!(cluster.get(&format!("/{endpoint}")).await.code, 500);
        assert_eq!(cluster.get(&format!("/{endpoint}/{check}")).await.text, "internal server error: not finished\n");
    }

    is_refused.store(false, Ordering::Relaxed);
    cluster.started().await;
}

#[tokio::test]
async fn the_check_of_the_roles_fails_until_they_are_stored() {
    fails_until_stored("/registry/clusterroles/view", "poststarthook/rbac/bootstrap-roles").await;
}

#[tokio::test]
async fn the_check_of_the_priority_classes_fails_until_they_are_stored() {
    let check = "poststarthook/scheduling/bootstrap-system-priority-classes";
    fails_until_stored("/registry/priorityclasses/system-node-critical", check).await;
}

#[tokio::test]
async fn the_check_of_the_flow_schemas_fails_until_they_are_stored() {
    fails_until_stored("/registry/flowschemas/probes", "poststarthook/priority-and-fairness-config-producer").await;
}

#[tokio::test]
async fn a_refused_api_service_fails_its_check_and_is_tried_again() {
    fails_until_stored("/registry/apiregistration.k8s.io/apiservices/v1.apps", "autoregister-completion").await;
}

#[tokio::test]
async fn a_missing_namespace_fails_no_check_as_in_kube_apiserver() {
    let cluster = restart_without("/registry/namespaces/kube-public", Arc::new(AtomicBool::new(true))).await;

    assert_eq!(cluster.started().await.get("/api/v1/namespaces/kube-public").await.code, 404);
}
