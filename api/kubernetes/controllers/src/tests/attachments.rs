//! CSI migration, and the attachments that must stay.

use super::stale_caches::{context, list, refresh};
use super::storage::claim;
use super::*;
use crate::storage::{Attachments, StorageInformers};
use crate::view::CsiId;

/// Volume sources, each with what kube-controller-manager 1.34 wrote for it. Those with `metadata` were
/// PersistentVolumes, and the others inline volumes. Line N, counted from 0, has the names `vN` and `node-N`.
const RECORDED: &str = include_str!("../../testdata/in-tree-volumes.txt");
const EBS: CsiId<'static> = CsiId { driver: "ebs.csi.aws.com", handle: "vol-1" };

fn ebs() -> Value {
    json!({"awsElasticBlockStore": {"volumeID": EBS.handle}})
}

async fn add_node(client: &Client, name: &str, status: Value) {
    create(client, &Gvr::NODES, json!({"metadata": {"name": name}, "status": status})).await;
}

/// Creates a claim and its volume, both with this name. Returns the source with which a pod uses them.
async fn add_volume(client: &Client, name: &str, mut metadata: Value, mut spec: Value) -> Value {
    let mut claim = claim(name, "legacy");
    claim["spec"]["volumeName"] = json!(name);
    create(client, &Gvr::VOLUME_CLAIMS, claim).await;
    metadata["name"] = json!(name);
    spec["capacity"] = json!({"storage": "1Gi"});
    spec["accessModes"] = json!(["ReadWriteOnce"]);
    spec["claimRef"] = json!({"namespace": "default", "name": name});
    create(client, &Gvr::VOLUMES, json!({"metadata": metadata, "spec": spec})).await;
    json!({"persistentVolumeClaim": {"claimName": name}})
}

async fn add_pod(client: &Client, name: &str, node: &str, mut volume: Value) {
    volume["name"] = json!("data");
    let spec = json!({"nodeName": node, "containers": [{"name": "c", "image": "i"}], "volumes": [volume]});
    create(client, &Gvr::PODS, json!({"metadata": {"name": name}, "spec": spec})).await;
}

async fn set_status(client: &Client, gvr: &Gvr, name: &str, status: Value) {
    client.patch_status(gvr, "", name, PatchKind::Merge, &json!({"status": status})).await.unwrap();
}

/// Attaches [`EBS`] to a node, as an earlier controller and the driver have done.
async fn add_attachment(client: &Client, node: &str, source: Value) {
    let name = EBS.attachment_name(node);
    let spec = json!({"attacher": EBS.driver, "nodeName": node, "source": source});
    create(client, &Gvr::VOLUME_ATTACHMENTS, json!({"metadata": {"name": name}, "spec": spec})).await;
    set_status(client, &Gvr::VOLUME_ATTACHMENTS, &name, json!({"attached": true})).await;
}

fn mounted() -> Value {
    json!({"volumesAttached": [{"name": EBS.unique_name(), "devicePath": ""}], "volumesInUse": [EBS.unique_name()]})
}

/// Waits until an Event of a pod says that another node has its disk.
async fn until_blocked(cluster: &Cluster, pod: &str) {
    let is_refusal = |event: &Value| event["reason"] == "FailedAttachVolume" && event["involvedObject"]["name"] == pod;
    cluster.until_list(&Gvr::EVENTS, |events| events.iter().any(is_refusal)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_tree_volumes_are_attached_as_by_kube_controller_manager() {
    let cluster = roles::cluster("attachdetach").await;
    let client = &cluster.client;
    cluster.delete(&Gvr::NODES, "node-0", json!({})).await;
    for (number, line) in RECORDED.lines().enumerate() {
        let case: Value = serde_json::from_str(line).unwrap();
        let name = format!("v{number}");
        let node = format!("node-{number}");
        add_node(client, &node, json!({})).await;
        let mut source = case["source"].clone();
        if case["metadata"].is_object() {
            source = add_volume(client, &name, case["metadata"].clone(), source).await;
        }
        add_pod(client, &name, &node, source).await;
        if let Some(attachment) = case["attachment"]["name"].as_str() {
            let created = cluster.until(&Gvr::VOLUME_ATTACHMENTS, attachment, Value::is_object).await;
            assert_eq!(created["spec"], case["attachment"]["spec"]);
            set_status(client, &Gvr::VOLUME_ATTACHMENTS, attachment, json!({"attached": true})).await;
        }
        cluster.until(&Gvr::NODES, &node, |node| node["status"]["volumesAttached"] == case["volumesAttached"]).await;
        cluster.delete(&Gvr::PODS, &name, json!({})).await;
    }
    cluster.until_list(&Gvr::VOLUME_ATTACHMENTS, <[Value]>::is_empty).await;
    cluster.until_list(&Gvr::NODES, |nodes| nodes.iter().all(|node| node["status"]["volumesAttached"].is_null())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mounted_disk_moves_only_after_it_is_unmounted_however_its_attachment_names_it() {
    let inline = json!({"accessModes": ["ReadWriteOnce"], "csi": {"driver": EBS.driver, "volumeHandle": EBS.handle}});
    let named = |volume: &str| json!({"persistentVolumeName": volume});
    for source in [named("data"), named("deleted"), json!({"inlineVolumeSpec": inline})] {
        let client = api_server().await;
        add_node(&client, "old", mounted()).await;
        add_node(&client, "new", json!({})).await;
        add_attachment(&client, "old", source).await;
        add_pod(&client, "next", "new", add_volume(&client, "data", json!({}), ebs()).await).await;
        let cluster = Cluster::on(client, 0, Config::default()).await;
        until_blocked(&cluster, "next").await;
        let is_only_on = |all: &[Value], node: &str| all.len() == 1 && all[0]["spec"]["nodeName"] == node;
        assert!(is_only_on(&cluster.list(&Gvr::VOLUME_ATTACHMENTS).await, "old"));
        assert_eq!(cluster.get(&Gvr::NODES, "old").await["status"]["volumesAttached"], mounted()["volumesAttached"]);

        set_status(&cluster.client, &Gvr::NODES, "old", json!({"volumesInUse": null})).await;
        cluster.until_list(&Gvr::VOLUME_ATTACHMENTS, |all| is_only_on(all, "new")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exclusive_iscsi_volume_moves_between_nodes_and_other_plugins_keep_their_entries() {
    let cluster = Cluster::start(0).await;
    let client = &cluster.client;
    let flex = json!([{"name": "flexvolume-example.com/disk/data", "devicePath": "/dev/sdb"}]);
    add_node(client, "old", json!({"volumesAttached": flex})).await;
    add_node(client, "new", json!({})).await;
    let iscsi = json!({"iscsi": {"targetPortal": "192.0.2.1", "iqn": "iqn.2001-04.com.example:data", "lun": 1}});
    let source = add_volume(client, "data", json!({}), iscsi).await;
    add_pod(client, "first", "old", source.clone()).await;
    cluster.until(&Gvr::NODES, "old", |node| node["status"]["volumesAttached"][1].is_object()).await;
    add_pod(client, "second", "new", source).await;
    until_blocked(&cluster, "second").await;

    cluster.delete(&Gvr::PODS, "first", json!({})).await;
    cluster.until(&Gvr::NODES, "new", |node| node["status"]["volumesAttached"][0].is_object()).await;
    assert_eq!(cluster.get(&Gvr::NODES, "old").await["status"]["volumesAttached"], flex);
}

/// Runs the controller once for [`EBS`] with current caches. Returns the number of attachments.
async fn attachments_after_run(storage: &StorageInformers, controller: &Attachments) -> usize {
    let client = &storage.context.client;
    refresh(client, &Gvr::NODES, &storage.context.nodes).await;
    refresh(client, &Gvr::PODS, &storage.context.pods).await;
    refresh(client, &Gvr::VOLUMES, &storage.volumes).await;
    refresh(client, &Gvr::VOLUME_ATTACHMENTS, &storage.attachments).await;
    controller.sync(&EBS.unique_name()).await.unwrap();
    list(client, &Gvr::VOLUME_ATTACHMENTS).await.len()
}

#[tokio::test]
async fn a_pod_keeps_its_disk_if_its_claim_is_not_in_the_cache() {
    let storage = StorageInformers::new(&context().await);
    let controller = Attachments::new(&storage);
    let client = &storage.context.client;
    add_node(client, "worker", json!({})).await;
    add_pod(client, "db", "worker", add_volume(client, "data", json!({}), ebs()).await).await;
    add_attachment(client, "worker", json!({"persistentVolumeName": "data"})).await;
    assert_eq!(attachments_after_run(&storage, &controller).await, 1);
}

#[tokio::test]
async fn deleting_a_node_does_not_detach_its_mounted_disk_at_once() {
    let storage = StorageInformers::new(&context().await);
    let controller = Attachments::new(&storage);
    let client = &storage.context.client;
    add_node(client, "worker", mounted()).await;
    add_volume(client, "data", json!({}), ebs()).await;
    add_attachment(client, "worker", json!({"persistentVolumeName": "data"})).await;
    assert_eq!(attachments_after_run(&storage, &controller).await, 1);

    client.delete(&Gvr::NODES, "", "worker", &json!({})).await.unwrap();
    // The cache shows the deletion by the time it has this node.
    add_node(client, "later", json!({})).await;
    assert_eq!(attachments_after_run(&storage, &controller).await, 1);
    add_node(client, "worker", json!({})).await;
    assert_eq!(attachments_after_run(&storage, &controller).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_csi_driver_takes_over_the_expansion_and_deletion_of_an_in_tree_volume() {
    const PLUGIN: &str = "kubernetes.io/aws-ebs";
    let cluster = roles::cluster("persistentvolume-binder,persistentvolume-expander,pvc-protection").await;
    let names_driver = |key: &'static str| move |object: &Value| object["metadata"]["annotations"][key] == EBS.driver;
    let class = json!({"metadata": {"name": "legacy"}, "provisioner": PLUGIN, "allowVolumeExpansion": true});
    cluster.create(&Gvr::STORAGE_CLASSES, class).await;
    cluster.create(&Gvr::VOLUME_CLAIMS, claim("new", "legacy")).await;
    cluster.until(&Gvr::VOLUME_CLAIMS, "new", names_driver("volume.kubernetes.io/storage-provisioner")).await;

    let metadata = json!({
        "annotations": {"pv.kubernetes.io/provisioned-by": PLUGIN},
        "finalizers": ["kubernetes.io/pv-controller", "kubernetes.io/pv-protection"],
    });
    let mut spec = ebs();
    spec["persistentVolumeReclaimPolicy"] = json!("Delete");
    add_volume(&cluster.client, "old", metadata, spec).await;
    cluster.until(&Gvr::VOLUME_CLAIMS, "old", |claim| claim["status"]["phase"] == "Bound").await;
    let larger = json!({
        "metadata": {"annotations": {"volume.beta.kubernetes.io/storage-provisioner": PLUGIN}},
        "spec": {"resources": {"requests": {"storage": "2Gi"}}},
    });
    cluster.patch(&Gvr::VOLUME_CLAIMS, "old", larger).await;
    cluster.until(&Gvr::VOLUME_CLAIMS, "old", names_driver("volume.kubernetes.io/storage-resizer")).await;
    cluster.until(&Gvr::VOLUME_CLAIMS, "old", names_driver("pv.kubernetes.io/migrated-to")).await;

    cluster.delete(&Gvr::VOLUME_CLAIMS, "old", json!({})).await;
    let volume = cluster.until(&Gvr::VOLUMES, "old", |volume| volume["status"]["phase"] == "Released").await;
    assert!(names_driver("pv.kubernetes.io/migrated-to")(&volume));
    assert_eq!(volume["metadata"]["finalizers"], json!(["kubernetes.io/pv-protection"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn from_1_35_a_disk_on_another_node_is_a_wait_and_no_error() {
    for (minor, title) in [(34, "Multi-Attach error"), (35, "Waiting for detach")] {
        let client = api_server().await;
        add_node(&client, "old", mounted()).await;
        add_node(&client, "new", json!({})).await;
        add_attachment(&client, "old", json!({"persistentVolumeName": "data"})).await;
        add_pod(&client, "next", "new", add_volume(&client, "data", json!({}), ebs()).await).await;
        let config = Config { controllers: vec!["attachdetach".into()], ..Config::default() };
        let cluster = Cluster::with_features(client, 0, config, Features::new(minor, |_| false)).await;
        let has_title = |event: &Value| event["message"].as_str().is_some_and(|text| text.starts_with(title));
        cluster.until_list(&Gvr::EVENTS, |events| events.iter().any(has_title)).await;
    }
}
