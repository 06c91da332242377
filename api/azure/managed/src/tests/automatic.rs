use super::*;

async fn create_automatic(api: &Api, properties: Value) -> Value {
    api.change("PUT", "", json!({"sku": {"name": "Automatic"}, "properties": properties})).await
}

#[tokio::test]
async fn an_automatic_cluster_keeps_its_presets_and_hides_its_system_pool() {
    let api = Api::start().await;
    let cluster = create_automatic(&api, json!({})).await;
    assert_eq!(
        (&cluster["sku"]["tier"], &cluster["properties"]["agentPoolProfiles"]),
        (&json!("Standard"), &json!([]))
    );
    assert_eq!(api.host.0.lock().nodes.len(), 3);
    let policy = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/aks-baseline";
    assert!(api.host.0.lock().objects.contains_key(policy));
    let month = &crate::region::clock::now_text()[..7];
    assert!(!api.region.invoice(month, true).unwrap().to_string().contains("hostedpool"));

    let pool = format!("{CLUSTER}/agentPools/hostedpool");
    let address = "/resourceGroups/MC_g_c_eastus/providers/Microsoft.Network/publicIPAddresses/a";
    for (method, path, body, expected) in [
        ("PUT", CLUSTER, json!({"properties": {"disableLocalAccounts": false}}), "400 InvalidParameter"),
        ("PUT", CLUSTER, json!({"sku": {"name": "Base"}}), "400 InvalidParameter"),
        ("PUT", CLUSTER, json!({"sku": {"tier": "Free"}}), "400 InvalidParameter"),
        ("PUT", &pool, json!({}), "400 OperationNotAllowed"),
        ("DELETE", &pool, Value::Null, "404 ResourceNotFound"),
        ("POST", &format!("{CLUSTER}/stop"), Value::Null, "400 OperationNotAllowed"),
        ("POST", &format!("{CLUSTER}/listClusterAdminCredential"), Value::Null, "400 BadRequest"),
        ("PUT", address, json!({}), "403 DenyAssignmentAuthorizationFailed"),
        ("DELETE", "/resourceGroups/MC_g_c_eastus", Value::Null, "403 DenyAssignmentAuthorizationFailed"),
    ] {
        assert_eq!(api.code(method, path, body).await, expected, "{method} {path}");
    }
    api.host.0.lock().objects.insert("/metrics".into(), json!({}));
    api.change("PUT", "", json!({"properties": {"kubernetesVersion": "1.36"}})).await;
    assert!(api.host.0.lock().nodes.iter().all(|node| node.version.starts_with("1.36")));
}

#[tokio::test]
async fn pending_pods_get_nodes_of_a_size_that_holds_them() {
    let api = Api::start().await;
    for (name, cpu) in [("a", "5"), ("b", "5"), ("huge", "900")] {
        let pod = json!({
            "metadata": {"name": name, "namespace": "n", "uid": name},
            "spec": {"containers": [{"resources": {"requests": {"cpu": cpu}}}]},
            "status": {"conditions": [{"type": "PodScheduled", "reason": "Unschedulable"}]},
        });
        api.host.0.lock().objects.insert(format!("/api/v1/namespaces/n/pods/{name}"), pod);
    }
    create_automatic(&api, json!({"autoScalerProfile": {"scan-interval": "1s"}})).await;
    let node = until("a provisioned node", async || {
        api.host.0.lock().nodes.iter().find(|node| node.labels.contains_key("karpenter.sh/nodepool")).cloned()
    });
    let size = node.await.size;
    assert!(size.name.starts_with("Standard_D") && (8..=16).contains(&size.vcpus), "{size:?}");
    assert_eq!(api.get(&format!("{CLUSTER}/agentPools")).await["value"], json!([]));
}
