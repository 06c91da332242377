//! The time to live of Events.

use super::*;

const CORE: &str = "/api/v1/namespaces/default/events";
const EVENTS: &str = "/apis/events.k8s.io/v1/namespaces/default/events";

/// A cluster with an Event. A time to live below 20 seconds gives each write a lease of its own.
async fn with_event(seconds: u64) -> Cluster {
    let config = Config { event_ttl: Duration::from_secs(seconds), ..Config::without_controllers() };
    let cluster = Cluster::with(config).await;
    cluster.post(CORE, json!({"metadata": {"name": "e"}, "involvedObject": {"namespace": "default"}})).await.ok();
    cluster
}

async fn lease(cluster: &Cluster) -> i64 {
    cluster.store.get("/registry/events/default/e".into()).await.unwrap().object.expect("the Event").lease
}

#[tokio::test]
async fn each_change_of_an_event_outlives_its_earlier_expiry() {
    let cluster = with_event(10).await;
    let mut before = lease(&cluster).await;
    let mut assert_renewed = async |reply: Reply, how: &str| {
        reply.ok();
        let now = lease(&cluster).await;
        assert!(now != 0 && now != before, "{how}");
        cluster.store.expire_lease(std::mem::replace(&mut before, now));
    };

    for (group, events) in [("core", CORE), ("events", EVENTS)] {
        let path = format!("{events}/e");
        let labels = |how: &str| json!({format!("{group}-{how}"): "yes"});
        assert_renewed(cluster.merge(&path, json!({"metadata": {"labels": labels("patch")}})).await, "patch").await;

        let mut event = cluster.get(&path).await.ok();
        event["metadata"]["labels"] = labels("put");
        assert_renewed(cluster.put(&path, event.clone()).await, "put").await;

        let metadata = json!({"name": "e", "labels": labels("apply"), "finalizers": ["example.com/keep"]});
        let applied = json!({"apiVersion": event["apiVersion"], "kind": "Event", "metadata": metadata}).to_string();
        let path = format!("{path}?fieldManager={group}");
        assert_renewed(cluster.send(Method::PATCH, &path, "application/apply-patch+yaml", applied).await, "apply")
            .await;
    }
    assert_renewed(cluster.delete(&format!("{CORE}/e"), json!({})).await, "deletion with a finalizer").await;
}

#[tokio::test]
async fn a_dry_run_and_an_update_without_a_change_keep_the_expiry() {
    let cluster = with_event(10).await;
    let first = lease(&cluster).await;
    cluster.merge(&format!("{CORE}/e?dryRun=All"), json!({"count": 2})).await.ok();
    cluster.merge(&format!("{CORE}/e"), json!({})).await.ok();
    assert_eq!(lease(&cluster).await, first);
}

#[tokio::test]
async fn events_with_a_time_to_live_of_zero_stay() {
    assert_eq!(lease(&with_event(0).await).await, 0);
}
