//! What is no order to delete.

use std::fs;

use super::*;

const NOTE: &str = "{apiVersion: v1, kind: ConfigMap, metadata: {name: note}}";
const SHOP: &str = "{apiVersion: v1, kind: Namespace, metadata: {name: shop}}";
const CLAIM: &str = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: db},
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}";
const DEFINITION: &str = "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
    metadata: {name: orders.example.com}, spec: {group: example.com, scope: Namespaced,
    names: {plural: orders, kind: Order},
    versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}";
const ORDERS: Gvr = Gvr { group: "example.com", resource: "orders", kind: "Order", ..Gvr::PODS };

impl Cluster {
    async fn has(&self, resource: &Gvr, key: &str) -> bool {
        let object = self.get(resource, key).await;
        !object.is_null() && object["metadata"]["deletionTimestamp"].is_null()
    }

    async fn apply(&self, folder: &Path, documents: &[&str]) -> Result<(), String> {
        fs::create_dir_all(folder).unwrap();
        fs::write(folder.join("all.yaml"), documents.join("\n---\n")).unwrap();
        self.sync("one", folder).await.map_err(|error| error.to_string())
    }
}

#[tokio::test]
async fn an_accident_of_a_file_or_of_the_folder_deletes_nothing() {
    let accidents: [fn(&Path, &Path) -> std::io::Result<()>; 8] = [
        |_, file| fs::write(file, ""),
        |_, file| fs::write(file, "---\n# Source: chart/note.yaml\n"),
        |_, file| fs::write(file, &NOTE[..20]),
        |_, file| fs::write(file, [0; 64]),
        |_, file| fs::remove_file(file).and_then(|()| std::os::unix::fs::symlink("absent", file)),
        |_, file| fs::remove_file(file).and_then(|()| fs::create_dir(file)),
        |folder, _| fs::remove_dir_all(folder),
        |folder, _| fs::rename(folder, folder.with_extension("away")).and_then(|()| fs::create_dir(folder)),
    ];
    let cluster = Cluster::start().await;
    for (number, accident) in accidents.into_iter().enumerate() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("manifests");
        cluster.apply(&folder, &[NOTE]).await.unwrap();
        cluster.sync("without-files", root.path()).await.unwrap();

        accident(&folder, &folder.join("all.yaml")).unwrap();
        for _run in 0..2 {
            assert!(cluster.sync("one", &folder).await.is_err(), "{number}");
            assert!(cluster.has(&Gvr::CONFIG_MAPS, "note").await, "{number}");
        }
    }
}

#[tokio::test]
async fn a_new_checkout_prunes_beside_a_file_that_was_always_empty() {
    let cluster = Cluster::start().await;
    let root = tempfile::tempdir().unwrap();
    cluster.apply(&root.path().join("first"), &[SHOP, NOTE]).await.unwrap();
    fs::write(root.path().join("empty.yaml"), "").unwrap();
    cluster.apply(root.path(), &[SHOP]).await.unwrap();
    assert!(!cluster.has(&Gvr::CONFIG_MAPS, "note").await);
}

#[tokio::test]
async fn an_object_outlasts_a_short_absence_of_its_file() {
    let cluster = Cluster::start().await;
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    cluster.apply(folder, &[NOTE]).await.unwrap();
    fs::rename(folder.join("all.yaml"), folder.join("all.yaml~")).unwrap();

    let mut grace = GracePeriod::new(Duration::from_secs(3600));
    manifests::sync(&Inventory::new(cluster.admin.clone(), "one"), folder, Vec::new(), &mut grace).await.unwrap();
    assert!(cluster.has(&Gvr::CONFIG_MAPS, "note").await && grace.next_end.is_some());
}

#[tokio::test]
async fn a_file_that_is_cut_between_documents_deletes_no_data() {
    let cluster = Cluster::start().await;
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let owner = NOTE.replace("note", "owner");
    cluster.apply(folder, &[NOTE, SHOP, CLAIM, DEFINITION, &owner]).await.unwrap();
    let order = json!({"apiVersion": "example.com/v1", "kind": "Order", "metadata": {"name": "first"}});
    until(async || cluster.client.create::<Value>(&ORDERS, "shop", &order).await.ok()).await;
    let uid = cluster.get(&Gvr::CONFIG_MAPS, "owner").await["metadata"]["uid"].clone();
    let owners = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid}]);
    cluster.patch(&CLAIMS, "db", json!({"metadata": {"ownerReferences": owners}})).await;

    let message = cluster.apply(folder, &[NOTE]).await.unwrap_err();
    assert_eq!(message.matches("would be deleted with it").count(), 4, "{message}");
    assert!(cluster.has(&Gvr::NAMESPACES, "shop").await && cluster.has(&CLAIMS, "db").await);

    cluster.client.delete(&ORDERS, "shop", "first", &json!({})).await.unwrap();
    cluster.patch(&CLAIMS, "db", json!({"metadata": {"annotations": {"kelson.dev/prune": "true"}}})).await;
    until(async || cluster.sync("one", folder).await.ok()).await;
    assert!(!cluster.has(&Gvr::NAMESPACES, "shop").await && !cluster.has(&CLAIMS, "db").await);
}

#[tokio::test]
async fn the_owner_of_a_namespace_stays() {
    let cluster = Cluster::start().await;
    let folder = tempfile::tempdir().unwrap();
    cluster.apply(folder.path(), &[NOTE, "{apiVersion: v1, kind: Node, metadata: {name: tenant}}"]).await.unwrap();
    let uid = cluster.get(&Gvr::NODES, "tenant").await["metadata"]["uid"].clone();
    let owners = json!([{"apiVersion": "v1", "kind": "Node", "name": "tenant", "uid": uid}]);
    cluster.create(&Gvr::NAMESPACES, json!({"metadata": {"name": "shop", "ownerReferences": owners}})).await;
    assert!(cluster.apply(folder.path(), &[NOTE]).await.unwrap_err().contains("namespaces/shop would be deleted"));
}

#[tokio::test]
async fn no_deletion_is_advised_for_an_object_that_another_server_applies() {
    let cluster = Cluster::start().await;
    let folder = tempfile::tempdir().unwrap();
    cluster.apply(folder.path(), &[NOTE]).await.unwrap();
    cluster.sync("other", folder.path()).await.unwrap();
    cluster.apply(folder.path(), &[]).await.unwrap();
    assert!(cluster.has(&Gvr::CONFIG_MAPS, "note").await);
}

#[tokio::test]
async fn an_object_that_another_client_has_recreated_or_adopted_stays() {
    let cluster = Cluster::start().await;
    let folder = tempfile::tempdir().unwrap();
    let notes = ["recreated", "adopted", "labelled"];
    let documents = notes.map(|name| NOTE.replace("note}", &format!("{name}}}, data: {{a: b}}")));
    cluster.apply(folder.path(), &documents.each_ref().map(String::as_str)).await.unwrap();
    cluster.client.delete(&Gvr::CONFIG_MAPS, "default", "recreated", &json!({})).await.unwrap();
    cluster.create(&Gvr::CONFIG_MAPS, json!({"metadata": {"name": "recreated"}, "data": {"a": "own"}})).await;
    let release = json!({"metadata": {"annotations": {"meta.helm.sh/release-name": "shop"}}});
    cluster.patch(&Gvr::CONFIG_MAPS, "adopted", release).await;
    cluster.patch(&Gvr::CONFIG_MAPS, "labelled", json!({"metadata": {"labels": {"a": "b"}}})).await;

    assert!(cluster.apply(folder.path(), &[SHOP]).await.unwrap_err().contains("manages it now"));
    for name in notes {
        assert_eq!(cluster.has(&Gvr::CONFIG_MAPS, name).await, name != "labelled", "{name}");
    }
}

#[tokio::test]
async fn a_partial_file_changes_nothing() {
    let cluster = Cluster::start().await;
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let first = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: first}\ndata:\n  word: whole\n";
    cluster.apply(folder, &[first, &format!("{NOTE}\n")]).await.unwrap();

    assert!(cluster.apply(folder, &[&first[..first.len() - 2]]).await.unwrap_err().contains("looks truncated"));
    assert_eq!(cluster.get(&Gvr::CONFIG_MAPS, "first").await["data"]["word"], "whole");
    let writer = fs::File::create(folder.join("all.yaml")).unwrap();
    assert!(cluster.apply(folder, &[first]).await.unwrap_err().contains("still being written"));
    assert!(cluster.has(&Gvr::CONFIG_MAPS, "note").await);

    drop(writer);
    let _reader = fs::File::open(folder.join("all.yaml")).unwrap();
    cluster.sync("one", folder).await.unwrap();
    assert!(!cluster.has(&Gvr::CONFIG_MAPS, "note").await);
}
