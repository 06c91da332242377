//! Custom resources: their definitions, schemas, versions and subresources.

mod life_cycle;
mod remembered;
mod storage;
mod views;

use super::*;

const DEFINITION: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/crontabs.example.com";
const TABS: &str = "/apis/example.com/v1/namespaces/default/crontabs";

fn definition() -> Value {
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "crontabs.example.com"},
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": {"plural": "crontabs", "kind": "CronTab", "shortNames": ["ct"]},
            "versions": [
                {
                    "name": "v1", "served": true, "storage": true,
                    "schema": {"openAPIV3Schema": {"type": "object", "properties": {
                        "spec": {"type": "object", "required": ["cronSpec"], "properties": {
                            "cronSpec": {"type": "string", "pattern": r"^(\S+\s){4}\S+$"},
                            "replicas": {"type": "integer", "minimum": 1, "maximum": 10, "default": 1},
                            "extra": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
                            "port": {"x-kubernetes-int-or-string": true},
                        }},
                        "status": {"type": "object", "properties": {
                            "replicas": {"type": "integer"}, "selector": {"type": "string"},
                        }},
                    }}},
                    "subresources": {"status": {}, "scale": {
                        "specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas",
                        "labelSelectorPath": ".status.selector",
                    }},
                    "additionalPrinterColumns": [
                        {"name": "Spec", "type": "string", "jsonPath": ".spec.cronSpec"},
                        {"name": "Replicas", "type": "integer", "jsonPath": ".spec.replicas"},
                    ],
                    "selectableFields": [{"jsonPath": ".spec.cronSpec"}],
                },
                {
                    "name": "v1beta1", "served": true, "storage": false,
                    "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}},
                },
            ],
        },
    })
}

fn tab(name: &str, spec: Value) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "CronTab", "metadata": {"name": name}, "spec": spec})
}

#[tokio::test]
async fn a_resource_is_served_as_soon_as_its_definition_is_written() {
    let cluster = Cluster::new().await;
    assert_eq!(cluster.get(TABS).await.code, 404);
    // Tools copy definitions with their status, which is that of another one.
    let mut copied = definition();
    copied["status"] = json!({"storedVersions": ["v0"], "acceptedNames": {"kind": "Other", "plural": "others"}});
    let created = cluster.post(DEFINITIONS, copied).await.ok();
    assert_eq!(created["status"]["acceptedNames"], json!({"kind": "", "plural": ""}));
    let created = cluster.get(DEFINITION).await.ok();
    assert_eq!(created["status"]["acceptedNames"]["listKind"], "CronTabList");
    let managers = created["metadata"]["managedFields"].as_array().unwrap();
    assert!(managers.iter().any(|entry| entry["manager"] == "kube-apiserver" && entry["subresource"] == "status"));
    assert_eq!(created["status"]["storedVersions"], json!(["v1"]));
    let conditions = created["status"]["conditions"].as_array().unwrap();
    assert!(conditions.iter().all(|condition| condition["status"] == "True") && conditions.len() == 2);
    assert_eq!(cluster.get(TABS).await.ok()["kind"], "CronTabList");
    let listed = cluster.get("/apis/example.com/v1").await.ok();
    let names: Vec<_> = listed["resources"].as_array().unwrap().iter().map(|entry| entry["name"].clone()).collect();
    assert_eq!(names, ["crontabs", "crontabs/status", "crontabs/scale"]);
    let group = cluster.get("/apis/example.com").await.ok();
    assert_eq!(group["preferredVersion"]["version"], "v1");
    let index = cluster.get("/openapi/v3").await.ok();
    assert!(index["paths"].get("apis/example.com/v1").is_some() && index["paths"].get("apis/apps/v1").is_some());
    let document = cluster.get("/openapi/v3/apis/example.com/v1").await.ok();
    let schema = &document["components"]["schemas"]["com.example.v1.CronTab"];
    assert_eq!(schema["properties"]["spec"]["properties"]["replicas"]["default"], 1);

    cluster.delete(&format!("{DEFINITIONS}/crontabs.example.com"), json!({})).await.ok();
    poll::until(async || cluster.get(TABS).await.code == 404).await;
}

#[tokio::test]
async fn objects_are_pruned_defaulted_and_checked() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    let spec = json!({"cronSpec": "* * * * *", "unknown": 1, "extra": {"any": [1]}, "port": "http"});
    let created = cluster.post(TABS, tab("a", spec)).await.ok();
    let want = json!({"cronSpec": "* * * * *", "replicas": 1, "extra": {"any": [1]}, "port": "http"});
    assert_eq!(created["spec"], want);
    assert_eq!(created["metadata"]["generation"], 1);
    let stored = cluster.stored("/registry/example.com/crontabs/default/a").await.unwrap();
    assert_eq!(stored["spec"], want);

    let refused = cluster.post(TABS, tab("b", json!({"cronSpec": "never", "replicas": 11}))).await;
    let message = "CronTab.example.com \"b\" is invalid: [spec.cronSpec: Invalid value: \"never\": spec.cronSpec in body \
                   should match '^(\\S+\\s){4}\\S+$', spec.replicas: Invalid value: 11: spec.replicas in body should be \
                   less than or equal to 10]";
    refused.fails(422, message);
    let refused = cluster.post(TABS, tab("b", json!({"replicas": "x"}))).await;
    let message = "CronTab.example.com \"b\" is invalid: [spec.replicas: Invalid value: \"string\": spec.replicas in body \
                   must be of type integer: \"string\", spec.cronSpec: Required value, .spec.replicas: Invalid \
                   value: 0: .spec.replicas accessor error: x is of the type string, expected int64]";
    refused.fails(422, message);
    let strict = format!("{TABS}?fieldValidation=Strict");
    let refused = cluster.post(&strict, tab("b", json!({"cronSpec": "* * * * *", "unknown": 1}))).await;
    let message = "CronTab in version \"v1\" cannot be handled as a CronTab: strict decoding error: unknown field \
                   \"spec.unknown\"";
    refused.fails(400, message);
}

#[tokio::test]
async fn subresources_selectors_columns_and_versions_work() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    let one = format!("{TABS}/a");
    cluster.post(TABS, tab("a", json!({"cronSpec": "* * * * *"}))).await.ok();
    cluster.post(TABS, tab("b", json!({"cronSpec": "1 * * * *"}))).await.ok();
    // The main resource does not write the status, and the other way round.
    let patched = cluster.merge(&one, json!({"spec": {"replicas": 2}, "status": {"replicas": 9}})).await.ok();
    assert_eq!((patched["status"].clone(), patched["metadata"]["generation"].clone()), (Value::Null, json!(2)));
    let status = json!({"spec": {"replicas": 5}, "status": {"replicas": 2, "selector": "app=a"}});
    let patched = cluster.merge(&format!("{one}/status"), status).await.ok();
    assert_eq!((&patched["spec"]["replicas"], &patched["status"]["replicas"]), (&json!(2), &json!(2)));
    assert_eq!(patched["metadata"]["generation"], 2);
    let scale = cluster.get(&format!("{one}/scale")).await.ok();
    assert_eq!(scale["status"], json!({"replicas": 2, "selector": "app=a"}));
    cluster.merge(&format!("{one}/scale"), json!({"spec": {"replicas": 4}})).await.ok();
    assert_eq!(cluster.get(&one).await.ok()["spec"]["replicas"], 4);

    let selected = cluster.get(&format!("{TABS}?fieldSelector=spec.cronSpec%3D1+*+*+*+*")).await.ok();
    assert_eq!(selected["items"].as_array().unwrap().len(), 1);
    let table = cluster.get_as(TABS, "application/json;as=Table;v=v1;g=meta.k8s.io").await.ok();
    assert_eq!(table["columnDefinitions"][1]["name"], "Spec");
    assert_eq!(table["rows"][0]["cells"], json!(["a", "* * * * *", 4]));

    let beta = cluster.get("/apis/example.com/v1beta1/namespaces/default/crontabs/a").await.ok();
    assert_eq!((&beta["apiVersion"], &beta["spec"]["replicas"]), (&json!("example.com/v1beta1"), &json!(4)));
    let listed = cluster.get("/apis/example.com/v1beta1/crontabs").await.ok();
    assert_eq!(listed["items"][0]["apiVersion"], "example.com/v1beta1");
    let mut events = cluster.watch("/apis/example.com/v1beta1/crontabs?watch=1&resourceVersion=0").await;
    assert_eq!(events.next().await.unwrap()["object"]["apiVersion"], "example.com/v1beta1");
}

#[tokio::test]
async fn a_definition_must_be_structural() {
    let cluster = Cluster::new().await;
    let mut broken = definition();
    broken["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["port"] = json!({});
    let refused = cluster.post(DEFINITIONS, broken).await;
    let message = "CustomResourceDefinition.apiextensions.k8s.io \"crontabs.example.com\" is invalid: \
                   spec.versions[0].schema.openAPIV3Schema.properties[spec].properties[port].type: Required value: must \
                   not be empty for specified object fields";
    refused.fails(422, message);
    let mut misnamed = definition();
    misnamed["metadata"]["name"] = json!("tabs.example.com");
    assert_eq!(cluster.post(DEFINITIONS, misnamed).await.code, 422);
}

#[tokio::test]
async fn objects_go_with_their_definition() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    cluster.post(TABS, tab("a", json!({"cronSpec": "* * * * *"}))).await.ok();
    let path = format!("{DEFINITIONS}/crontabs.example.com");
    let deleted = cluster.delete(&path, json!({})).await.ok();
    assert!(deleted["metadata"]["deletionTimestamp"].is_string());
    poll::until(async || cluster.get(&path).await.code == 404).await;
    assert!(cluster.stored("/registry/example.com/crontabs/default/a").await.is_none());
    // The same name can be defined again.
    cluster.post(DEFINITIONS, definition()).await.ok();
    assert_eq!(cluster.get(TABS).await.ok()["items"], json!([]));
}

#[tokio::test]
async fn a_group_has_an_api_service_while_it_is_defined() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    let service = "/apis/apiregistration.k8s.io/v1/apiservices/v1.example.com";
    poll::until(async || cluster.get(service).await.code == 200).await;
    let conditions = &cluster.get(service).await.ok()["status"]["conditions"];
    assert_eq!((&conditions[0]["status"], &conditions[0]["reason"]), (&json!("True"), &json!("Local")));
    cluster.delete(&format!("{DEFINITIONS}/crontabs.example.com"), json!({})).await.ok();
    poll::until(async || cluster.get(service).await.code == 404).await;
}

#[tokio::test]
async fn an_apply_cannot_change_the_scale_of_a_custom_resource() {
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    cluster.post(TABS, tab("a", json!({"cronSpec": "* * * * *", "replicas": 2}))).await.ok();
    let apply = async |query: &str, replicas: i64| {
        let scale = json!({"apiVersion": "autoscaling/v1", "kind": "Scale", "spec": {"replicas": replicas}});
        cluster.send(Method::PATCH, &format!("{TABS}/a/scale?fieldManager=m{query}"), APPLY, scale.to_string()).await
    };
    apply("", 3).await.fails_with(409, "Apply failed with 1 conflict");
    apply("&force=true", 3).await.fails_with(500, "failed to convert new object");
    assert_eq!(apply("", 2).await.ok()["spec"]["replicas"], 2);

    cluster.merge(&format!("{TABS}/a"), json!({"metadata": {"managedFields": [{}]}})).await.ok();
    apply("", 2).await.fails_with(500, "failed to create manager for existing fields");
}
