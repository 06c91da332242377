//! The controllers of trust bundles and storage migrations, and the claims of PodGroups.

use kelson_kube::{FeatureGates, RuntimeConfig};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

use super::*;

#[tokio::test]
async fn the_root_authority_is_published_and_migrations_end() {
    publish_and_migrate(37).await;
}

#[tokio::test]
async fn with_their_gates_both_use_the_beta_apis_of_1_36() {
    publish_and_migrate(36).await;
}

async fn publish_and_migrate(minor: u32) {
    let gates = ["ClusterTrustBundle", "StorageVersionMigrator"].map(|name| (name.to_owned(), true));
    let features = FeatureGates::new(minor, &gates.into()).unwrap();
    let own = Features::new(minor, |_| true);
    let [bundles, migrations] = [Gvr::TRUST_BUNDLES, Gvr::STORAGE_MIGRATIONS].map(|gvr| own.served(gvr));
    let runtime_config = RuntimeConfig::parse(&[("api/beta".into(), "true".into())].into()).unwrap();
    let served = kelson_kube::Config { features, runtime_config, ..kelson_kube::Config::without_controllers() };
    let gateway = Gateway::start(Arc::new(ModelStore::new()), served).await.unwrap();
    let client = Client::new(gateway.transport(User::new("admin", &["system:masters"])), "test");
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let [pem, stale] = [(); 2].map(|()| params.self_signed(&KeyPair::generate().unwrap()).unwrap().pem());
    let spec = json!({"signerName": "kubernetes.io/kube-apiserver-serving", "trustBundle": stale});
    let old = json!({"metadata": {"name": "kubernetes.io:kube-apiserver-serving:old"}, "spec": spec});
    client.create::<IgnoredAny>(&bundles, "", &old).await.unwrap();
    let controllers =
        ["svm", "kube-apiserver-serving-clustertrustbundle-publisher-controller"].map(String::from).into();
    let root_ca_pem = pem.clone();
    let config = Config { controllers, root_ca_pem, ..Config::default() };
    let cluster = Cluster::with_features(client, 0, config, own).await;
    cluster.until_list(&bundles, |all| all.len() == 1 && all[0]["spec"]["trustBundle"] == pem).await;
    let map = cluster.create(&Gvr::CONFIG_MAPS, json!({"metadata": {"name": "c"}, "data": {"a": "b"}})).await;
    for (resource, outcome) in [("configmaps", "Succeeded"), ("componentstatuses", "Failed")] {
        let migration = json!({"metadata": {"name": resource}, "spec": {"resource": {"resource": resource}}});
        cluster.client.create::<IgnoredAny>(&migrations, "", &migration).await.unwrap();
        cluster.until(&migrations, resource, |found| found["status"]["conditions"][1]["type"] == outcome).await;
    }
    assert_eq!(cluster.get(&Gvr::CONFIG_MAPS, "c").await, map, "a current object is not changed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pods_of_a_group_share_its_claim_until_the_group_is_deleted() {
    let gates = ["DRAWorkloadResourceClaims", "GenericWorkload"].map(|name| (name.to_owned(), true));
    let features = FeatureGates::new(37, &gates.into()).unwrap();
    let runtime_config = RuntimeConfig::parse(&[("api/beta".into(), "true".into())].into()).unwrap();
    let served = kelson_kube::Config { features, runtime_config, ..kelson_kube::Config::without_controllers() };
    let gateway = Gateway::start(Arc::new(ModelStore::new()), served).await.unwrap();
    let client = Client::new(gateway.transport(User::new("admin", &["system:masters"])), "test");
    let names = ["resourceclaim", "device-taint-eviction", "podgroup-protection"];
    let config = Config { controllers: names.map(|name| format!("{name}-controller")).into(), ..Config::default() };
    let cluster = Cluster::with_features(client, 1, config, Features::new(37, |_| true)).await;

    let spec = json!({"spec": {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu"}}]}}});
    cluster.create(&Gvr::RESOURCE_CLAIM_TEMPLATES, json!({"metadata": {"name": "t"}, "spec": spec})).await;
    let entries = json!([{"name": "gpu", "resourceClaimTemplateName": "t"}]);
    let spec = json!({"schedulingPolicy": {"basic": {}}, "resourceClaims": entries});
    let group = cluster.create(&Gvr::POD_GROUPS, json!({"metadata": {"name": "g"}, "spec": spec})).await;
    for name in ["a", "b"] {
        let mut pod = json!({"metadata": {"name": name}, "spec": template("v1")["spec"]});
        pod["spec"]["resourceClaims"] = entries.clone();
        pod["spec"]["schedulingGroup"] = json!({"podGroupName": "g"});
        cluster.create(&Gvr::PODS, pod).await;
    }
    let claim_of = |object: &Value| object["status"]["resourceClaimStatuses"][0]["resourceClaimName"].clone();
    let name = claim_of(&cluster.until(&Gvr::POD_GROUPS, "g", |group| claim_of(group).is_string()).await);
    cluster.until_list(&Gvr::PODS, |pods| pods.iter().all(|pod| claim_of(pod) == name)).await;
    assert_eq!(cluster.list(&Gvr::RESOURCE_CLAIMS).await.len(), 1);

    let name = name.as_str().unwrap();
    let result = json!({"request": "r", "driver": "gpu", "pool": "p", "device": "d"});
    let status = json!({"status": {"allocation": {"devices": {"results": [result]}}}});
    cluster.client.patch_status(&Gvr::RESOURCE_CLAIMS, "default", name, PatchKind::Merge, &status).await.unwrap();
    let uid = &group["metadata"]["uid"];
    let consumers = json!([{"apiGroup": "scheduling.k8s.io", "resource": "podgroups", "name": "g", "uid": uid}]);
    cluster.until(&Gvr::RESOURCE_CLAIMS, name, |claim| claim["status"]["reservedFor"] == consumers).await;

    let spec = json!({"deviceSelector": {"pool": "p"}, "taint": {"key": "worn", "effect": "NoExecute"}});
    cluster.create(&Gvr::DEVICE_TAINT_RULES, json!({"metadata": {"name": "drain"}, "spec": spec})).await;
    cluster.until_list(&Gvr::PODS, <[Value]>::is_empty).await;
    assert_eq!(cluster.get(&Gvr::RESOURCE_CLAIMS, name).await["status"]["reservedFor"], consumers);
    cluster.delete(&Gvr::POD_GROUPS, "g", json!({})).await;
    cluster.until(&Gvr::RESOURCE_CLAIMS, name, |claim| claim["status"]["reservedFor"].is_null()).await;
}
