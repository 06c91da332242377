//! What monitoring sees of a request: its id, and the size of its response.

use super::*;

#[tokio::test]
async fn each_response_has_an_id_without_an_audit_policy() {
    let cluster = Cluster::new().await;
    let found = cluster.get(MAPS).await;
    let missing = cluster.get(&format!("{MAPS}/missing")).await;
    for reply in [&found, &missing] {
        assert!(reply.headers["audit-id"].to_str().unwrap().parse::<uuid::Uuid>().is_ok());
    }
    assert_ne!(found.headers["audit-id"], missing.headers["audit-id"]);

    let named = cluster.with_headers(&admin(), MAPS, &[("audit-id", "mine")]).await;
    assert_eq!(named.headers.get_all("audit-id").iter().collect::<Vec<_>>(), ["mine"]);
}

/// The sum of the sizes of the responses about Secrets; `None` if there were none.
async fn sent(cluster: &Cluster, verb: &str, scope: &str) -> Option<usize> {
    let page = String::from_utf8(cluster.get("/metrics").await.text.to_vec()).unwrap();
    let labels = format!(r#"group="",resource="secrets",scope="{scope}",subresource="",verb="{verb}",version="v1""#);
    let series = format!(r#"apiserver_response_sizes_sum{{component="apiserver",{labels}}} "#);
    page.lines().find_map(|line| line.strip_prefix(&series)).map(|sum| sum.parse::<f64>().unwrap() as usize)
}

#[tokio::test]
async fn the_sizes_of_reads_are_counted_and_those_of_streams_at_their_end() {
    let cluster = Cluster::new().await;
    for name in ["a", "b", "c"] {
        cluster.post(SECRETS, json!({"metadata": {"name": name}, "data": {"a": "A".repeat(200_000)}})).await.ok();
    }
    assert_eq!(sent(&cluster, "POST", "resource").await, None);

    let one = cluster.get(&format!("{SECRETS}/a")).await.text.len();
    assert_eq!(sent(&cluster, "GET", "resource").await, Some(one));

    let all = cluster.get(SECRETS).await.text.len();
    assert_eq!(sent(&cluster, "LIST", "namespace").await, Some(all));

    let mut watch = cluster.watch(&format!("{SECRETS}?watch=1")).await;
    watch.next().await.unwrap();
    assert_eq!(sent(&cluster, "WATCH", "namespace").await, None);
    drop(watch);
    assert!(sent(&cluster, "WATCH", "namespace").await.is_some_and(|size| size > one));
}

#[tokio::test]
async fn a_deprecated_api_is_reported_with_the_labels_of_kubernetes() {
    let cluster = Cluster::new().await;
    cluster.get("/api/v1/namespaces/default/endpoints").await.ok();

    let page = String::from_utf8(cluster.get("/metrics").await.text.to_vec()).unwrap();
    let labels = r#"group="",removed_release="",resource="endpoints",subresource="",version="v1""#;
    assert!(page.contains(&format!("apiserver_requested_deprecated_apis{{{labels}}} 1\n")), "{page}");
}
