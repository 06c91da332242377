//! Requests of older and newer clients.

use super::*;
use crate::catalogue::Catalogue;
use crate::cluster::tests::merged;

fn with_pool(mut pool: Value) -> Value {
    pool["name"] = "work".into();
    json!({"properties": {"agentPoolProfiles": [{"Name": "system", "Mode": "system"}, pool]}})
}

#[test]
fn what_clients_send_for_unset_options_is_accepted_and_can_be_repeated() {
    for pool in [
        json!({"scaleSetPriority": "Regular", "scaleSetEvictionPolicy": "Delete", "spotMaxPrice": -1.0}),
        json!({"scaleSetEvictionPolicy": "delete", "spotMaxPrice": 0}),
        json!({"nodeLabels": {"a": null}, "tags": {"a": null}, "nodeTaints": [""], "powerState": {"code": null}}),
        json!({"storageProfile": "ManagedDisks", "gpuProfile": {"installGPUDriver": false}}),
        json!({"upgradeSettingsBlueGreen": {"drainBatchSize": null}, "upgradeStrategy": ""}),
        json!({"vmSize": "Standard_DS2_v2", "osDiskType": "Ephemeral", "osDiskSizeGB": 86}),
    ] {
        let body = with_pool(pool);
        let cluster = merged(None, body.clone()).unwrap_or_else(|error| panic!("{body}: {error}"));
        for repeated in [body, cluster.document()] {
            assert_eq!(merged(Some(&cluster), repeated).unwrap().pools, cluster.pools);
        }
    }

    for pool in [
        json!({"scaleSetEvictionPolicy": "Deallocate"}),
        json!({"enableAutoScale": false}),
        json!({"vmSize": "Standard_DS2_v2", "osDiskType": "Ephemeral", "osDiskSizeGB": 87}),
    ] {
        assert!(merged(None, with_pool(pool.clone())).is_err(), "{pool}");
    }
}

#[test]
fn the_tier_paid_is_the_tier_standard() {
    let body = json!({"sku": {"name": "Basic", "tier": "Paid"}, "properties": {"agentPoolProfiles": [{"name": "a"}]}});
    assert_eq!(merged(None, body).unwrap().document()["sku"]["tier"], "Standard");
}

#[test]
fn a_pool_can_be_scaled_with_the_disk_that_was_chosen_for_it() {
    for size in ["Standard_DS2_v2", "Standard_B2ms", "Standard_D64ds_v5", "Standard_D4ds_v5"] {
        let pools = json!([{"name": "a", "mode": "System"}, {"name": "b", "vmSize": size, "osDiskType": "Ephemeral"}]);
        let mut cluster = merged(None, json!({"properties": {"agentPoolProfiles": pools}})).unwrap();
        let of_earlier_release = Catalogue::embedded().size(size).unwrap().temp_disk_gib;
        for gib in [cluster.pools[1].pool.os_disk_size_gb, of_earlier_release] {
            cluster.pools[1].pool.os_disk_size_gb = gib;
            merged(Some(&cluster), cluster.document()).unwrap_or_else(|error| panic!("{size}: {error}"));
        }
    }
}

#[tokio::test]
async fn new_bounds_grow_a_pool_and_remove_no_node() {
    let api = Api::start().await;
    api.create(json!({})).await;
    let bounds = |count: u32, min: u32, max: u32| json!({"properties": {"enableAutoScaling": true, "count": count, "minCount": min, "maxCount": max}});
    for body in [bounds(1, 3, 5), bounds(3, 1, 2)] {
        api.change("PUT", "/agentPools/work", body).await;
        assert_eq!(api.host.0.lock().nodes.iter().filter(|node| node.pool == "work").count(), 3);
    }
    for body in [bounds(4, 1, 2), bounds(3, 3, 2)] {
        assert_eq!(api.code("PUT", &format!("{CLUSTER}/agentPools/work"), body).await, "400 InvalidParameter");
    }
}

#[test]
fn only_the_move_to_the_overlay_changes_the_range_of_pods() {
    let network = |profile: Value| json!({"properties": {"networkProfile": profile, "agentPoolProfiles": [{"name": "a", "count": 2}]}});
    let overlay = |range: &str| network(json!({"networkPluginMode": "overlay", "podCidr": range}));
    let mut flat = merged(None, network(json!({"networkPlugin": "azure"}))).unwrap();
    let moved = merged(Some(&flat), overlay("192.168.0.0/16")).unwrap();
    assert_eq!(moved.document()["properties"]["networkProfile"]["podCidrs"], json!(["192.168.0.0/16"]));
    assert_eq!(merged(Some(&moved), overlay("172.16.0.0/16")).unwrap_err().code, "PropertyChangeNotAllowed");

    for range in ["10.0.0.0/8", "192.168.0.0/24", "pods"] {
        assert_eq!(merged(Some(&flat), overlay(range)).unwrap_err().target, "networkProfile.podCidr", "{range}");
    }
    flat.pools[0].is_real = true;
    assert!(merged(Some(&flat), overlay("192.168.0.0/16")).is_err() && merged(Some(&flat), overlay("")).is_ok());
}

#[tokio::test]
async fn the_roles_of_trusted_access_are_listed() {
    let api = Api::start().await;
    let roles = api.get("/providers/Microsoft.ContainerService/locations/eastus/trustedAccessRoles").await;
    assert_eq!(roles["value"][0]["name"], "backup-operator");
    assert_eq!(roles["value"][0]["rules"][1]["resources"], json!(["configmaps"]));
}

#[tokio::test]
async fn a_trusted_access_binding_is_deleted_with_a_status_that_clients_accept() {
    let api = Api::start().await;
    api.create(json!({})).await;
    let binding = format!("{CLUSTER}/trustedAccessRoleBindings/backup");
    let roles = ["Microsoft.DataProtection/backupVaults/backup-operator"];
    api.ok("PUT", &binding, json!({"properties": {"roles": roles}})).await;

    assert_eq!(api.code("DELETE", &binding, Value::Null).await, "204");
    assert_eq!(api.code("GET", &binding, Value::Null).await, "404 ResourceNotFound");
}
