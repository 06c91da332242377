//! Mistakes that Azure refuses.

use super::*;

const NETWORK: &str = "/resourceGroups/net/providers/Microsoft.Network/virtualNetworks/v";

fn subnet(name: &str) -> String {
    format!("{NETWORK}/subnets/{name}")
}

fn range(prefix: &str) -> Value {
    json!({"properties": {"addressPrefix": prefix}})
}

/// A region with the subnet `a`, which has room for three nodes of 30 pods.
async fn with_network() -> Api {
    let api = Api::start().await;
    api.ok("PUT", "/resourceGroups/net", json!({"location": "eastus"})).await;
    api.ok("PUT", NETWORK, json!({"location": "eastus"})).await;
    api.ok("PUT", &subnet("a"), range("10.8.0.0/25")).await;
    api.host.0.lock().objects.insert("/metrics".into(), json!({}));
    api
}

fn cluster_in(api: &Api, name: &str, count: u32) -> Value {
    let pool = json!({"name": "a", "count": count, "vnetSubnetID": api.id(&subnet(name))});
    json!({"properties": {"networkProfile": {"networkPlugin": "azure"}, "agentPoolProfiles": [pool]}})
}

fn upgrade(pool: &str) -> Value {
    json!({"properties": {"kubernetesVersion": "1.36", "agentPoolProfiles": [{"name": pool, "orchestratorVersion": "1.36"}]}})
}

#[tokio::test]
async fn each_wrong_setting_is_named() {
    let api = Api::start().await;
    let network = |profile: Value| json!({"networkProfile": profile});
    let balancer = |profile: Value| network(json!({"loadBalancerProfile": profile}));
    let none = || json!({});
    for (target, mut properties, mut pool) in [
        ("serviceCidr", network(json!({"serviceCidr": "172.30.0.0/24"})), none()),
        ("podCidr", network(json!({"podCidr": "172.16.0.0/12"})), none()),
        ("networkMode", network(json!({"networkPlugin": "kubenet", "networkMode": "bridge"})), none()),
        ("idleTimeoutInMinutes", balancer(json!({"idleTimeoutInMinutes": 3})), none()),
        ("allocatedOutboundPorts", balancer(json!({"allocatedOutboundPorts": 1001})), none()),
        ("allocatedOutboundPorts", balancer(json!({"allocatedOutboundPorts": 8000})), json!({"count": 8})),
        ("supportPlan", json!({"supportPlan": "AKSLongTermSupport"}), none()),
        ("costAnalysis.enabled", json!({"metricsProfile": {"costAnalysis": {"enabled": true}}}), none()),
        ("adminUsername", json!({"windowsProfile": {"adminUsername": "admin"}}), none()),
        ("adminPassword", json!({"windowsProfile": {"adminPassword": "only lower case"}}), none()),
        ("osType", network(json!({"networkPlugin": "kubenet"})), json!({"osType": "Windows"})),
        ("vmSize", none(), json!({"osType": "Windows", "vmSize": "Standard_D4plds_v5"})),
        ("enableFIPS", none(), json!({"enableFIPS": true, "vmSize": "Standard_D4plds_v5"})),
        ("securityProfile", none(), json!({"securityProfile": {"enableVTPM": true}, "vmSize": "Standard_D2_v3"})),
        ("gpuInstanceProfile", none(), json!({"gpuInstanceProfile": "MIG1g"})),
        ("cpuManagerPolicy", none(), json!({"kubeletConfig": {"cpuManagerPolicy": "fast"}})),
        (
            "imageGcLowThreshold",
            none(),
            json!({"kubeletConfig": {"imageGcLowThreshold": 9, "imageGcHighThreshold": 8}}),
        ),
    ] {
        pool["name"] = "b".into();
        properties["agentPoolProfiles"] = json!([{"name": "a", "mode": "System"}, pool]);
        let (_, answer) = api.call_root("PUT", &api.id(CLUSTER), json!({"properties": properties})).await;
        assert!(answer["error"]["target"].as_str().is_some_and(|named| named.ends_with(target)), "{target}: {answer}");
    }
}

#[tokio::test]
async fn a_subnet_must_exist_and_fit() {
    let api = with_network().await;
    let create = async |body: Value| api.code("PUT", CLUSTER, body).await;
    assert_eq!(create(cluster_in(&api, "absent", 1)).await, "400 InvalidResourceReference");
    let mut elsewhere = cluster_in(&api, "a", 1);
    elsewhere["location"] = "westus2".into();
    assert_eq!(create(elsewhere).await, "400 InvalidResourceReference");
    assert_eq!(create(cluster_in(&api, "a", 4)).await, "400 InsufficientSubnetSize");

    let mut delegated = range("10.9.0.0/24");
    delegated["properties"]["delegations"] = json!([{"properties": {"serviceName": "Microsoft.Web/serverFarms"}}]);
    api.ok("PUT", &subnet("web"), delegated).await;
    assert_eq!(create(cluster_in(&api, "web", 1)).await, "400 SubnetIsDelegated");
    for (profile, code) in [
        (json!({"serviceCidr": "10.9.0.0/16"}), "400 ServiceCidrOverlapExistingSubnetsCidr"),
        (json!({"podCidr": "10.8.0.0/16"}), "400 InvalidParameter"),
        (json!({"outboundType": "managedNATGateway"}), "400 InvalidParameter"),
    ] {
        let mut body = cluster_in(&api, "a", 1);
        body["properties"]["networkProfile"] = profile;
        assert_eq!(create(body).await, code);
    }

    api.change("PUT", "", cluster_in(&api, "a", 3)).await;
    assert_eq!(api.code("PUT", &format!("{CLUSTER}/agentPools/b"), json!({})).await, "400 InsufficientSubnetSize");
    assert_eq!(api.code("PUT", &format!("{CLUSTER}2"), cluster_in(&api, "a", 1)).await, "400 SubnetIsFull");
    assert_eq!(api.code("PUT", CLUSTER, upgrade("a")).await, "400 SubnetIsFull");

    let mut grown = api.region.cluster("g/c").unwrap();
    grown.pools[0].pool.count += 1;
    assert!(api.region.provider().unwrap().check_quota("g/c", &grown).is_err(), "the autoscaler stops, too");
}

#[tokio::test]
async fn what_is_in_use_stays() {
    let api = with_network().await;
    api.change("PUT", "", cluster_in(&api, "a", 1)).await;
    let delete = async |path: &str| api.code("DELETE", path, Value::Null).await;
    assert_eq!(api.code("PUT", &subnet("a"), range("10.7.0.0/24")).await, "400 InUseSubnetCannotBeUpdated");
    assert_eq!(
        api.code("PUT", NETWORK, json!({"properties": {"subnets": []}})).await,
        "400 InUseSubnetCannotBeDeleted"
    );
    assert_eq!(delete(NETWORK).await, "400 InUseSubnetCannotBeDeleted");
    assert_eq!(delete("/resourceGroups/net").await, "409 ResourceGroupDeletionBlocked");
    api.ok("PUT", NETWORK, json!({"tags": {"a": "b"}})).await;

    let routes = NETWORK.replace("virtualNetworks", "routeTables");
    let mut larger = range("10.8.0.0/24");
    larger["properties"]["routeTable"] = json!({"id": api.ok("PUT", &routes, json!({})).await["id"]});
    api.ok("PUT", &subnet("a"), larger).await;
    assert_eq!(delete(&routes).await, "400 InUseRouteTableCannotBeDeleted");

    delete(CLUSTER).await;
    api.settled(CLUSTER).await;
    assert_eq!(delete("/resourceGroups/net").await, "202");
}

#[tokio::test]
async fn a_stored_cluster_that_breaks_rules_is_scaled_and_upgraded() {
    let api = with_network().await;
    api.change("PUT", "", cluster_in(&api, "a", 1)).await;
    let windows = json!({"properties": {"osType": "Windows", "vnetSubnetID": api.id(&subnet("a"))}});
    api.change("PUT", "/agentPools/w", windows.clone()).await;
    let earlier = api.region.change_cluster("g/c", |cluster| {
        cluster.properties["networkProfile"]["networkPlugin"] = "kubenet".into();
        cluster.properties["networkProfile"]["serviceCidr"] = "10.8.0.0/16".into();
        cluster.pools[0].pool.rest["vnetSubnetID"] = api.id(&subnet("absent")).into();
    });
    earlier.await.unwrap();

    api.change("PUT", "", api.get(CLUSTER).await).await;
    api.change("PUT", "/agentPools/w", json!({"properties": {"count": 2}})).await;
    api.change("PUT", "", upgrade("a")).await;
    assert_eq!(api.code("PUT", &format!("{CLUSTER}/agentPools/w2"), windows).await, "400 InvalidParameter");
}

#[tokio::test]
async fn a_budget_without_disruptions_blocks_upgrades_of_nodes_unless_they_are_forced() {
    let api = Api::start().await;
    api.create(json!({})).await;
    let budget = json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": {"maxUnavailable": 0}});
    api.host.0.lock().objects.extend([("/poddisruptionbudgets/web".into(), budget), ("/metrics".into(), json!({}))]);

    assert_eq!(api.code("PUT", CLUSTER, upgrade("work")).await, "400 UnsatisfiablePDB");
    api.change("PUT", "", json!({"properties": {"kubernetesVersion": "1.36"}})).await;
    let pool = json!({"properties": {"orchestratorVersion": "1.36"}});
    assert_eq!(api.code("PUT", &format!("{CLUSTER}/agentPools/work"), pool).await, "400 UnsatisfiablePDB");

    let mut forced = upgrade("work");
    forced["properties"]["upgradeSettings"] = json!({"overrideSettings": {"forceUpgrade": true}});
    api.change("PUT", "", forced).await;
}

#[tokio::test]
async fn a_cluster_without_rbac_allows_all_but_anonymous_clients() {
    let api = Api::start().await;
    api.create(json!({"enableRBAC": false})).await;
    let cluster = api.region.cluster("g/c").unwrap();
    let wanted = api.region.provider().unwrap().wanted_control_plane(&cluster).unwrap();
    let server = Api { token: wanted.reviews.expect("its API servers ask the region").token, ..api };

    let path = format!("/kubernetes/{}/reviews", cluster.uid);
    for (group, is_allowed) in [("system:authenticated", true), ("system:unauthenticated", false)] {
        let review = json!({"kind": "SubjectAccessReview", "spec": {"user": "u", "groups": [group]}});
        let (_, answer) = server.call_root("POST", &path, review).await;
        assert_eq!(answer["status"]["allowed"], is_allowed, "{answer}");
    }
}

#[tokio::test]
async fn an_availability_set_is_the_only_pool_and_has_no_autoscaler() {
    let api = Api::start().await;
    let pools = json!([{"name": "a", "type": "AvailabilitySet"}]);
    let mut body = json!({"properties": {"agentPoolProfiles": pools}});
    assert_eq!(api.code("PUT", CLUSTER, body.clone()).await, "400 InvalidParameter", "the default is the overlay");
    body["properties"]["networkProfile"] = json!({"networkPlugin": "kubenet"});
    api.change("PUT", "", body).await;

    let scaled = json!({"properties": {"enableAutoScaling": true, "minCount": 1, "maxCount": 2}});
    for (pool, body) in [("a", scaled), ("b", json!({}))] {
        assert_eq!(api.code("PUT", &format!("{CLUSTER}/agentPools/{pool}"), body).await, "400 InvalidParameter");
    }
}
