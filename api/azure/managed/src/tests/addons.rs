//! What the settings of a cluster bring about in it and around it.

use super::*;

const NETWORK: &str = "/resourceGroups/MC_g_c_eastus/providers/Microsoft.Network";
const SERVICES: &str = "/api/v1/namespaces/default/services";

impl Api {
    fn has_object(&self, path: &str) -> bool {
        self.host.0.lock().objects.contains_key(path)
    }

    /// Waits until the object has an address with this beginning, and returns the address.
    async fn address_of(&self, path: &str, prefix: &str) -> String {
        until(path, async || {
            let object = self.host.0.lock().objects.get(path)?.clone();
            let address = object["status"]["loadBalancer"]["ingress"][0]["ip"].as_str()?;
            address.starts_with(prefix).then(|| address.to_owned())
        })
        .await
    }

    /// Reasons of the events of a source.
    fn reasons(&self, source: &str) -> Vec<String> {
        let state = self.host.0.lock();
        let events = state.objects.values().filter(|object| object["source"]["component"] == source);
        let mut reasons: Vec<String> = events.map(|event| event["reason"].as_str().unwrap().to_owned()).collect();
        reasons.sort();
        reasons
    }
}

#[tokio::test]
async fn storage_classes_follow_their_drivers() {
    let api = Api::start().await;
    let path = |name: &str| format!("/apis/storage.k8s.io/v1/storageclasses/{name}");
    let classes = || ["managed-csi", "azurefile-csi", "azureblob-nfs-premium"].map(|name| api.has_object(&path(name)));
    api.host.0.lock().objects.insert(path("managed"), json!({"metadata": {"name": "managed"}}));
    api.create(json!({})).await;
    assert_eq!(classes(), [true, true, false]);
    let profile = json!({"diskCSIDriver": {"enabled": false}, "blobCSIDriver": {"enabled": true}});
    api.change("PUT", "", json!({"properties": {"storageProfile": profile}})).await;
    assert_eq!(classes(), [false, true, true]);
    assert!(api.has_object(&path("managed")), "the user's class stays");
}

#[tokio::test]
async fn ingresses_of_application_routing_get_the_address_of_its_service() {
    let api = Api::start().await;
    let path = |name: &str| format!("/apis/networking.k8s.io/v1/namespaces/default/ingresses/{name}");
    for (name, class) in [("other", "other"), ("shop", "webapprouting.kubernetes.azure.com")] {
        let ingress = json!({"metadata": {"name": name, "namespace": "default"}, "spec": {"ingressClassName": class}});
        api.host.0.lock().objects.insert(path(name), ingress);
    }
    let profile = |is_on: bool| json!({"ingressProfile": {"webAppRouting": {"enabled": is_on}}});
    let cluster = api.create(profile(true)).await;
    let identity = &cluster["properties"]["ingressProfile"]["webAppRouting"]["identity"];
    let (_, found) = api.call_root("GET", identity["resourceId"].as_str().unwrap(), Value::Null).await;
    assert_eq!(found["properties"]["principalId"], identity["objectId"]);
    let service = "/api/v1/namespaces/app-routing-system/services/nginx";
    assert_eq!(api.address_of(&path("shop"), "198.18.").await, api.address_of(service, "").await);
    assert_eq!(api.host.0.lock().objects[&path("other")]["status"], Value::Null);
    api.host.0.lock().is_real_by_default = true;
    let size = if cfg!(target_arch = "aarch64") { "Standard_B2ps_v2" } else { "Standard_B2als_v2" };
    let pool = json!({"properties": {"vmSize": size, "maxPods": 30}});
    let (_, refused) = api.call_root("PUT", &api.id(&format!("{CLUSTER}/agentPools/real")), pool).await;
    assert_eq!(refused["error"]["target"], "ingressProfile.webAppRouting.enabled", "{refused}");
    api.change("PUT", "", json!({"properties": profile(false)})).await;
    assert!(!api.has_object(service));
}

#[tokio::test]
async fn outbound_addresses_follow_the_network_profile() {
    let api = Api::start().await;
    let ids = |list: &Value| {
        let mut ids: Vec<String> = list.as_array().unwrap().iter().map(|one| one["id"].to_string()).collect();
        ids.sort();
        ids
    };
    let effective =
        |cluster: &Value, key: &str| ids(&cluster["properties"]["networkProfile"][key]["effectiveOutboundIPs"]);
    let existing = async |kind: &str| ids(&api.get(&format!("{NETWORK}/{kind}")).await["value"]);
    let network = |profile: Value| json!({"properties": {"networkProfile": profile}});
    let first = effective(&api.create(json!({})).await, "loadBalancerProfile");
    assert_eq!((first.len(), &first), (1, &existing("publicIPAddresses").await));

    let count = |count: u64| network(json!({"loadBalancerProfile": {"managedOutboundIPs": {"count": count}}}));
    assert_eq!(api.code("PUT", CLUSTER, count(101)).await, "400 InvalidParameter");
    let three = effective(&api.change("PUT", "", count(3)).await, "loadBalancerProfile");
    assert!(three.len() == 3 && three.contains(&first[0]) && three == existing("publicIPAddresses").await);

    let cluster = api.change("PUT", "", network(json!({"outboundType": "managedNATGateway"}))).await;
    let gateway = api.get(&format!("{NETWORK}/natGateways/kubernetes")).await;
    assert_eq!(effective(&cluster, "natGatewayProfile"), ids(&gateway["properties"]["publicIpAddresses"]));
    assert_eq!(effective(&cluster, "natGatewayProfile"), existing("publicIPAddresses").await);

    let own = format!("{GROUP}/providers/Microsoft.Network/publicIPAddresses/own");
    let list = json!([{"id": api.id(&own)}]);
    let chosen =
        network(json!({"outboundType": "loadBalancer", "loadBalancerProfile": {"outboundIPs": {"publicIPs": list}}}));
    assert_eq!(api.code("PUT", CLUSTER, chosen.clone()).await, "400 InvalidParameter");
    api.ok("PUT", &own, json!({})).await;
    assert_eq!(effective(&api.change("PUT", "", chosen).await, "loadBalancerProfile"), ids(&list));
    assert!(existing("publicIPAddresses").await.is_empty() && existing("natGateways").await.is_empty());
}

#[tokio::test]
async fn internal_load_balancers_are_in_their_subnets_and_have_private_links() {
    let api = Api::start().await;
    let network = format!("{GROUP}/providers/Microsoft.Network/virtualNetworks/n");
    let subnet = |name: &str, prefix: &str| json!({"name": name, "properties": {"addressPrefix": prefix}});
    let subnets = [subnet("nodes", "10.8.1.0/24"), subnet("apps", "10.8.2.0/28")];
    api.ok("PUT", &network, json!({"properties": {"subnets": subnets}})).await;
    let put = |name: &str, key: &str, value: &str| {
        let full = |key: &str| format!("service.beta.kubernetes.io/azure-{key}");
        let annotations = json!({full("load-balancer-internal"): "true", full(key): value});
        let metadata = json!({"name": name, "namespace": "default", "uid": name, "annotations": annotations});
        let service = json!({"metadata": metadata, "spec": {"type": "LoadBalancer"}});
        api.host.0.lock().objects.insert(format!("{SERVICES}/{name}"), service);
    };
    put("a", "load-balancer-ipv4", "10.9.0.1");
    put("b", "load-balancer-internal-subnet", "missing");
    put("c", "load-balancer-internal-subnet", "apps");
    put("d", "pls-create", "true");
    let pool = json!({"name": "system", "vnetSubnetID": api.id(&format!("{network}/subnets/nodes"))});
    let body = json!({"identity": {"type": "SystemAssigned"}, "properties": {"agentPoolProfiles": [pool]}});
    let cluster = api.change("PUT", "", body).await;
    api.assign(&network, "Network Contributor", cluster["identity"]["principalId"].as_str().unwrap()).await;
    assert_eq!(api.address_of(&format!("{SERVICES}/c"), "").await, "10.8.2.14");
    assert_eq!(api.address_of(&format!("{SERVICES}/d"), "").await, "10.8.1.254");
    for name in ["a", "b"] {
        assert_eq!(api.host.0.lock().objects[&format!("{SERVICES}/{name}")]["status"], Value::Null, "{name}");
    }
    let link = format!("{NETWORK}/privateLinkServices/pls-ad");
    let alias = async || api.get(&link).await["properties"]["alias"].as_str().map(String::from);
    assert!(until("the link exists", async || alias().await).await.starts_with("pls-ad."));
    put("d", "pls-create", "false");
    until("the link is gone", async || alias().await.is_none().then_some(())).await;
}

#[tokio::test]
async fn an_upgrade_to_container_linux_has_events_and_gpu_nodes_have_their_label() {
    let api = Api::start().await;
    api.create(json!({})).await;
    api.change("PUT", "/agentPools/work", json!({"properties": {"osSKU": "AzureContainerLinux"}})).await;
    assert_eq!(api.reasons("upgrader"), ["Drain", "Upgrade"]);
    api.change("PUT", "/agentPools/gpu", json!({"properties": {"vmSize": "Standard_NC4as_T4_v3"}})).await;
    for node in &api.host.0.lock().nodes {
        assert_eq!(node.labels.contains_key("accelerator"), node.pool == "gpu");
        assert_eq!(
            node.labels["kubernetes.azure.com/node-image-version"].contains("ContainerLinux"),
            node.pool == "work"
        );
    }
}

#[tokio::test]
async fn the_autoscaler_shows_its_status_and_the_pods_that_it_cannot_place() {
    let api = Api::start().await;
    let pod = json!({
        "metadata": {"name": "large", "namespace": "default", "uid": "1"},
        "spec": {"containers": [{"resources": {"requests": {"cpu": "999"}}}]},
        "status": {"phase": "Pending", "conditions": [{"type": "PodScheduled", "reason": "Unschedulable"}]},
    });
    api.host.0.lock().objects.insert("/api/v1/namespaces/default/pods/large".into(), pod);
    api.create(json!({"autoScalerProfile": {"scan-interval": "1s"}})).await;
    let scaling = json!({"properties": {"enableAutoScaling": true, "minCount": 1, "maxCount": 7}});
    api.change("PUT", "/agentPools/work", scaling).await;
    until("an event", async || api.reasons("cluster-autoscaler").pop()).await;
    assert_eq!(api.reasons("cluster-autoscaler"), ["NotTriggerScaleUp"]);
    let path = "/api/v1/namespaces/kube-system/configmaps/cluster-autoscaler-status";
    let status = api.host.0.lock().objects[path]["data"]["status"].to_string();
    assert!(status.contains("total: 2") && status.contains("maxSize: 7") && !status.contains("system"), "{status}");
    api.change("PUT", "/agentPools/work", json!({"properties": {"enableAutoScaling": false}})).await;
    until("the status is gone", async || (!api.has_object(path)).then_some(())).await;
}
