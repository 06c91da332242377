use super::*;

const DEPLOYMENT: &str = "/resourceGroups/g/providers/Microsoft.Resources/deployments/shop";

/// A request as the Azure CLI sends it.
async fn request(api: &Api, method: &str, action: &str, template: &str, properties: Value) -> (u16, Value) {
    let properties = properties.to_string();
    let body = format!("{{\"properties\": {}, template:{template}}}}}", properties.strip_suffix('}').unwrap());
    api.send(http::Request::builder().method(method).uri(api.id(&format!("{DEPLOYMENT}{action}"))), body).await
}

async fn deploy(api: &Api, template: &str, properties: Value) -> Value {
    let (status, answer) = request(api, "PUT", "", template, properties).await;
    assert!(status < 300, "{answer}");
    api.settled(DEPLOYMENT).await["properties"].clone()
}

/// The last names and the kinds of the changes that `whatIf` predicts, without resources that stay as they are.
async fn changes(api: &Api, template: &str, properties: Value) -> Vec<String> {
    let (_, answer) = request(api, "POST", "/whatIf", template, properties).await;
    let all = answer["properties"]["changes"].as_array().unwrap_or_else(|| panic!("{answer}")).iter();
    let shown = all.filter(|change| change["changeType"] != "NoChange").map(|change| {
        let paths = change["delta"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|delta| format!(" {}", delta["path"].as_str().unwrap()));
        let kind = change["resourceId"].as_str().unwrap().rsplit('/').nth(1).unwrap();
        format!("{} {kind}{}", change["changeType"].as_str().unwrap(), paths.collect::<String>())
    });
    shown.collect()
}

#[tokio::test]
async fn what_bicep_emits_is_previewed_deployed_changed_and_removed() {
    let api = Api::start().await;
    let template = include_str!("../../testdata/template-bicep.json");
    let with = |nodes: u32| json!({"mode": "Incremental", "parameters": {"nodes": {"value": nodes}}});
    assert_eq!(changes(&api, template, with(1)).await.iter().filter(|change| change.starts_with("Create")).count(), 8);
    let deployed = deploy(&api, template, with(1)).await;
    assert_eq!(deployed["outputs"]["sizes"]["value"], json!(["Standard_D4ds_v5", "Standard_D4ds_v5"]), "{deployed}");
    assert_eq!(deployed["outputs"]["registry"], json!({"type": "String", "value": "shopimages.azurecr.kelson.local"}));
    assert_eq!(api.host.0.lock().nodes.len(), 2);
    assert_eq!(changes(&api, template, with(1)).await, [""; 0]);
    assert_eq!(
        changes(&api, template, with(2)).await,
        ["Modify managedClusters properties.agentPoolProfiles[0].count"]
    );
    assert_eq!(deploy(&api, template, with(2)).await["provisioningState"], "Succeeded");
    assert_eq!(api.host.0.lock().nodes.len(), 3);
    let listed = api.get(&format!("{GROUP}/providers/Microsoft.Resources/deployments")).await;
    assert_eq!(listed["value"].as_array().unwrap().len(), 2, "the module is a deployment too");

    let empty = "{resources: []}";
    let complete = json!({"mode": "Complete"});
    assert_eq!(
        changes(&api, empty, complete.clone()).await.iter().filter(|change| change.starts_with("Delete")).count(),
        4
    );
    assert_eq!(deploy(&api, empty, complete).await["provisioningState"], "Succeeded");
    assert_eq!(api.get("/resources").await["value"], json!([]));
}

#[tokio::test]
async fn a_written_template_keeps_its_order_and_its_secrets() {
    let api = Api::start().await;
    let template = include_str!("../../testdata/template-written.txt");
    let properties = json!({"parameters": {"Password": {"value": "hidden"}}});
    let deployed = deploy(&api, template, properties.clone()).await;
    assert_eq!(deployed["outputs"]["addresses"]["value"], json!(["198.18.0.1", "198.18.0.2"]), "{deployed}");
    let operations = api.get(&format!("{GROUP}/deployments/shop/operations")).await;
    assert_eq!(operations["value"][2]["properties"]["targetResource"]["resourceName"], "c", "{operations}");
    let tags = api.get(CLUSTER).await["tags"].clone();
    assert_eq!(tags, json!({"second": "198.18.0.2", "literal": "[kept]"}));
    assert_eq!(api.get(&format!("{CLUSTER}/agentPools/work")).await["properties"]["nodeLabels"]["group"], "g");
    assert!(api.region.resources.list("").iter().all(|(_, stored)| !stored.to_string().contains("hidden")));
    assert_eq!(changes(&api, template, properties).await, [""; 0]);
}

#[tokio::test]
async fn mistakes_are_found_before_anything_is_created() {
    let api = Api::start().await;
    let address = |name: &str, needs: &str| json!({"type": "Microsoft.Network/publicIPAddresses", "name": name, "dependsOn": [needs]});
    let properties = json!({"agentPoolProfiles": [{"name": "a", "vmSize": "Standard_Nope"}]});
    let cluster = json!({"type": "Microsoft.ContainerService/managedClusters", "name": "c", "properties": properties});
    for (resources, message) in [
        (json!([address("a", "b"), address("b", "a")]), "circular dependency"),
        (json!([{"type": "providers/a", "name": "b", "scope": "/c"}]), "is not a resource ID"),
        (json!([address("a", "none")]), "is not defined in the template"),
        (json!([address("a", "a"), cluster]), "SkuNotAvailable"),
    ] {
        for (method, action) in [("PUT", ""), ("POST", "/validate")] {
            let template = json!({"resources": resources}).to_string();
            let (status, answer) = request(&api, method, action, &template, json!({"mode": "Incremental"})).await;
            assert!(status == 400 && answer["error"]["message"].as_str().unwrap().contains(message), "{answer}");
        }
    }
    assert_eq!(api.get("/resources").await["value"], json!([]));
}

#[tokio::test]
async fn a_preview_below_another_resource_shows_nothing_of_a_cluster() {
    let api = Api::start().await;
    api.create(json!({})).await;
    let kind = "Microsoft.ContainerService/managedClusters/agentPools";
    let pool = json!({"type": kind, "name": "c/work", "scope": "Microsoft.Network/publicIPAddresses/a"});
    let template = json!({"resources": [pool]}).to_string();
    let (status, answer) = request(&api, "PUT", "", &template, json!({"mode": "Incremental"})).await;
    assert!(status == 400 && !answer.to_string().contains("vmSize"), "{answer}");

    // An earlier release has stored such a resource.
    let below = "Microsoft.Network/publicIPAddresses/a/providers/Microsoft.ContainerService/managedClusters/c";
    let id = api.id(&format!("{GROUP}/providers/{below}/agentPools/work"));
    api.region.resources.put(&id.to_lowercase(), json!({"id": id, "name": "work", "type": kind})).await.unwrap();
    let (_, answer) = request(&api, "POST", "/whatIf", &template, json!({"mode": "Incremental"})).await;
    assert!(answer["status"] == "Succeeded" && !answer.to_string().contains("vmSize"), "{answer}");
}
