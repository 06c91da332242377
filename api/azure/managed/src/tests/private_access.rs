use std::net::Ipv4Addr;

use super::*;

const NODE_GROUP: &str = "/resourceGroups/MC_g_c_eastus/providers/Microsoft.Network";
const NETWORKS: &str = "/resourceGroups/g/providers/Microsoft.Network/virtualNetworks";

fn access(profile: Value) -> Value {
    json!({"properties": {"apiServerAccessProfile": profile}})
}

/// The request for a new cluster with its nodes in a subnet.
fn new_cluster(profile: Value, nodes: Option<&str>) -> Value {
    let mut body = access(profile);
    body["properties"]["agentPoolProfiles"] = json!([{"name": "a", "vnetSubnetID": nodes}]);
    body
}

fn serves_machine(api: &Api) -> bool {
    api.host.0.lock().ranges.allows(Ipv4Addr::LOCALHOST.into())
}

async fn list(api: &Api, path: &str) -> Vec<Value> {
    api.get(path).await["value"].as_array().unwrap().clone()
}

/// Creates a network, and returns the ids of its subnets: one for nodes, a delegated one, and one that is too small.
async fn subnets(api: &Api, network: &str) -> [String; 3] {
    let delegations = json!([{"properties": {"serviceName": "Microsoft.ContainerService/managedClusters"}}]);
    let subnets = json!([
        {"name": "nodes", "properties": {"addressPrefix": "172.19.1.0/24"}},
        {"name": "api", "properties": {"addressPrefix": "172.19.0.0/28", "delegations": delegations}},
        {"name": "small", "properties": {"addressPrefix": "172.19.2.0/29", "delegations": delegations}},
    ]);
    api.ok("PUT", &format!("{NETWORKS}/{network}"), json!({"properties": {"subnets": subnets}})).await;
    ["nodes", "api", "small"].map(|name| api.id(&format!("{NETWORKS}/{network}/subnets/{name}")))
}

#[tokio::test]
async fn a_private_cluster_has_an_endpoint_a_zone_and_no_public_port() {
    let api = Api::start().await;
    let cluster = api.change("PUT", "", new_cluster(json!({"enablePrivateCluster": true}), None)).await;
    assert!(!serves_machine(&api));
    let (label, zone) = cluster["properties"]["privateFQDN"].as_str().unwrap().split_once('.').unwrap();
    let record = format!("{NODE_GROUP}/privateDnsZones/{zone}/A/{label}");
    assert_eq!(api.get(&record).await["properties"]["aRecords"], json!([{"ipv4Address": "10.224.0.1"}]));
    let endpoint = api.get(&format!("{NODE_GROUP}/privateEndpoints/kube-apiserver")).await;
    assert!(api.region.resource(endpoint["properties"]["subnet"]["id"].as_str().unwrap()).is_some());
    assert_eq!(api.change("PUT", "", cluster.clone()).await["properties"]["fqdn"], "127.0.0.1");

    let public = format!("{CLUSTER}/listClusterUserCredential?server-fqdn=public");
    assert_eq!(api.code("POST", &public, Value::Null).await, "200");
    let hidden = api.change("PUT", "", access(json!({"enablePrivateClusterPublicFQDN": false}))).await;
    assert!(hidden["properties"]["fqdn"].is_null());
    assert_eq!(api.code("POST", &public, Value::Null).await, "400 BadRequest");
    for (profile, code) in [
        (json!({"enablePrivateCluster": false}), "400 PropertyChangeNotAllowed"),
        (json!({"authorizedIPRanges": ["192.0.2.0/24"]}), "400 InvalidParameter"),
        (json!({"privateDNSZone": "none"}), "400 InvalidParameter"),
        (json!({"enableVnetIntegration": true}), "400 InvalidParameter"),
    ] {
        assert_eq!(api.code("PUT", CLUSTER, access(profile.clone())).await, code, "{profile}");
    }
    api.change("PUT", "", access(json!({"privateDNSZone": "None", "enablePrivateClusterPublicFQDN": true}))).await;
    assert!(list(&api, &format!("{NODE_GROUP}/privateDnsZones")).await.is_empty());
    assert!(api.region.resource(&api.id(&record)).is_none());
    let back = access(json!({"privateDNSZone": "system"}));
    assert_eq!(api.code("PUT", CLUSTER, back).await, "400 PropertyChangeNotAllowed");
    api.ok("POST", &format!("{CLUSTER}/fork"), json!({"name": "copy"})).await;
    let clients = api.region.provider().unwrap().served_clients(&api.region.cluster("g/copy").unwrap());
    assert!(!clients.is_open(), "a fork is private, too");
}

#[tokio::test]
async fn vnet_integration_takes_a_delegated_subnet_and_switches_private_mode() {
    let api = Api::start().await;
    let [nodes, delegated, small] = subnets(&api, "n").await;
    let [_, foreign, _] = subnets(&api, "other").await;
    let integrated =
        |subnet: &str| new_cluster(json!({"enableVnetIntegration": true, "subnetId": subnet}), Some(&nodes));
    for subnet in ["", &nodes, &small, &foreign] {
        assert_eq!(api.code("PUT", CLUSTER, integrated(subnet)).await, "400 InvalidParameter", "{subnet}");
    }
    assert_eq!(api.code("PUT", CLUSTER, integrated(&format!("{delegated}2"))).await, "400 GetSubnetError");
    api.change("PUT", "", integrated(&delegated)).await;
    let balancer = api.get(&format!("{NODE_GROUP}/loadBalancers/kube-apiserver")).await;
    assert_eq!(balancer["properties"]["frontendIPConfigurations"][0]["properties"]["privateIPAddress"], "172.19.0.4");
    for (is_private, connected, is_served) in
        [(true, None, false), (true, Some(5), false), (true, Some(4), true), (false, None, true)]
    {
        api.host.0.lock().connected = connected.map(|last| Ipv4Addr::new(172, 19, 0, last));
        let cluster = api.change("PUT", "", access(json!({"enablePrivateCluster": is_private}))).await;
        assert_eq!(serves_machine(&api), is_served, "{is_private} {connected:?}");
        assert_eq!(cluster["properties"]["privateFQDN"].is_string(), is_private);
        assert_eq!(list(&api, &format!("{NODE_GROUP}/privateDnsZones")).await.len(), usize::from(is_private));
    }
    api.change("PUT", "", json!({"properties": {"publicNetworkAccess": "Disabled"}})).await;
    assert!(!serves_machine(&api));
    let off = access(json!({"enableVnetIntegration": false}));
    assert_eq!(api.code("PUT", CLUSTER, off).await, "400 PropertyChangeNotAllowed");
    api.ok("PUT", &format!("{CLUSTER}2"), integrated(&delegated)).await;
    let second = api.region.cluster("g/c2").unwrap().extensions.private_address.unwrap();
    assert_eq!(second.address, Ipv4Addr::new(172, 19, 0, 5));
}

#[tokio::test]
async fn a_zone_of_the_user_needs_a_role_and_loses_its_record_with_the_cluster() {
    let api = Api::start().await;
    let zones = "/resourceGroups/g/providers/Microsoft.Network/privateDnsZones";
    let zone = format!("{zones}/a.privatelink.eastus.azmk8s.io");
    let misnamed = format!("{zones}/example.com");
    let identity = "/resourceGroups/g/providers/Microsoft.ManagedIdentity/userAssignedIdentities/i";
    let principal = api.ok("PUT", identity, json!({})).await["properties"]["principalId"].clone();
    let body = |zone: &str| {
        let mut body = new_cluster(json!({"enablePrivateCluster": true, "privateDNSZone": api.id(zone)}), None);
        body["identity"] = json!({"type": "UserAssigned", "userAssignedIdentities": {api.id(identity): {}}});
        body["properties"]["fqdnSubdomain"] = "shop".into();
        body
    };
    for zone in [&zone, &misnamed] {
        api.ok("PUT", zone, json!({"location": "global"})).await;
    }
    assert_eq!(api.code("PUT", CLUSTER, body(&zone)).await, "400 InvalidParameter");
    let role = json!({"principalId": principal, "roleDefinitionId": "b12aa53e-6015-4669-85d0-8515ebb3ae7f"});
    let assignment = format!("{GROUP}/providers/Microsoft.Authorization/roleAssignments/r");
    api.ok("PUT", &assignment, json!({"properties": role})).await;
    assert_eq!(api.code("PUT", CLUSTER, body(&misnamed)).await, "400 InvalidParameter");
    let cluster = api.change("PUT", "", body(&zone)).await;
    assert_eq!(cluster["properties"]["privateFQDN"], "shop.a.privatelink.eastus.azmk8s.io");
    assert_eq!(api.code("PUT", &format!("{CLUSTER}2"), body(&zone)).await, "400 InvalidParameter", "the name is taken");
    assert_eq!(list(&api, &format!("{zone}/A")).await.len(), 1);
    api.ok("DELETE", CLUSTER, Value::Null).await;
    api.settled(CLUSTER).await;
    assert!(list(&api, &format!("{zone}/A")).await.is_empty());
    assert!(api.region.resource(&api.id(&zone)).is_some());
}

#[tokio::test]
async fn a_private_cluster_of_an_earlier_release_may_become_public() {
    let api = Api::start().await;
    api.create(json!({})).await;
    let private = json!({"enablePrivateCluster": true});
    assert_eq!(api.code("PUT", CLUSTER, access(private.clone())).await, "400 PropertyChangeNotAllowed");
    let stored = api.region.change_cluster("g/c", |cluster| {
        cluster.properties.insert("apiServerAccessProfile".into(), private);
    });
    stored.await.unwrap();
    assert!(!api.region.cluster("g/c").unwrap().authorized_ranges().is_open());
    api.change("PUT", "", access(json!({"enablePrivateCluster": false}))).await;
    assert!(serves_machine(&api));
}

#[tokio::test]
async fn a_connected_machine_does_not_open_a_private_cluster_to_its_neighbours() {
    let api = Api::start().await;
    api.change("PUT", "", new_cluster(json!({"enablePrivateCluster": true}), None)).await;
    let mut cluster = api.region.cluster("g/c").unwrap();
    cluster.set_address(kelson_clusters::region::Address { host: "192.0.2.1".into(), port: 1 });

    let allows = |address: &str| cluster.ranges_when_connected().allows(address.parse().unwrap());
    assert_eq!(["127.0.0.1", "192.0.2.1", "192.0.2.2"].map(allows), [true, true, false]);
}
