//! Each route, tried by the owner of another group.

use super::*;

const METHODS: [&str; 6] = ["GET", "HEAD", "PUT", "PATCH", "POST", "DELETE"];

const BELOW_CLUSTER: &str = "start stop abort rotateClusterCertificates rotateServiceAccountSigningKeys \
    resetServicePrincipalProfile listClusterUserCredential listClusterAdminCredential \
    listClusterMonitoringUserCredential accessProfiles/clusterAdmin/listCredential upgradeProfiles/default \
    availableAgentPoolVersions runCommand commandResults/a maintenanceConfigurations/default simulate agentPools \
    agentPools/work agentPools/work/machines agentPools/work/machines/a agentPools/work/upgradeProfiles/default \
    agentPools/work/upgradeNodeImageVersion agentPools/work/rollback agentPools/work/abort \
    agentPools/work/deleteMachines backups backups/a backupPolicies/default restore fork upload import \
    sleepPolicies/default sleep wake clocks/default advance abortAdvance health/default backups/a/verify";
const BELOW_GROUP: &str = "resources moveResources deployments/d/operations \
    providers/Microsoft.Resources/deployments providers/Microsoft.Resources/deployments/d \
    providers/Microsoft.Resources/deployments/d/validate providers/Microsoft.Resources/deployments/d/whatIf \
    providers/Microsoft.Resources/deployments/d/cancel providers/Microsoft.Resources/deployments/d/operations \
    providers/Microsoft.Compute/virtualMachineScaleSets providers/Microsoft.Compute/virtualMachines/a/simulateEviction \
    providers/Microsoft.Compute/sshPublicKeys/a/generateKeyPair providers/Microsoft.KeyVault/vaults/safe/secrets/a \
    providers/Microsoft.KeyVault/vaults/safe/accessPolicies/add \
    providers/Microsoft.OperationalInsights/workspaces/safe/sharedKeys";
const BELOW_SUBSCRIPTION: &str = "resources resourceGroups providers/Microsoft.ContainerService/managedClusters \
    providers/Microsoft.ContainerService/locations/eastus/operations providers/Microsoft.KeyVault/vaults \
    providers/Microsoft.KeyVault/deletedVaults providers/Microsoft.KeyVault/locations/eastus/deletedVaults/safe/purge \
    providers/Microsoft.Network/publicIPAddresses providers/Microsoft.Resources/deployments/d \
    providers/Microsoft.Consumption/usageDetails providers/Microsoft.Features/providers/a/features/b/register \
    providers/Kelson.Billing/invoices/2026-12 providers/Kelson.Clusters/sleeping providers/Kelson.Clusters/metrics";
/// What can be below any scope.
const EXTENSIONS: &str = "providers/Microsoft.Authorization/roleAssignments \
    providers/Microsoft.Authorization/roleAssignments/a providers/Microsoft.Authorization/roleDefinitions/a \
    providers/Microsoft.Authorization/locks providers/Microsoft.Authorization/locks/a \
    providers/Microsoft.Insights/diagnosticSettings/a";

fn below(scope: &str, paths: &str) -> Vec<String> {
    paths.split_whitespace().map(|path| format!("{scope}/{path}")).collect()
}

/// All records that a request can change.
fn records(api: &Api) -> Value {
    let region = &api.region;
    let clusters: Vec<Value> = region.clusters.list("").iter().map(|(_, cluster)| cluster.document()).collect();
    let groups: Vec<Value> = region.groups.list("").iter().map(|(_, group)| json!(**group)).collect();
    let resources: Vec<Value> = region.resources.list("").iter().map(|(_, one)| Value::clone(one)).collect();
    json!([clusters, groups, resources])
}

#[tokio::test]
async fn the_owner_of_another_group_is_refused_on_every_route() {
    let (owner, tenant) = with_tenant("Owner").await;
    let cluster = owner.create(json!({})).await;
    for kind in [IDENTITIES, "Microsoft.KeyVault/vaults", "Microsoft.OperationalInsights/workspaces"] {
        owner.ok("PUT", &path_in(GROUP, kind, "safe"), json!({})).await;
    }
    let workspace = owner.get(&path_in(GROUP, "Microsoft.OperationalInsights/workspaces", "safe")).await;

    let groups = [GROUP, "/resourceGroups/MC_g_c_eastus", "/resourceGroups/h2"].map(|group| owner.id(group));
    let stored = owner.region.resources.list("/subscriptions/").into_iter().map(|(key, _)| key);
    let mut resources: Vec<String> = stored.filter(|key| !key.contains("/resourcegroups/h/")).collect();
    resources.push(owner.id(CLUSTER));

    let mut paths = below(&owner.id(CLUSTER), BELOW_CLUSTER);
    paths.extend(below(&owner.id(""), &format!("{BELOW_SUBSCRIPTION} {EXTENSIONS}")));
    paths.extend(groups.iter().flat_map(|group| below(group, BELOW_GROUP)));
    paths.extend(groups.iter().chain(&resources).flat_map(|scope| below(scope, EXTENSIONS)));
    paths.extend(resources.iter().map(|id| id.rsplit_once('/').unwrap().0.to_owned()));
    paths.extend(groups.into_iter().chain(resources));
    paths.extend(below("", "providers/Microsoft.Capacity/reservationOrders/a v1.0/groups v1.0/servicePrincipals"));
    paths.extend(below("", "v1.0/users v1.0/applications v1.0/applications/a/addPassword"));

    let mut requests: Vec<(&str, String)> =
        paths.iter().flat_map(|path| METHODS.map(|method| (method, path.clone()))).collect();
    for (operation, _) in owner.region.operations.list("") {
        let location = owner.id("/providers/Microsoft.ContainerService/locations/eastus");
        requests
            .extend(["operations", "operationResults"].map(|kind| ("GET", format!("{location}/{kind}/{operation}"))));
    }
    for name in [&workspace["properties"]["customerId"], &cluster["name"], &cluster["properties"]["resourceUID"]] {
        requests.push(("POST", format!("/v1/workspaces/{}/query", name.as_str().unwrap())));
    }
    requests.extend(["GET", "PUT", "PATCH", "DELETE"].map(|method| (method, "/vaults/safe/secrets/a".to_owned())));
    requests.extend(below("/vaults/safe", "secrets deletedsecrets").into_iter().map(|path| ("GET", path)));

    let before = records(&owner);
    let mut served = Vec::new();
    for (method, path) in requests {
        let (status, _) = tenant.call_root(method, &path, json!({"location": "eastus"})).await;
        if status != 403 {
            served.push(format!("{status} {method} {path}"));
        }
    }
    assert_eq!(served, [""; 0]);
    assert_eq!(records(&owner), before);
}

#[tokio::test]
async fn a_tenant_follows_its_own_operations_to_the_end_of_its_cluster() {
    let (owner, tenant) = with_tenant("Contributor").await;
    tenant.put_cluster(OWN_CLUSTER, cluster_with(json!({}))).await;
    for is_deleted in [false, true] {
        if is_deleted {
            tenant.ok("DELETE", OWN_GROUP, Value::Null).await;
            owner.settled(OWN_GROUP).await;
        }
        for (id, _) in owner.region.operations.list("") {
            let path = format!("/providers/Microsoft.ContainerService/locations/eastus/operations/{id}");
            assert_eq!(tenant.code("GET", &path, Value::Null).await, "200");
        }
    }
}

#[tokio::test]
async fn a_template_reaches_nothing_that_its_caller_cannot() {
    let (owner, tenant) = with_tenant("Owner").await;
    owner.create(json!({})).await;
    let identity = owner.ok("PUT", &path_in(GROUP, IDENTITIES, "i"), json!({})).await;
    tenant.put_cluster(OWN_CLUSTER, cluster_with(json!({}))).await;
    let deployment = format!("{OWN_GROUP}/providers/Microsoft.Resources/deployments/d");

    let nested = json!({
        "type": "Microsoft.Resources/deployments", "apiVersion": "2025-04-01", "name": "n", "resourceGroup": "g",
        "properties": {"mode": "Incremental", "template": {"resources": []}},
    });
    let cluster = json!({
        "type": "Microsoft.ContainerService/managedClusters", "apiVersion": "2026-06-01", "name": "own",
        "identity": {"type": "UserAssigned", "userAssignedIdentities": {identity["id"].as_str().unwrap(): {}}},
    });
    for (resource, code) in [(nested, "AuthorizationFailed"), (cluster, "LinkedAuthorizationFailed")] {
        let body = json!({"properties": {"template": {"resources": [resource]}}});
        let preview = tenant.ok("POST", &format!("{deployment}/whatIf"), body.clone()).await;
        assert_eq!(preview["error"]["code"], code, "{preview}");
        assert_eq!(tenant.code("PUT", &deployment, body).await, format!("403 {code}"));
    }

    let id = owner.id(CLUSTER);
    for function in ["reference", "listClusterAdminCredential"] {
        let output = json!({"type": "object", "value": format!("[{function}('{id}', '2026-06-01')]")});
        let template = json!({"resources": [], "outputs": {"o": output}});
        tenant.ok("PUT", &deployment, json!({"properties": {"template": template}})).await;
        let ended = tenant.settled(&deployment).await;
        assert_eq!(ended["properties"]["error"]["details"][0]["code"], "AuthorizationFailed", "{ended}");
    }
}

#[tokio::test]
async fn a_fork_cannot_be_put_into_a_read_only_node_resource_group() {
    let api = Api::start().await;
    api.create(json!({"nodeResourceGroupProfile": {"restrictionLevel": "ReadOnly"}})).await;
    let body = json!({"name": "copy", "resourceGroup": "MC_g_c_eastus"});
    assert_eq!(api.code("POST", &format!("{CLUSTER}/fork"), body).await, "403 DenyAssignmentAuthorizationFailed");
}
