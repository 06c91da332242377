//! The authorizer and the handler understand path, query and selectors in the same way.

use super::*;

async fn code(cluster: &Cluster, user: &User, path: &str) -> u16 {
    let request = Request::get(path).body(Bytes::new()).unwrap();
    cluster.gateway.handle(user, request).await.status().as_u16()
}

#[tokio::test]
async fn a_selector_allows_one_name_only_if_it_selects_by_that_name() {
    let cluster = Cluster::new().await;
    let rule = json!({"apiGroups": [""], "resources": ["secrets"], "verbs": ["list"], "resourceNames": ["mine"]});
    let ada = user_with(&cluster, "ada", rule).await;
    for name in ["mine", "other"] {
        cluster.post(SECRETS, named(name)).await.ok();
    }
    for selector in ["metadata.name%3Dmine", "type!%3Dx%5C%5C,metadata.name%3D%3Dmine"] {
        let list = cluster.call_as(&ada, Method::GET, &format!("{SECRETS}?fieldSelector={selector}"), "").await.ok();
        assert_eq!(list["items"].as_array().unwrap().len(), 1, "{selector}");
    }
    for selector in [
        "type!%3Dx%5C,metadata.name%3Dmine",
        "&fieldSelector=metadata.name%3Dmine",
        // Servers of aggregated APIs drop a parameter with a semicolon or a broken escape.
        "metadata.name%3Dmine,type!%3Da;b",
        "metadata.name%3Dmine,type!%3D%zz",
    ] {
        assert_eq!(code(&cluster, &ada, &format!("{SECRETS}?fieldSelector={selector}")).await, 403, "{selector}");
    }
    let node = User::new("system:node:n1", &["system:nodes"]);
    assert_eq!(code(&cluster, &node, "/api/v1/pods?fieldSelector=spec.nodeName%3Dn1").await, 200);
    assert_eq!(code(&cluster, &node, "/api/v1/pods?fieldSelector=metadata.name!%3Dx%5C,spec.nodeName%3Dn1").await, 403);
}

#[tokio::test]
async fn escapes_in_field_selectors_are_those_of_kubernetes() {
    let cluster = Cluster::new().await;
    let list = async |selector: &str| cluster.get(&format!("{SECRETS}?fieldSelector={selector}")).await;
    list("type%3Da%5C%3Db%5C,c").await.ok();
    list("type%3Da%5Cb").await.fails(400, "invalid field selector: invalid escape sequence: \\b");
    list("type%3Da%3Db").await.fails(400, "invalid field selector: unescaped character in value: 61");
}

#[tokio::test]
async fn a_review_keeps_its_requirements_apart() {
    let cluster = Cluster::new().await;
    let review = async |kind: &str, selector: Value| {
        let attributes = json!({"verb": "list", "resource": "pods", kind: selector});
        let spec = json!({"user": "system:node:n1", "groups": ["system:nodes"], "resourceAttributes": attributes});
        let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
        cluster.post(path, json!({"spec": spec})).await.ok()["status"].take()
    };
    let one = |key: &str, value: &str| json!({"requirements": [{"key": key, "operator": "In", "values": [value]}]});
    assert_eq!(review("fieldSelector", one("spec.nodeName", "n1")).await["allowed"], true);
    assert_eq!(review("fieldSelector", one("metadata.name", "a,spec.nodeName=n1")).await["allowed"], false);
    for kind in ["fieldSelector", "labelSelector"] {
        let status = review(kind, json!({"rawSelector": "spec.nodeName=n1,&"})).await;
        assert_eq!(status["allowed"], false);
        assert_eq!(status["evaluationError"], format!("spec.resourceAttributes.{kind} ignored due to parse error"));
    }
}

#[tokio::test]
async fn only_the_verb_watch_opens_a_watch() {
    let cluster = Cluster::new().await;
    let rule = |verbs: &[&str]| json!({"apiGroups": ["*"], "resources": ["*"], "verbs": verbs});
    let reader = user_with(&cluster, "reader", rule(&["get", "list"])).await;
    let watcher = user_with(&cluster, "watcher", rule(&["watch"])).await;
    for name in ["a", "b"] {
        cluster.post(MAPS, config_map(name)).await.ok();
    }
    let read = async |path: String| cluster.call_as(&reader, Method::GET, &path, "").await.ok();
    assert_eq!(read(format!("{MAPS}/a?watch=1&timeoutSeconds=1")).await["kind"], "ConfigMap");
    assert_eq!(read(format!("{MAPS}?watch=FALSE")).await["kind"], "ConfigMapList");
    let one = "/api/v1/watch/namespaces/default/configmaps/b";
    assert_eq!((code(&cluster, &reader, one).await, code(&cluster, &watcher, one).await), (403, 200));
    assert_eq!(cluster.watch(one).await.brief().await, ("ADDED".into(), "b".into()));
    assert_eq!(cluster.call_as(&watcher, Method::DELETE, one, "").await.code, 405);
}

#[tokio::test]
async fn a_watch_that_is_never_idle_ends_at_its_timeout() {
    let cluster = Cluster::new().await;
    cluster.post(MAPS, config_map("a")).await.ok();
    let mut events = cluster.watch(&format!("{MAPS}?watch=1&timeoutSeconds=1")).await;
    let start = std::time::Instant::now();
    for number in 0.. {
        cluster.merge(&format!("{MAPS}/a"), json!({"data": {"a": format!("v{number}")}})).await.ok();
        // The cache has the event after a list.
        cluster.get(MAPS).await.ok();
        if events.next().await.is_none() {
            break;
        }
        assert!(start.elapsed() < DEADLINE, "the watch outlives its timeout");
    }
}

#[tokio::test]
async fn paths_are_authorized_as_they_are_decoded() {
    let cluster = Cluster::new().await;
    let rule = json!({"apiGroups": ["acme.io"], "resources": ["gadgets"], "verbs": ["get"]});
    let ada = user_with(&cluster, "ada", rule).await;
    let gadgets = "/apis/acme.io/v1/namespaces/default/gadgets";
    assert_eq!(code(&cluster, &ada, &format!("{gadgets}/a")).await, 404);
    // The server of an aggregated API takes this for the subresource.
    assert_eq!(code(&cluster, &ada, &format!("{gadgets}/a%2Fconsole")).await, 403);
    assert_eq!(code(&cluster, &User::anonymous(), "/%6civez").await, 200);
    cluster.get(&format!("{MAPS}/..")).await.fails(400, "Name parameter invalid: \"..\": may not be '..'");
}
