//! What a join token can read through kube-proxy's service account.

use http_body_util::BodyExt;
use kelson_wire::kube::{Https, Transport};

use super::fixture::Fixture;
use super::*;

#[test]
fn a_join_token_sees_only_the_fields_that_nodes_need() {
    let mut cluster = Fixture::start(Machine::new("first"), &[]);
    cluster.server.program = None;
    cluster.server.start(&["--disable=dns"]);
    let metadata = json!({"name": "shop", "labels": {"app": "shop"}, "annotations": {"note": PASSWORD}});
    let ports = json!([{"name": "web", "containerPort": 80, "protocol": "TCP"}]);
    let env = json!([{"name": "LOGIN", "value": PASSWORD}]);
    let container = json!({"name": "app", "image": "app", "args": [PASSWORD], "env": env, "ports": ports});
    let csi = json!({"driver": "example.com", "volumeHandle": "a", "volumeAttributes": {"login": PASSWORD}});
    let volume = json!({"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "csi": csi});
    cluster.create(&Gvr::NODES, json!({"metadata": {"name": "worker"}}));
    cluster
        .create(&Gvr::PODS, json!({"metadata": metadata, "spec": {"nodeName": "worker", "containers": [container]}}));
    cluster.create(&Gvr::NAMESPACES, json!({"metadata": metadata}));
    cluster.create(&Gvr::VOLUMES, json!({"metadata": metadata, "spec": volume}));
    let admin = cluster.server.kubeconfig();
    let status = json!({"phase": "Running", "podIP": "10.112.0.2", "podIPs": [{"ip": "10.112.0.2"}]});
    let running = json!({"metadata": metadata, "status": status});
    assert_eq!(cluster.send(&admin, "PUT", "/api/v1/namespaces/default/pods/shop/status", &running).0, 200);

    let path = "/api/v1/namespaces/kube-system/serviceaccounts/kube-proxy/token";
    let (_, granted) = cluster.send(&cluster.worker(), "POST", path, &json!({"spec": {}}));
    let granted: Value = serde_json::from_str(&granted).expect("JSON");
    let proxy = Kubeconfig { token: granted["status"]["token"].as_str().expect("a token").into(), ..admin.anonymous() };
    let read = async |user: &Kubeconfig, path: &str, accept: &str| {
        let request = http::Request::get(path).header("accept", accept).body("".into()).expect("a request");
        let https = Https::new(user).expect("credentials");
        let body = https.call(request).await.expect("a response").into_body().collect().await.expect("a body");
        String::from_utf8_lossy(&body.to_bytes()).into_owned()
    };

    let mut requests = Vec::new();
    for resource in ["pods", "namespaces", "persistentvolumes"] {
        expect_code(&cluster.runtime, &proxy, &format!("/api/v1/{resource}"), 200);
        for (query, metadata) in [("includeObject=Object", "MetadataList"), ("watch=1&timeoutSeconds=3", "Metadata")] {
            let converted = |kind: &str| format!("application/json;as={kind};g=meta.k8s.io;v=v1");
            let forms = [
                "application/json".into(),
                "application/vnd.kubernetes.protobuf".into(),
                converted("Table"),
                converted(&format!("PartialObject{metadata}")),
            ];
            requests.extend(forms.map(|accept| (format!("/api/v1/{resource}?{query}"), accept)));
        }
    }
    cluster.runtime.block_on(futures_util::future::join_all(requests.iter().map(async |(path, accept)| {
        let (whole, seen) = tokio::join!(read(&admin, path, accept), read(&proxy, path, accept));
        assert!(whole.contains(PASSWORD), "{path} as {accept}: {whole}");
        assert!(seen.contains("shop") && !seen.contains(PASSWORD), "{path} as {accept}: {seen}");
    })));

    let pods: Value = cluster.runtime.block_on(client(&proxy).get_path("/api/v1/pods", &[])).expect("a list");
    let pod = &pods["items"][0];
    assert_eq!(pod["spec"], json!({"nodeName": "worker", "containers": [{"name": "app", "ports": ports}]}));
    assert_eq!((&pod["status"], &pod["metadata"]["labels"]), (&status, &metadata["labels"]));
}
