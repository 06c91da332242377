//! Priority and Fairness.

use std::task::Poll;

use super::*;

const FLOW_CONTROL: &str = "/apis/flowcontrol.apiserver.k8s.io/v1";
const LEVEL: &str = "x-kubernetes-pf-prioritylevel-uid";

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_flood_of_one_user_is_queued_and_refused_while_others_are_served() {
    // A read at a future version keeps its seat for seconds.
    let cluster = Cluster::with(Config { max_reads: 1, max_writes: 1, ..Config::without_controllers() }).await;
    let rule = json!({"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get"]});
    let tenant = user_with(&cluster, "tenant", rule).await;
    let read = || {
        let request = Request::get(format!("{MAPS}/a?resourceVersion=99999999")).body(Bytes::new()).unwrap();
        Box::pin(cluster.gateway.handle(&tenant, request))
    };
    // Each request is polled once, so none of them ends.
    let mut open = Vec::new();
    let refused = loop {
        let mut request = read();
        match futures_util::poll!(tokio::task::unconstrained(&mut request)) {
            Poll::Ready(response) => break response,
            Poll::Pending => open.push(request),
        }
        assert!(open.len() < 400, "a flow has 6 queues of 50 requests");
    };
    assert!(refused.status() == 429 && refused.headers().contains_key("retry-after") && open.len() > 300);
    let level = cluster.get(&format!("{FLOW_CONTROL}/prioritylevelconfigurations/global-default")).await.ok();
    assert_eq!(refused.headers()[LEVEL], level["metadata"]["uid"].as_str().unwrap());
    let node = User::new("system:node:n", &["system:nodes", "system:authenticated"]);
    let lease = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n";
    assert_eq!(cluster.call_as(&node, Method::GET, lease, "").await.code, 404);
    let metrics = String::from_utf8(cluster.get("/metrics").await.text.to_vec()).unwrap();
    let rejected = r#"rejected_requests_total{flow_schema="global-default",priority_level="global-default","#;
    assert!(metrics.contains(rejected) && metrics.contains("apiserver_request_terminations_total{code=\"429\""));
    let table = cluster.get("/debug/api_priority_and_fairness/dump_requests").await.text;
    assert_eq!(String::from_utf8_lossy(&table).matches(" tenant,").count(), open.len());
    drop(open);
    assert_eq!(cluster.call_as(&tenant, Method::GET, &format!("{MAPS}/a"), "").await.code, 404);
}

#[tokio::test]
async fn a_schema_dangles_until_its_level_exists() {
    let cluster = Cluster::new().await;
    let paths = json!([{"verbs": ["*"], "nonResourceURLs": ["*"]}]);
    let rules = json!([{"subjects": [{"kind": "User", "user": {"name": "ada"}}], "nonResourceRules": paths}]);
    let spec = json!({"priorityLevelConfiguration": {"name": "own"}, "rules": rules});
    cluster.post(&format!("{FLOW_CONTROL}/flowschemas"), json!({"metadata": {"name": "own"}, "spec": spec})).await.ok();
    let path = format!("{FLOW_CONTROL}/flowschemas/own");
    poll::until(async || cluster.get(&path).await.ok()["status"]["conditions"][0]["reason"] == "NotFound").await;
    let spec = json!({"type": "Limited", "limited": {"limitResponse": {"type": "Reject"}}});
    let levels = format!("{FLOW_CONTROL}/prioritylevelconfigurations");
    let level = cluster.post(&levels, json!({"metadata": {"name": "own"}, "spec": spec})).await.ok();
    poll::until(async || cluster.get(&path).await.ok()["status"]["conditions"][0]["reason"] == "Found").await;
    let ada = User::new("ada", &["system:authenticated"]);
    let uid = level["metadata"]["uid"].as_str().unwrap();
    poll::until(async || cluster.call_as(&ada, Method::GET, "/version", "").await.headers[LEVEL] == uid).await;
}
