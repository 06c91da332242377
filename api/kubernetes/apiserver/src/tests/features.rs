//! Settings that differ between the API servers of one process: feature gates, APIs, and the prefix of keys.

use super::*;
use crate::{Feature, FeatureGates, RuntimeConfig};

#[tokio::test]
async fn servers_on_one_store_have_their_own_objects_and_gates() {
    let first = Cluster::new().await;
    let features = FeatureGates::DEFAULT.with(Feature::HostnameOverride, false);
    let config = Config { store_prefix: "other//keys".into(), features, ..Config::without_controllers() };
    let gateway = Gateway::start(Arc::new(first.store.clone()), config).await.unwrap();
    let second = Cluster { store: first.store.clone(), gateway };
    let pods = "/api/v1/namespaces/default/pods";
    let spec = json!({"hostnameOverride": "h", "containers": [{"name": "c", "image": "i"}]});
    for (cluster, kept) in [(&first, json!("h")), (&second, Value::Null)] {
        let made = cluster.post(pods, json!({"metadata": {"name": "p"}, "spec": spec})).await.ok();
        assert_eq!(made["spec"]["hostnameOverride"], kept);
        assert_eq!(cluster.get(pods).await.ok()["items"], json!([made]));
    }
    assert!(first.store.get("/other/keys/pods/default/p".into()).await.unwrap().object.is_some());
    second.delete(&format!("{pods}/p"), json!({})).await.ok();
    assert_eq!(second.get(pods).await.ok()["items"], json!([]));
    first.get(&format!("{pods}/p")).await.ok();
}

#[tokio::test]
async fn disabled_and_too_recent_apis_are_not_served() {
    let pairs = [("batch/v1", "false"), ("batch/v1/jobs", ""), ("scheduling.k8s.io/v1", "false")];
    let runtime_config = RuntimeConfig::parse(&pairs.map(|(key, value)| (key.into(), value.into())).into()).unwrap();
    let features = FeatureGates::new(33, &[].into()).unwrap();
    let cluster = Cluster::with(Config { runtime_config, features, ..Config::without_controllers() }).await;
    cluster.get("/apis/batch/v1/jobs").await.ok();
    for path in ["batch/v1/cronjobs", "scheduling.k8s.io/v1/priorityclasses", "scheduling.k8s.io", "resource.k8s.io/v1"]
    {
        assert_eq!(cluster.get(&format!("/apis/{path}")).await.code, 404, "{path}");
    }
    assert_eq!(cluster.get("/apis/batch/v1").await.ok()["resources"].as_array().unwrap().len(), 2);
    let version = cluster.get("/version").await.ok();
    assert_eq!([&version["minor"], &version["emulationMinor"]], ["36", "33"]);
}
