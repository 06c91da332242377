//! Each view of a list equals the plain computation from its objects, while objects and their definition change.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;

const BETA_TABS: &str = "/apis/example.com/v1beta1/namespaces/default/crontabs";
const SCHEDULES: [&str; 2] = ["1 * * * *", "2 * * * *"];

/// What differs between the definitions of the test.
#[derive(Clone, Copy)]
struct Variant {
    /// The field of the spec that the only column shows.
    column: &'static str,
    /// Whether the beta version has the field `port`.
    has_port: bool,
    short_name: &'static str,
    /// The default of the field `zone`.
    zone: Option<&'static str>,
    is_zone_selectable: bool,
    stores_beta: bool,
}

fn definition_of(variant: Variant) -> Value {
    let mut definition = definition();
    let spec = &mut definition["spec"];
    let mut zone = json!({"type": "string"});
    if let Some(default) = variant.zone {
        zone["default"] = default.into();
    }
    spec["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["zone"] = zone;
    if variant.is_zone_selectable {
        spec["versions"][0]["selectableFields"] = json!([{"jsonPath": ".spec.zone"}, {"jsonPath": ".spec.cronSpec"}]);
    }
    spec["versions"][0]["storage"] = (!variant.stores_beta).into();
    spec["versions"][1]["storage"] = variant.stores_beta.into();

    let mut schema = spec["versions"][0]["schema"].clone();
    if !variant.has_port {
        schema["openAPIV3Schema"]["properties"]["spec"]["properties"].as_object_mut().unwrap().remove("port");
    }
    // Versions with equal schemas must also have equal selectable fields.
    schema["openAPIV3Schema"]["description"] = json!("beta");
    spec["versions"][1]["schema"] = schema;
    spec["versions"][0]["additionalPrinterColumns"] =
        json!([{"name": "Only", "type": "string", "jsonPath": format!(".spec.{}", variant.column)}]);
    spec["names"]["shortNames"] = json!([variant.short_name]);
    definition
}

async fn items(cluster: &Cluster, path: &str) -> Vec<Value> {
    cluster.get(path).await.ok()["items"].as_array().unwrap().clone()
}

/// The short names in both forms of discovery.
async fn short_names(cluster: &Cluster) -> [Value; 2] {
    let accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
    let groups = cluster.get_as("/apis", accept).await.ok();
    let group = groups["items"].as_array().unwrap().iter().find(|group| group["metadata"]["name"] == "example.com");
    let version = cluster.get("/apis/example.com/v1").await.ok();
    [&group.unwrap()["versions"][0], &version].map(|version| version["resources"][0]["shortNames"][0].clone())
}

async fn check_views(cluster: &Cluster, variant: Variant) {
    let objects = items(cluster, TABS).await;
    let each = |view: &dyn Fn(&Value) -> Value| objects.iter().map(view).collect::<Vec<_>>();
    let those = |wanted: &dyn Fn(&Value) -> bool| objects.iter().filter(|one| wanted(one)).cloned().collect::<Vec<_>>();
    assert!(objects.iter().all(|object| object["kind"] == "CronTab" && object["apiVersion"] == "example.com/v1"));

    assert!(objects.iter().all(|object| variant.zone.is_none() || object["spec"]["zone"].is_string()));

    let first = cluster.get(&format!("{TABS}?limit=2")).await.ok();
    let rest = match first["metadata"]["continue"].as_str().unwrap() {
        "" => Vec::new(),
        token => items(cluster, &format!("{TABS}?continue={token}")).await,
    };
    assert_eq!([first["items"].as_array().unwrap().clone(), rest].concat(), objects);

    let list = cluster.get_as(TABS, "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1").await.ok();
    let partial = |object: &Value| json!({"apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata", "metadata": object["metadata"]});
    let expected = if objects.is_empty() { Value::Null } else { json!(each(&partial)) };
    assert_eq!(list["items"], expected);

    let in_beta = |object: &Value| {
        let mut object = object.clone();
        object["apiVersion"] = json!("example.com/v1beta1");
        object["spec"].as_object_mut().unwrap().retain(|name, _| variant.has_port || name != "port");
        object
    };
    assert_eq!(items(cluster, BETA_TABS).await, each(&in_beta));

    let table = cluster.get_as(TABS, "application/json;as=Table;g=meta.k8s.io;v=v1").await.ok();
    let cells: Vec<_> = table["rows"].as_array().unwrap().iter().map(|row| row["cells"].clone()).collect();
    assert_eq!(cells, each(&|object| json!([object["metadata"]["name"], object["spec"][variant.column]])));

    let labelled = items(cluster, &format!("{TABS}?labelSelector=team%3Da")).await;
    assert_eq!(labelled, those(&|object| object["metadata"]["labels"]["team"] == "a"));
    let scheduled = items(cluster, &format!("{TABS}?fieldSelector=spec.cronSpec%3D1+*+*+*+*")).await;
    assert_eq!(scheduled, those(&|object| object["spec"]["cronSpec"] == SCHEDULES[0]));
    let in_zone = format!("{TABS}?fieldSelector=spec.zone%3Dx");
    if variant.is_zone_selectable {
        assert_eq!(items(cluster, &in_zone).await, those(&|object| object["spec"]["zone"] == "x"));
    } else {
        cluster.get(&in_zone).await.fails_with(400, "spec.zone");
    }
}

#[tokio::test]
async fn views_follow_their_objects_and_their_definition() {
    let cluster = Cluster::new().await;
    let mut random = SmallRng::seed_from_u64(1);
    let mut variant = Variant {
        column: "cronSpec",
        has_port: true,
        short_name: "s",
        zone: None,
        is_zone_selectable: false,
        stores_beta: false,
    };
    cluster.post(DEFINITIONS, definition_of(variant)).await.ok();
    let zones = [None, Some("x"), Some("y"), None, Some("x"), None, Some("y"), Some("x")];
    for (short_name, zone) in ["a", "b", "c", "d", "e", "f", "g", "h"].into_iter().zip(zones) {
        let column = ["cronSpec", "port"].choose(&mut random).unwrap();
        variant = Variant {
            column,
            has_port: !variant.has_port,
            short_name,
            zone,
            is_zone_selectable: random.random_ratio(3, 4),
            stores_beta: random.random(),
        };
        cluster.merge(DEFINITION, json!({"spec": definition_of(variant)["spec"]})).await.ok();
        poll::until(async || short_names(&cluster).await == [short_name; 2]).await;
        check_views(&cluster, variant).await;

        for _ in 0..8 {
            let name = format!("t{}", random.random_range(0..6));
            let path = format!("{TABS}/{name}");
            let mut object = tab(&name, json!({"cronSpec": SCHEDULES.choose(&mut random)}));
            object["metadata"]["labels"] = json!({"team": (["a", "b"].choose(&mut random))});
            if random.random() {
                object["spec"]["port"] = json!("http");
            }
            if random.random_ratio(1, 5) {
                cluster.delete(&path, json!({})).await;
            } else {
                cluster.send(Method::PATCH, &format!("{path}?fieldManager=m"), APPLY, object.to_string()).await.ok();
            }
            check_views(&cluster, variant).await;
        }
    }
}
