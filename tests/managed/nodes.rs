//! The nodes of an AKS cluster: their size limits their disks, they are repaired, and their pods can have IPv6.

use http::Method;
use kelson_wire::kube::Gvr;
use serde_json::{Value, json};

use super::time::{advance, field, words};
use super::{CHANGE, Region, path_of};
use crate::kubectl::Kubectl;
use crate::poll;

/// A region with the cluster `c`, whose only node takes four disks and no premium one.
fn start() -> Option<(Region, Kubectl)> {
    let region = Region::start(&[]);
    let api = region.api();
    api.call(Method::PUT, "/resourceGroups/default", json!({"location": "westus2"}));
    let pool = json!({"name": "a", "vmSize": "Standard_D2_v3", "availabilityZones": ["2"], "tags": {"kelson-distro": "flatcar"}});
    api.call(Method::PUT, &path_of("c"), json!({"properties": {"agentPoolProfiles": [pool]}}));
    api.settled(&path_of("c"));
    let kubectl = Kubectl::new(&region.credentials("c"))?;
    Some((region, kubectl))
}

fn create_pod(region: &Region, name: &str, class: &str, disks: usize) {
    let claim = json!({"accessModes": ["ReadWriteOnce"], "storageClassName": class, "resources": {"requests": {"storage": "1Ti"}}});
    let volume = |at| json!({"name": format!("d{at}"), "ephemeral": {"volumeClaimTemplate": {"spec": claim}}});
    let mount = |at| json!({"name": format!("d{at}"), "mountPath": format!("/{at}")});
    let container = json!({"name": "c", "image": "nginx", "volumeMounts": Value::from_iter((0..disks).map(mount))});
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
        "spec": {"containers": [container], "volumes": Value::from_iter((0..disks).map(volume))},
    });
    let api = region.api();
    let client = region.client("c");
    poll::until("the pod is created", CHANGE, || {
        api.runtime.block_on(client.create::<Value>(&Gvr::PODS, "default", &pod))
    });
}

#[track_caller]
fn wait_for(kubectl: &Kubectl, objects: &str, path: &str, text: &str) {
    poll::until(text, CHANGE, || {
        let found = field(kubectl, objects, path);
        if found.contains(text) { Ok(()) } else { Err(found) }
    });
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn the_size_of_a_node_decides_its_disks() {
    let Some((region, kubectl)) = start() else { return };
    create_pod(&region, "three", "managed-csi", 3);
    create_pod(&region, "premium", "managed-csi-premium", 1);
    wait_for(&kubectl, "pod three", ".status.phase", "Running");
    wait_for(&kubectl, "events", "..message", "takes no disks of the type Premium_LRS");
    assert!(field(&kubectl, "pv", "..nodeAffinity").contains("westus2-2"));

    create_pod(&region, "fifth", "managed-csi", 1);
    wait_for(&kubectl, "pod fifth", "..message", "exceed max volume count");
    kubectl.ok(&words("delete pod premium --now"));
    wait_for(&kubectl, "pod fifth", ".status.phase", "Running");
    poll::until("the disks are billed", CHANGE, || {
        let cost = region.run(&words("cost --forecast"));
        if cost.contains("StandardSSD_LRS E30") { Ok(()) } else { Err(cost) }
    });
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_lost_node_is_rebooted_after_five_minutes() {
    let Some((region, kubectl)) = start() else { return };
    assert!(field(&kubectl, "nodes", "..osImage").starts_with("Flatcar"));
    let readiness = || field(&kubectl, "nodes", r#"..conditions[?(@.type=="Ready")].status"#);
    kubectl.ok(&words("annotate nodes --all sim.kelson.dev/chaos=lost"));
    advance(&region, "4m");
    assert_eq!(readiness(), "Unknown");

    advance(&region, "20m");
    assert_eq!(readiness(), "True");
    let reasons = field(&kubectl, "events --field-selector source=aks-auto-repair --sort-by .reason", "..reason");
    assert_eq!(reasons, "NodeRebootEnd NodeRebootStart");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_cluster_that_becomes_dual_stack_has_ipv6_services_and_endpoints() {
    let Some((region, kubectl)) = start() else { return };
    kubectl.ok(&words("create deployment web --image nginx"));
    let api = region.api();
    api.call(Method::PUT, &path_of("c"), json!({"properties": {"networkProfile": {"ipFamilies": ["IPv4", "IPv6"]}}}));
    api.settled(&path_of("c"));

    kubectl.ok(&words(r#"expose deployment web --port 80 --overrides {"spec":{"ipFamilies":["IPv6"]}}"#));
    assert!(field(&kubectl, "service web", ".spec.clusterIP").starts_with("fd12:3456:789a:1:"));
    assert!(field(&kubectl, "nodes", "..podCIDRs").contains("/120"));
    wait_for(&kubectl, "endpointslices", "..addresses", "fd12:3456:789a::");
}
