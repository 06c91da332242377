//! What a server remembers of its objects does not show in other API versions, or after a definition has changed.

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::*;

const STEPS: usize = 6;
const JSON: &str = "application/json";

fn scalers(version: &str) -> String {
    format!("/apis/autoscaling/{version}/namespaces/default/horizontalpodautoscalers")
}

/// The items of a list; `None` while its resource is not served.
async fn items(cluster: &Cluster, path: &str, accept: &str) -> Option<Value> {
    let reply = cluster.get_as(path, accept).await;
    let is_served = reply.code.is_success();
    let list = if is_served && accept == PROTOBUF { crate::protobuf::decode(&reply.text).unwrap() } else { reply.body };
    is_served.then(|| list["items"].clone())
}

#[tokio::test]
async fn lists_equal_those_of_a_new_server_in_each_version_and_after_a_definition_changes() {
    let mut random = StdRng::seed_from_u64(1);
    let cluster = Cluster::new().await;
    cluster.post(DEFINITIONS, definition()).await.ok();
    let mut lists = vec![(TABS.to_owned(), JSON), (TABS.replace("/v1/", "/v1beta1/"), JSON)];
    for version in ["v1", "v2"] {
        lists.extend([(scalers(version), JSON), (scalers(version), PROTOBUF)]);
    }

    for step in 0..STEPS {
        let name = format!("o{step}");
        cluster.post(TABS, tab(&name, json!({"cronSpec": "* * * * *", "port": random.random::<u16>()}))).await.ok();
        let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
        let spec = json!({"maxReplicas": random.random_range(1..100), "scaleTargetRef": target});
        let path = scalers(["v1", "v2"][step % 2]);
        cluster.post(&path, json!({"metadata": {"name": name}, "spec": spec})).await.ok();

        // The new field's default applies to stored objects, and the field of the step before is pruned.
        let default = random.random::<u16>();
        let field = format!("field{step}");
        let mut versions = definition()["spec"]["versions"].take();
        versions[0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"][&field] =
            json!({"type": "integer", "default": default});
        cluster.merge(DEFINITION, json!({"spec": {"versions": versions}})).await.ok();
        poll::until(async || items(&cluster, TABS, JSON).await.is_some_and(|all| all[0]["spec"][&field] == default))
            .await;

        // The order decides which version a cached object is first asked for.
        let fresh = cluster.restart().await;
        lists.shuffle(&mut random);
        let mut expected = Vec::new();
        for (path, accept) in lists.iter().rev() {
            poll::until(async || items(&fresh, path, accept).await.is_some()).await;
            expected.push(items(&fresh, path, accept).await.unwrap());
        }
        for ((path, accept), expected) in lists.iter().zip(expected.into_iter().rev()) {
            assert_eq!(expected.as_array().unwrap().len(), step + 1, "{path} as {accept}");
            assert_eq!(items(&cluster, path, accept).await, Some(expected), "step {step}: {path} as {accept}");
        }
    }
}
