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
        assert_eq!(cluster.get(pods).await.ok()["items"], json!([list_item(&made)]));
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
    assert_eq!([&version["minor"], &version["emulationMinor"]], ["37", "33"]);
}

#[tokio::test]
async fn apis_roles_documents_and_handlers_follow_the_version() {
    let hook = webhooks::Hook::start(|_| json!({"allowed": false})).await;
    for minor in [33, 36, 37] {
        let cluster = Cluster::of_version(minor, false).await;
        let is_new = minor >= 37;
        for path in [
            "/apis/certificates.k8s.io/v1/clustertrustbundles",
            "/apis/certificates.k8s.io/v1/podcertificaterequests",
            "/apis/resource.k8s.io/v1/devicetaintrules",
            "/apis/storagemigration.k8s.io/v1/storageversionmigrations",
            "/apis/rbac.authorization.k8s.io/v1/clusterroles/system:cluster-trust-bundle-discovery",
            "/openapi/v3/apis/storagemigration.k8s.io/v1",
        ] {
            assert_eq!(cluster.get(path).await.code == 200, is_new, "{minor} {path}");
        }
        assert_eq!(cluster.get("/apis/certificates.k8s.io/v1beta1/clustertrustbundles").await.code, 404);

        let document = cluster.get("/openapi/v3/apis/batch/v1").await.ok();
        let fields = &document["components"]["schemas"]["io.k8s.api.core.v1.PodSpec"]["properties"];
        assert_eq!(fields.get("hostnameOverride").is_some(), minor > 33);
        let mut named = pod("p");
        named["spec"]["hostnameOverride"] = "h".into();
        let path = format!("{PODS}/p?fieldManager=test");
        let applied = cluster.send(Method::PATCH, &path, "application/apply-patch+yaml", named.to_string()).await;
        assert_eq!(applied.code == 201, minor > 33, "{}", applied.body);

        let [services, endpoints] =
            ["services", "endpoints"].map(|plural| format!("/api/v1/namespaces/default/{plural}"));
        cluster.post(&services, json!({"metadata": {"name": "s"}, "spec": {"clusterIP": "None"}})).await.ok();
        cluster.post(&endpoints, json!({"metadata": {"name": "s"}})).await.ok();
        cluster.delete(&format!("{services}/s"), json!({})).await.ok();
        assert_eq!(cluster.get(&format!("{endpoints}/s")).await.code == 200, is_new);

        hook.register(&cluster, "validating", &["selfsubjectreviews"], json!({})).await;
        let review = cluster.post("/apis/authentication.k8s.io/v1/selfsubjectreviews", json!({})).await;
        assert_eq!(review.code == 201, is_new, "{}", review.body);
    }
}
