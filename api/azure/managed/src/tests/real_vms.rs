use super::*;

/// A size that real VMs of this machine can have.
const SIZE: &str = if cfg!(target_arch = "aarch64") { "Standard_B2ps_v2" } else { "Standard_B2als_v2" };
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/kube-system/deployments";

fn pool(count: u32, tags: Value) -> Value {
    json!({"properties": {"count": count, "vmSize": SIZE, "maxPods": 30, "tags": tags}})
}

async fn refusal(api: &Api, name: &str, body: Value) -> String {
    api.code("PUT", &format!("{CLUSTER}/agentPools/{name}"), body).await
}

#[tokio::test]
async fn a_tag_makes_a_pool_real_for_its_life() {
    let api = Api::start().await;
    api.create(json!({})).await;
    let real = json!({"kelson-vms": "real"});
    assert_eq!(refusal(&api, "real", pool(0, real.clone())).await, "409 AllocationFailed", "the host has no root");
    api.host.0.lock().max_real_vms = Some(3);
    api.change("PUT", "/agentPools/real", pool(2, real.clone())).await;
    let plan = api.host.0.lock().real.clone().unwrap();
    assert_eq!((plan.vms.len(), api.host.0.lock().nodes.len()), (2, 2));
    assert_eq!((plan.pod_cidr.as_str(), plan.dns_address.to_string().as_str()), ("10.192.0.0/16", "10.0.0.10"));
    let vm = &plan.vms[0];
    assert_eq!((vm.vcpus, vm.allocatable_cpu_millis, vm.memory_mib - vm.allocatable_memory_mib), (2, 1900, 750));
    assert_eq!(vm.node.labels["agentpool"], "real");
    assert_eq!(api.host.0.lock().control_plane.as_ref().unwrap().real_pod_cidr, Some(plan.pod_cidr));

    assert_eq!(refusal(&api, "real", pool(4, real.clone())).await, "409 AllocationFailed");
    let simulated = json!({"kelson-vms": "simulated"});
    assert_eq!(refusal(&api, "real", pool(2, simulated)).await, "400 PropertyChangeNotAllowed");
    assert_eq!(refusal(&api, "other", pool(1, json!({"kelson-vms": "yes"}))).await, "400 InvalidParameter");
    let windows = json!({"properties": {"osType": "Windows", "tags": real}});
    assert_eq!(refusal(&api, "win", windows).await, "400 InvalidParameter");
    api.change("PUT", "/agentPools/real", pool(3, json!({}))).await;
    assert_eq!(api.host.0.lock().real.as_ref().unwrap().vms.len(), 3, "the pool stays real without its tag");

    api.change("DELETE", "/agentPools/real", Value::Null).await;
    let state = api.host.0.lock();
    assert_eq!((&state.real, &state.control_plane.as_ref().unwrap().real_pod_cidr), (&None, &None));
}

#[tokio::test]
async fn the_default_of_the_region_makes_pools_and_their_dns_real() {
    let api = Api::start().await;
    api.host.0.lock().max_real_vms = Some(9);
    api.host.0.lock().is_real_by_default = true;
    let size = if cfg!(target_arch = "aarch64") { "Standard_D4ps_v5" } else { "Standard_D2s_v5" };
    let cluster = |services: &str| {
        let pools = json!([{"name": "system", "mode": "System", "vmSize": size}, {"name": "win", "osType": "Windows"}]);
        let network = json!({"serviceCidr": services, "podCidr": "10.244.0.0/16"});
        json!({"properties": {"agentPoolProfiles": pools, "networkProfile": network}})
    };
    assert_eq!(api.code("PUT", CLUSTER, cluster("10.224.8.0/24")).await, "400 InvalidParameter");
    api.change("PUT", "", cluster("10.0.0.0/16")).await;
    let state = api.host.0.lock();
    assert_eq!((state.real.as_ref().unwrap().vms.len(), state.nodes[0].os.as_str()), (1, "windows"));
    let pod = &state.objects[&format!("{DEPLOYMENTS}/coredns")]["spec"]["template"]["spec"];
    let terms = &pod["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"];
    assert_eq!(terms[0]["matchExpressions"][0], json!({"key": "kelson.dev/containers", "operator": "Exists"}));
    assert_eq!(state.objects[&format!("{DEPLOYMENTS}/metrics-server")]["spec"]["replicas"], 0);
}

#[tokio::test]
async fn tags_name_the_other_machines_of_a_real_pool() {
    let api = Api::start().await;
    api.host.0.lock().max_real_vms = Some(0);
    api.create(json!({})).await;
    let tags = |name: &str, address: &str| json!({"kelson-vms": "real", format!("kelson-machine-{name}"): address});
    for (name, address) in [("m1", "127.0.0.1"), ("m1", "10.224.0.9"), ("m1", "host"), ("M_1", "192.0.2.7")] {
        assert_eq!(refusal(&api, "real", pool(0, tags(name, address))).await, "400 InvalidParameter", "{address}");
    }
    let simulated = pool(0, json!({"kelson-machine-m1": "192.0.2.7"}));
    assert_eq!(refusal(&api, "other", simulated).await, "400 InvalidParameter");
    api.change("PUT", "/agentPools/real", pool(0, tags("m1", "192.0.2.7"))).await;
    assert_eq!(refusal(&api, "other", pool(0, tags("m1", "192.0.2.8"))).await, "400 InvalidParameter");
    let machine = api.host.0.lock().real.clone().unwrap().machines.remove(0);
    assert_eq!((machine.node.name.as_str(), machine.node.labels["agentpool"].as_str()), ("m1", "real"));
    assert_eq!(machine.address.to_string(), "192.0.2.7");
}

#[tokio::test]
async fn a_change_of_the_network_policy_replaces_the_vms() {
    let api = Api::start().await;
    api.host.0.lock().max_real_vms = Some(1);
    let network = |policy: &str| json!({"networkProfile": {"networkPlugin": "kubenet", "networkPolicy": policy}});
    let policy = |policy: &str| json!({"properties": network(policy)});
    api.create(network("none")).await;
    api.change("PUT", "/agentPools/real", pool(1, json!({"kelson-vms": "real"}))).await;
    let enforcing = || {
        let state = api.host.0.lock();
        let real = state.real.iter().flat_map(|plan| &plan.vms).map(|vm| &vm.node.labels);
        let all = real.chain(state.nodes.iter().map(|node| &node.labels));
        all.map(|labels| labels.contains_key(crate::pool::POLICY_LABEL)).collect::<Vec<_>>()
    };
    assert_eq!(enforcing(), [false; 3]);
    assert_eq!(api.code("PUT", CLUSTER, policy("azure")).await, "400 InvalidParameter", "it needs Azure CNI");
    let pause = |cluster: &mut crate::cluster::Cluster| cluster.pools[0].paused = true;
    api.region.change_cluster("g/c", pause).await.unwrap();
    api.change("PUT", "", policy("calico")).await;
    assert_eq!(enforcing(), [true; 3]);
    let role = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/kelson:network-policy";
    assert_eq!(api.host.0.lock().objects[role]["subjects"][0]["name"], "kube-proxy");

    api.change("PUT", "/agentPools/real", pool(1, json!({"kelson-machine-m1": "192.0.2.7"}))).await;
    assert!(api.host.0.lock().real.as_ref().unwrap().machines[0].node.enforces_policies());
    assert_eq!(api.code("PUT", CLUSTER, policy("none")).await, "400 InvalidParameter", "the machine keeps its rules");
    let by_accident = pool(1, json!({"owner": "a"}));
    assert_eq!(api.code("PUT", &format!("{CLUSTER}/agentPools/real"), by_accident).await, "400 InvalidParameter");
    api.change("PUT", "/agentPools/real", pool(1, json!({}))).await;
    api.change("PUT", "", policy("none")).await;
    assert_eq!(enforcing(), [false; 3]);
}

#[tokio::test]
async fn a_cluster_with_real_vms_does_not_sleep_and_its_fork_is_simulated() {
    let api = Api::start().await;
    api.host.0.lock().max_real_vms = Some(1);
    api.create(json!({})).await;
    api.change("PUT", "/agentPools/real", pool(1, json!({"kelson-vms": "real"}))).await;
    let (_, answer) = api.call_root("POST", &api.id(&format!("{CLUSTER}/sleep")), Value::Null).await;
    assert_eq!(answer["error"]["message"], "Managed cluster c cannot sleep: it has real VMs.");
    api.ok("POST", &format!("{CLUSTER}/fork"), json!({"name": "copy"})).await;
    assert!(!api.region.cluster("g/copy").unwrap().has_real_vms());
}

#[tokio::test]
async fn only_new_simulated_pools_take_encryption_at_the_host() {
    let api = Api::start().await;
    api.create(json!({})).await;
    let mut real = pool(1, json!({"kelson-vms": "real"}));
    real["properties"]["enableEncryptionAtHost"] = true.into();
    assert_eq!(refusal(&api, "real", real).await, "400 InvalidParameter");

    let simulated = json!({"properties": {"enableEncryptionAtHost": true}});
    assert_eq!(refusal(&api, "work", simulated.clone()).await, "400 InvalidParameter");
    api.change("PUT", "/agentPools/new", simulated).await;
}
