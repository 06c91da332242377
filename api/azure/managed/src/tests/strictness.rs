//! A request that the region cannot answer as Azure does is refused: no wrong answer looks like a success.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::{Api, CLUSTER, GROUP};

const ADDRESSES: &str = "providers/Microsoft.Network/publicIPAddresses";
const IDENTITIES: &str = "providers/Microsoft.ManagedIdentity/userAssignedIdentities";

fn filtered(path: &str, filter: &str) -> String {
    format!("{path}?$filter={}", utf8_percent_encode(filter, NON_ALPHANUMERIC))
}

/// The sorted values of one field in a list, separated by spaces.
fn column(list: &Value, field: &str) -> String {
    let items = list["value"].as_array().unwrap_or_else(|| panic!("no list: {list}"));
    let mut names: Vec<&str> = items.iter().filter_map(|item| item[field].as_str()).collect();
    names.sort_unstable();
    names.join(" ")
}

/// The groups `g` and `scratch`, with four resources.
async fn with_resources() -> Api {
    let api = Api::start().await;
    api.ok("PUT", "/resourceGroups/scratch", json!({"location": "eastus", "tags": {"use": "test"}})).await;
    for (group, kind, name, location, tags) in [
        ("g", IDENTITIES, "keep", "eastus", json!({"use": "prod", "owner": "test"})),
        ("g", ADDRESSES, "front", "westus2", json!({"note": "it's name eq 'drop'"})),
        ("scratch", ADDRESSES, "drop", "eastus", json!({"Use": "test"})),
        ("scratch", IDENTITIES, "plain", "eastus", json!({})),
    ] {
        api.ok("PUT", &format!("/resourceGroups/{group}/{kind}/{name}"), json!({"location": location, "tags": tags}))
            .await;
    }
    api
}

#[tokio::test]
async fn a_list_keeps_to_its_filter() {
    let api = with_resources().await;
    for (filter, expected) in [
        ("resourceGroup eq 'Scratch'", "drop plain"),
        ("resourcetype EQ 'microsoft.network/publicIPAddresses'", "drop front"),
        ("name eq 'drop' or name eq 'keep'", "drop keep"),
        ("name ne 'drop' and resourceGroup eq 'scratch'", "plain"),
        ("name eq 'keep' or name eq 'drop' and location eq 'westus2'", "keep"),
        ("(name eq 'keep' or name eq 'front') and location eq 'West US 2'", "front"),
        ("not startswith(name, 'f') and substringof('p', name)", "drop keep plain"),
        ("tagname eq 'use'", "drop keep"),
        ("tagname eq 'use' and tagvalue eq 'test'", "drop"),
        ("tagname eq 'use' and tagvalue eq 'Test'", ""),
        ("startswith(tagname, 'own')", "keep"),
        ("tagValue eq 'it''s name eq ''drop'''", "front"),
    ] {
        assert_eq!(column(&api.get(&filtered("/resources", filter)).await, "name"), expected, "{filter}");
    }
    let in_group = filtered(&format!("{GROUP}/resources"), "tagName eq 'use'");
    assert_eq!(column(&api.get(&in_group).await, "name"), "keep");
    assert_eq!(column(&api.get(&filtered("/resourcegroups", "tagName eq 'use'")).await, "name"), "scratch");

    let page =
        api.get(&format!("{}&$top=1&$expand=provisioningState", filtered("/resources", "tagName eq 'use'"))).await;
    assert_eq!(column(&page, "provisioningState"), "Succeeded");
    let next = page["nextLink"].as_str().unwrap().trim_start_matches("https://region.test");
    assert_eq!(column(&api.call_root("GET", next, Value::Null).await.1, "name"), "drop");
}

#[tokio::test]
async fn roles_locks_and_the_directory_keep_to_their_filters() {
    let api = with_resources().await;
    let identity = format!("{GROUP}/{IDENTITIES}/keep");
    for (scope, name) in [("", "above"), (GROUP, "here"), (identity.as_str(), "below")] {
        let lock = format!("{scope}/providers/Microsoft.Authorization/locks/{name}");
        api.ok("PUT", &lock, json!({"properties": {"level": "CanNotDelete"}})).await;
    }
    let locks = filtered("/providers/Microsoft.Authorization/locks", "atScope()");
    assert_eq!(column(&api.get(&locks).await, "name"), "above");

    let roles = "/providers/Microsoft.Authorization/roleDefinitions";
    assert_eq!(column(&api.get(&filtered(roles, "type eq 'CustomRole'")).await, "name"), "");
    let two = api.get(&filtered(roles, "roleName eq 'Owner' or roleName eq 'Reader'")).await;
    assert_eq!(two["value"].as_array().unwrap().len(), 2);

    for name in ["ops", "ops-east", "dev"] {
        api.call_root("POST", "/v1.0/groups", json!({"displayName": name, "mailNickname": name})).await;
    }
    for (filter, expected) in
        [("startswith(displayName,'ops')", "ops ops-east"), ("displayName eq 'ops' and mailNickname eq 'dev'", "")]
    {
        let (_, found) = api.call_root("GET", &filtered("/v1.0/groups", filter), Value::Null).await;
        assert_eq!(column(&found, "displayName"), expected, "{filter}");
    }
}

#[tokio::test]
async fn an_option_that_would_be_ignored_is_refused_before_any_change() {
    let api = with_resources().await;
    let deep = format!("{}name eq 'a'{}", "(".repeat(2000), ")".repeat(2000));
    for filter in ["name eq drop", "name eq 'drop", "name gt 'a'", "name eq 'a' x", "size eq 'a'", "atScope()", &deep] {
        let code = api.code("GET", &filtered("/resources", filter), Value::Null).await;
        assert_eq!(code, "400 InvalidFilterInQueryString", "{filter}");
    }

    let address = format!("{GROUP}/{ADDRESSES}/front");
    for (method, path) in [
        ("GET", filtered("/providers/Microsoft.ContainerService/managedClusters", "name eq 'c'")),
        ("GET", format!("{}&$filter=name%20eq%20'b'", filtered("/resources", "name eq 'a'"))),
        ("GET", "/resources?$orderby=name".to_owned()),
        ("GET", "/resources?$expand=properties".to_owned()),
        ("GET", "/providers/Kelson.Billing/invoices/2026-12?forecast=yes".to_owned()),
        ("GET", format!("{address}?$top=1")),
        ("DELETE", format!("{address}?dryRun=true")),
        ("DELETE", format!("{CLUSTER}/agentPools/work?ignore-pod-disruption-budget=1")),
    ] {
        assert_eq!(api.code(method, &path, Value::Null).await, "400 InvalidQueryParameter", "{method} {path}");
    }
    assert_eq!(api.code("GET", &format!("{address}?api-version=2025-01-01"), Value::Null).await, "200");
}

#[tokio::test]
async fn providers_are_listed_with_the_selection_that_the_azure_cli_sends() {
    let api = Api::start().await;

    let providers = api.get("/providers?$select=namespace,registrationstate").await;

    assert!(column(&providers, "namespace").contains("Microsoft.ContainerService"), "{providers}");
}

#[tokio::test]
async fn a_type_that_its_provider_lacks_is_refused() {
    let api = Api::start().await;
    let body = || json!({"location": "eastus"});
    let misspelt = format!("{GROUP}/providers/Microsoft.ContainerService/managedCluster");
    for (method, path) in [("PUT", "/c"), ("GET", "/c"), ("DELETE", "/c"), ("GET", "")] {
        assert_eq!(api.code(method, &format!("{misspelt}{path}"), body()).await, "404 InvalidResourceType", "{method}");
    }
    let hint = api.get(&misspelt).await["error"]["message"].to_string();
    assert!(hint.contains("Did you mean 'managedClusters'?"), "{hint}");

    api.ok("PUT", &format!("{GROUP}/{IDENTITIES}/i"), body()).await;
    for (path, expected) in [
        (format!("{GROUP}/{IDENTITIES}/i/federatedCredentials/f"), "404 InvalidResourceType"),
        (format!("{GROUP}/providers/Microsoft.ContainerServices/managedClusters/c"), "404 InvalidResourceNamespace"),
        ("/providers/Microsoft.ContainerService/managedClusters/c".to_owned(), "400 InvalidResourceType"),
        (format!("{GROUP}/providers/Microsoft.Compute/skus/s"), "400 InvalidResourceType"),
        (format!("{GROUP}/providers/Microsoft.Network/dnsZones/missing.example/A/www"), "404 ParentResourceNotFound"),
        (format!("{GROUP}/providers/Microsoft.Resources/tags/default"), "400 ResourceTypeNotSupported"),
        (format!("{GROUP}/providers/Microsoft.Network/routeTables/r"), "201"),
        (format!("{GROUP}/providers/Microsoft.HDInsight/clusters/h"), "201"),
    ] {
        assert_eq!(api.code("PUT", &path, body()).await, expected, "{path}");
    }

    let resource = json!({"type": "Microsoft.Network/virtualNetwork", "apiVersion": "2025-01-01", "name": "n"});
    let deployment = json!({"properties": {"template": {"contentVersion": "1.0.0.0", "resources": [resource]}}});
    let path = format!("{GROUP}/providers/Microsoft.Resources/deployments/d");
    let (status, answer) = api.call_root("PUT", &api.id(&path), deployment).await;
    assert!(status == 400 && answer.to_string().contains("(InvalidResourceType)"), "{answer}");
}

#[tokio::test]
async fn a_stored_resource_of_an_unknown_type_can_be_read_and_deleted() {
    let api = Api::start().await;
    let path = format!("{GROUP}/providers/Microsoft.Network/virtualNetwork/old");
    let stored = json!({"id": api.id(&path), "name": "old", "type": "Microsoft.Network/virtualNetwork"});
    api.region.resources.put(&api.id(&path).to_lowercase(), stored).await.unwrap();

    assert_eq!(api.get(&path).await["name"], "old");
    assert_eq!(api.code("DELETE", &path, Value::Null).await, "200");
    assert_eq!(api.code("GET", &path, Value::Null).await, "404 InvalidResourceType");
}

#[tokio::test]
async fn a_path_that_is_only_read_refuses_a_deletion() {
    let api = Api::start().await;
    api.create(json!({})).await;
    for path in ["/agentPools", "/agentPools/work/machines/m", "/upgradeProfiles/default", "/simulate"] {
        assert_eq!(
            api.code("DELETE", &format!("{CLUSTER}{path}"), Value::Null).await,
            "405 MethodNotAllowed",
            "{path}"
        );
    }
    assert_eq!(api.code("DELETE", "", Value::Null).await, "405 MethodNotAllowed");
    assert_eq!(api.code("DELETE", &format!("{GROUP}/{ADDRESSES}"), Value::Null).await, "404 InvalidResourceType");
}

#[tokio::test]
async fn a_cluster_and_its_pools_show_their_latest_operations() {
    let api = Api::start().await;
    api.create(json!({})).await;
    let ended = async |owner: &str| {
        let path = format!("{CLUSTER}{owner}/operations/latest");
        super::until(&path, async || Some(api.get(&path).await).filter(|found| found["status"] != "InProgress")).await
    };
    let creation = ended("").await;
    assert_eq!(creation["status"], "Succeeded", "{creation}");

    api.ok("PUT", &format!("{CLUSTER}/agentPools/work"), json!({"properties": {"count": 2}})).await;
    let scaling = ended("").await;
    assert_ne!(scaling["name"], creation["name"]);
    assert_eq!(ended("/agentPools/work").await["name"], scaling["name"]);
    assert_eq!(ended("/agentPools/system").await["name"], creation["name"]);

    let (_, by_id) = api.call_root("GET", creation["id"].as_str().unwrap(), Value::Null).await;
    assert_eq!(by_id, creation);
    assert_eq!(api.get(&format!("{CLUSTER}/operations")).await["value"], json!([scaling, creation]));
    assert_eq!(api.code("GET", &format!("{CLUSTER}/operations/other"), Value::Null).await, "404 OperationNotFound");
}
