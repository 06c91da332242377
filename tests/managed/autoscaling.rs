//! The cluster autoscaler: nodes come for pending pods, and go when they are not needed.

use http::Method;
use kelson_wire::kube::{Gvr, ListParams, PatchKind};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::{CHANGE, Region, path_of};
use crate::poll;

#[test]
fn nodes_come_for_pending_pods_and_go_again() {
    let region = Region::start(&[]);
    let api = region.api();
    api.call(Method::PUT, "/resourceGroups/default", json!({"location": "westus2"}));
    let body = json!({"properties": {
        "autoScalerProfile": {
            "scan-interval": "1s", "scale-down-unneeded-time": "1s", "scale-down-delay-after-add": "1s",
            "scale-down-delay-after-delete": "1s",
        },
        "agentPoolProfiles": [
            {"name": "system1", "mode": "System", "count": 1},
            {"name": "work", "mode": "User", "count": 0, "enableAutoScaling": true, "minCount": 0, "maxCount": 3,
                "nodeLabels": {"kind": "work"}},
        ],
    }});
    assert_eq!(api.call(Method::PUT, &path_of("c1"), body).0, 201);
    assert_eq!(api.settled(&path_of("c1"))["properties"]["provisioningState"], "Succeeded");
    let runtime = Runtime::new().expect("a runtime");
    let client = region.client("c1");
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"replicas": 4, "selector": {"matchLabels": {"app": "web"}}, "template": {
            "metadata": {"labels": {"app": "web"}},
            "spec": {"nodeSelector": {"kind": "work"},
                "containers": [{"name": "web", "image": "nginx", "resources": {"requests": {"cpu": "1500m"}}}]},
        }},
    });
    runtime.block_on(client.create::<Value>(&Gvr::DEPLOYMENTS, "default", &deployment)).expect("a deployment");
    let work_nodes = || {
        let params = ListParams { label_selector: "kind=work".into(), ..ListParams::default() };
        runtime.block_on(client.list::<Value>(&Gvr::NODES, "", &params)).map_or(99, |nodes| nodes.items.len())
    };
    // Two pods fit on a node with four cores.
    poll::until("all pods run on two new nodes", CHANGE, || {
        let found = runtime.block_on(client.get::<Value>(&Gvr::DEPLOYMENTS, "default", "web")).unwrap_or_default();
        let seen = (found["status"]["availableReplicas"].as_u64(), work_nodes());
        if seen == (Some(4), 2) { Ok(()) } else { Err(seen) }
    });
    let scaled = json!({"spec": {"replicas": 0}});
    let patched = client.patch::<Value>(&Gvr::DEPLOYMENTS, "default", "web", "", PatchKind::Merge, &scaled);
    runtime.block_on(patched).expect("the deployment is scaled");
    poll::until("the nodes are gone", CHANGE, || if work_nodes() == 0 { Ok(()) } else { Err(work_nodes()) });
    let pool = api.get(&format!("{}/agentPools/work", path_of("c1")));
    assert_eq!(pool["properties"]["count"], 0);
}

/// Creates the cluster `c1` with short delays and the scaled pool `work`, whose properties `pool` completes.
fn create_scaled(region: &Region, mut pool: Value) {
    let api = region.api();
    api.call(Method::PUT, "/resourceGroups/default", json!({"location": "westus2"}));
    pool["name"] = "work".into();
    pool["mode"] = "User".into();
    pool["enableAutoScaling"] = true.into();
    let body = json!({"properties": {
        "autoScalerProfile": {"scan-interval": "1s", "scale-down-unneeded-time": "1s"},
        "agentPoolProfiles": [{"name": "system1", "mode": "System", "count": 1}, pool],
    }});
    assert_eq!(api.call(Method::PUT, &path_of("c1"), body).0, 201);
    assert_eq!(api.settled(&path_of("c1"))["properties"]["provisioningState"], "Succeeded");
}

/// A Deployment or DaemonSet for the pool `work`.
fn workload(kind: &str, name: &str, mut container: Value) -> Value {
    container["name"] = name.into();
    container["image"] = "nginx".into();
    let spec =
        json!({"nodeSelector": {"agentpool": "work"}, "terminationGracePeriodSeconds": 1, "containers": [container]});
    let template = json!({"metadata": {"labels": {"app": name}}, "spec": spec});
    json!({
        "apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name},
        "spec": {"selector": {"matchLabels": {"app": name}}, "template": template},
    })
}

#[test]
fn a_pool_gets_the_nodes_that_its_pods_can_use_and_no_others() {
    let region = Region::start(&[]);
    create_scaled(&region, json!({"count": 0, "minCount": 0, "maxCount": 5, "availabilityZones": ["1", "2", "3"]}));
    let runtime = Runtime::new().expect("a runtime");
    let client = region.client("c1");
    let create =
        |gvr: &Gvr, body: Value| runtime.block_on(client.create::<Value>(gvr, "default", &body)).expect("created");
    let list = |gvr: &Gvr, labels: &str, fields: &str| {
        let params =
            ListParams { label_selector: labels.into(), field_selector: fields.into(), ..ListParams::default() };
        runtime.block_on(client.list::<Value>(gvr, "", &params)).map(|list| list.items).unwrap_or_default()
    };

    create(&Gvr::DAEMON_SETS, workload("DaemonSet", "agent", json!({"resources": {"requests": {"cpu": "1"}}})));
    create(&Gvr::DEPLOYMENTS, workload("Deployment", "large", json!({"resources": {"requests": {"cpu": "3200m"}}})));
    poll::until("the pod that fits beside no agent is reported", CHANGE, || {
        assert!(list(&Gvr::NODES, "agentpool=work", "").is_empty());
        list(&Gvr::EVENTS, "", "reason=NotTriggerScaleUp").pop().ok_or(())
    });

    let container = json!({
        "ports": [{"containerPort": 80, "hostPort": 8080}], "resources": {"requests": {"ephemeral-storage": "10Gi"}},
    });
    let mut web = workload("Deployment", "web", container);
    web["spec"]["replicas"] = 2.into();
    let selector = &mut web["spec"]["template"]["spec"]["nodeSelector"];
    selector["topology.kubernetes.io/zone"] = "westus2-3".into();
    selector["beta.kubernetes.io/os"] = "linux".into();
    create(&Gvr::DEPLOYMENTS, web.clone());
    poll::until("both pods run", CHANGE, || match list(&Gvr::PODS, "app=web", "status.phase=Running").len() {
        2 => Ok(()),
        running => Err(running),
    });
    assert_eq!(list(&Gvr::NODES, "agentpool=work", "").len(), 2);

    let change = json!({"pods": [{"count": 4, "template": web["spec"]["template"]}]});
    let (_, predicted) = region.api().call(Method::POST, &format!("{}/simulate", path_of("c1")), change);
    assert_eq!(
        (&predicted["pools"][1]["nodes"]["then"], &predicted["podsWithoutNode"]),
        (&json!(5), &json!(2)),
        "{predicted}"
    );
}

#[test]
fn a_scale_down_drains_the_node_that_may_go_and_releases_abandoned_ones() {
    let region = Region::start(&[]);
    create_scaled(&region, json!({"count": 2, "minCount": 2, "maxCount": 2}));
    let runtime = Runtime::new().expect("a runtime");
    let client = region.client("c1");
    let list = |gvr: &Gvr, labels: &str| {
        let params = ListParams { label_selector: labels.into(), ..ListParams::default() };
        runtime.block_on(client.list::<Value>(gvr, "", &params)).map(|list| list.items).unwrap_or_default()
    };
    let kept = list(&Gvr::NODES, "agentpool=work")[1]["metadata"]["name"].as_str().expect("a name").to_owned();
    let patch = |patch: Value| {
        runtime.block_on(client.patch::<Value>(&Gvr::NODES, "", &kept, "", PatchKind::Merge, &patch)).expect("patched");
    };
    let await_pod = |what: &str, is_on_kept: bool| {
        poll::until(what, CHANGE, || {
            let pods = list(&Gvr::PODS, "app=web");
            let is_there =
                |pod: &Value| pod["status"]["phase"] == "Running" && (pod["spec"]["nodeName"] == kept) == is_on_kept;
            if pods.iter().any(is_there) { Ok(()) } else { Err(pods.len()) }
        })
    };

    let annotations = json!({"cluster-autoscaler.kubernetes.io/scale-down-disabled": "true"});
    patch(json!({"metadata": {"annotations": annotations}, "spec": {"unschedulable": true}}));
    let web = workload("Deployment", "web", json!({}));
    runtime.block_on(client.create::<Value>(&Gvr::DEPLOYMENTS, "default", &web)).expect("a deployment");
    await_pod("the pod runs on the other node", false);

    // As after a crash during a drain.
    patch(json!({"spec": {"taints": [{"key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule"}]}}));
    let pool = format!("{}/agentPools/work", path_of("c1"));
    assert!(region.api().call(Method::PUT, &pool, json!({"properties": {"minCount": 1}})).0 < 300);
    let last = poll::until("one node is left", CHANGE, || match &list(&Gvr::NODES, "agentpool=work")[..] {
        [node] => Ok(node.clone()),
        nodes => Err(nodes.len()),
    });
    assert_eq!(last["metadata"]["name"], kept);
    await_pod("the pod has moved", true);
}

#[test]
fn a_spot_vm_can_be_evicted_and_others_cannot() {
    let region = Region::start(&[]);
    let api = region.api();
    region.run(&["create", "c1", "--node-count", "1"]);
    let spot = format!("{}/agentPools/spot1", path_of("c1"));
    let body = json!({"properties": {"count": 2, "scaleSetPriority": "Spot"}});
    assert_eq!(api.call(Method::PUT, &spot, body).0, 201);
    api.settled(&path_of("c1"));
    let evict = |pool: &str| {
        let machines = api.get(&format!("{}/agentPools/{pool}/machines", path_of("c1")));
        let name = machines["value"][0]["name"].as_str().expect("a machine").to_owned();
        let vm = format!("/resourceGroups/MC_default_c1_westus2/providers/Microsoft.Compute/virtualMachines/{name}");
        (api.call(Method::POST, &format!("{vm}/simulateEviction"), Value::Null), name)
    };
    let ((status, answer), _) = evict("nodepool1");
    assert_eq!((status, &answer["error"]["code"]), (409, &json!("OperationNotAllowed")));
    let ((status, answer), evicted) = evict("spot1");
    assert_eq!(status, 204, "{answer}");
    let runtime = Runtime::new().expect("a runtime");
    let client = region.client("c1");
    poll::until("the node is gone", CHANGE, || {
        match runtime.block_on(client.get::<Value>(&Gvr::NODES, "", &evicted)) {
            Err(error) if error.is_not_found() => Ok(()),
            _ => Err(()),
        }
    });
    assert_eq!(api.settled(&path_of("c1"))["properties"]["agentPoolProfiles"][1]["count"], 1);
}
