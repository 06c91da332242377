//! What depends on the version or the pool of a node, and the features of recent versions.

use std::sync::Arc;

use kelson_wire::kube::Gvr;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::gateway::{Cluster, quick};
use super::guesses::shows;
use super::poll;
use crate::{CATALOGUE, KUBELET_GATES, NodeClass, Simulator};

const NODE: &str = "node-00000";

#[tokio::test]
async fn sysctls_and_declared_features_follow_the_version_and_the_pool() {
    let cluster = Cluster::new().await;
    let (simulator, handle) = Simulator::new(cluster.client.clone(), quick(1)).await.unwrap();
    let simulator = simulator.with_gates(|minor, _| minor >= 36).with_kubelet_version("1.35.2");
    handle.allow_sysctls("tuned", vec!["kernel.msg*".into(), "net/core/somaxconn".into()]);
    let class = NodeClass { pool: "tuned".into(), ..NodeClass::default() };
    handle.create_node("new", &CATALOGUE[0], Arc::new(class), "").unwrap();
    let _running = AbortOnDropHandle::new(tokio::spawn(simulator.run(CancellationToken::new())));

    for (name, features) in [(NODE, json!(null)), ("new", json!(KUBELET_GATES[1..]))] {
        let node: Value = poll::until(name, async || {
            cluster.client.get(&Gvr::NODES, "", name).await.map_err(|error| error.to_string())
        })
        .await;
        assert_eq!(node["status"]["declaredFeatures"], features);
    }
    let cases = [
        ("new", "kernel.msgmax", "Running"),
        ("new", "net.core.somaxconn", "Running"),
        ("new", "net.ipv4.tcp_notsent_lowat", "Running"),
        ("new", "kernel.sem", "SysctlForbidden"),
        (NODE, "kernel.msgmax", "SysctlForbidden"),
        (NODE, "net.ipv4.tcp_notsent_lowat", "SysctlForbidden"),
    ];
    for (at, (node, sysctl, expected)) in cases.into_iter().enumerate() {
        let name = format!("p{at}");
        let context = json!({"sysctls": [{"name": sysctl, "value": "1"}]});
        cluster
            .pod(&name, node, json!({"securityContext": context, "containers": [{"name": "c", "image": "nginx"}]}))
            .await;
        shows(&cluster, &name, expected).await;
    }
}

#[tokio::test]
async fn a_rule_restarts_its_container_or_all_of_them() {
    let cluster = Cluster::new().await;
    let (_, end) = cluster.simulate(quick(1)).await;
    for (name, action, operator, phase, restarts) in [
        ("one", "Restart", "In", "Succeeded", [0, 1]),
        ("all", "RestartAllContainers", "In", "Succeeded", [1, 1]),
        ("none", "Restart", "NotIn", "Failed", [0, 0]),
    ] {
        let container = json!({
            "name": "c", "image": "busybox", "volumeMounts": [{"name": "v", "mountPath": "/v"}],
            "command": ["sh", "-c", "if test -f /v/ran; then exit 0; fi; touch /v/ran; exit 42"],
            "restartPolicy": "Never",
            "restartPolicyRules": [{"action": action, "exitCodes": {"operator": operator, "values": [42]}}],
        });
        let spec = json!({
            "restartPolicy": "Never", "containers": [container], "volumes": [{"name": "v"}],
            "initContainers": [{"name": "i", "image": "busybox"}],
        });
        cluster.pod(name, NODE, spec).await;
        let pod = cluster.wait(name, phase, |pod| pod["status"]["phase"] == phase).await;
        let counts = ["initContainerStatuses", "containerStatuses"].map(|list| &pod["status"][list][0]["restartCount"]);
        assert_eq!(json!(counts), json!(restarts), "{name}");
    }
    end().await;
}

#[tokio::test]
async fn a_pod_waits_for_its_trust_bundles() {
    let cluster = Cluster::new().await;
    let (_, end) = cluster.simulate(quick(1)).await;
    let by_label = |value: &str| json!({"signerName": "a.example/b", "labelSelector": {"matchLabels": {"k": value}}});
    for (name, mut source, before) in [
        ("optional", json!({"name": "missing", "optional": true}), "Succeeded"),
        ("other", by_label("w"), "ContainerCreating"),
        ("named", json!({"name": "a.example:b:c"}), "ContainerCreating"),
        ("selected", by_label("v"), "ContainerCreating"),
    ] {
        source["path"] = json!("ca.pem");
        let container = json!({
            "name": "c", "image": "busybox", "command": ["sh", "-c", "test -f /v/ca.pem"],
            "volumeMounts": [{"name": "v", "mountPath": "/v"}],
        });
        let volume = json!({"name": "v", "projected": {"sources": [{"clusterTrustBundle": source}]}});
        cluster
            .pod(name, NODE, json!({"restartPolicy": "Never", "containers": [container], "volumes": [volume]}))
            .await;
        shows(&cluster, name, before).await;
    }

    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let pem = params.self_signed(&KeyPair::generate().unwrap()).unwrap().pem();
    let bundle = json!({
        "metadata": {"name": "a.example:b:c", "labels": {"k": "v"}},
        "spec": {"signerName": "a.example/b", "trustBundle": pem},
    });
    let gvr = Gvr { group: "certificates.k8s.io", resource: "clustertrustbundles", ..Gvr::NODES };
    cluster.client.create::<Value>(&gvr, "", &bundle).await.unwrap();
    for (name, after) in [("named", "Succeeded"), ("selected", "Succeeded"), ("other", "ContainerCreating")] {
        shows(&cluster, name, after).await;
    }
    end().await;
}
