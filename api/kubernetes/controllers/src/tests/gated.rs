//! The controllers of features that are off by default.

use kelson_kube::{Feature, FeatureGates, RuntimeConfig};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

use super::*;
use crate::kinds::{STORAGE_MIGRATIONS, TRUST_BUNDLES};

#[tokio::test]
async fn the_root_authority_is_published_and_migrations_end() {
    let features =
        FeatureGates::DEFAULT.with(Feature::ClusterTrustBundle, true).with(Feature::StorageVersionMigrator, true);
    let runtime_config = RuntimeConfig::parse(&[("api/beta".into(), "true".into())].into()).unwrap();
    let served = kelson_kube::Config { features, runtime_config, ..kelson_kube::Config::without_controllers() };
    let gateway = Gateway::start(Arc::new(ModelStore::new()), served).await.unwrap();
    let client = Client::new(gateway.transport(User::new("admin", &["system:masters"])), "test");
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let [pem, stale] = [(); 2].map(|()| params.self_signed(&KeyPair::generate().unwrap()).unwrap().pem());
    let spec = json!({"signerName": "kubernetes.io/kube-apiserver-serving", "trustBundle": stale});
    let old = json!({"metadata": {"name": "kubernetes.io:kube-apiserver-serving:old"}, "spec": spec});
    client.create::<IgnoredAny>(&TRUST_BUNDLES, "", &old).await.unwrap();
    let controllers =
        ["svm", "kube-apiserver-serving-clustertrustbundle-publisher-controller"].map(String::from).into();
    let root_ca_pem = pem.clone();
    let cluster_trust_bundle = true;
    let storage_version_migrator = true;
    let config =
        Config { controllers, root_ca_pem, cluster_trust_bundle, storage_version_migrator, ..Config::default() };
    let cluster = Cluster::on(client, 0, config).await;
    cluster.until_list(&TRUST_BUNDLES, |all| all.len() == 1 && all[0]["spec"]["trustBundle"] == pem).await;
    let map = cluster.create(&Gvr::CONFIG_MAPS, json!({"metadata": {"name": "c"}, "data": {"a": "b"}})).await;
    for (resource, outcome) in [("configmaps", "Succeeded"), ("componentstatuses", "Failed")] {
        let migration = json!({"metadata": {"name": resource}, "spec": {"resource": {"resource": resource}}});
        cluster.client.create::<IgnoredAny>(&STORAGE_MIGRATIONS, "", &migration).await.unwrap();
        cluster.until(&STORAGE_MIGRATIONS, resource, |found| found["status"]["conditions"][1]["type"] == outcome).await;
    }
    assert_eq!(cluster.get(&Gvr::CONFIG_MAPS, "c").await, map, "a current object is not changed");
}
