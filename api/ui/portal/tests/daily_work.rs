//! What the pages say of objects, and what they say when they could not look.

use http::Method;
use serde_json::{Value, json};

use super::browser::{Browser, MARKUP};
use super::cluster::{Cluster, running};
use super::poll::Poll;

const CORE: &str = "/api/v1/namespaces/default";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";

/// A definition, an object of it and other objects that need each other, in one text.
const NOTES: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: notes.example.test}
spec:
  group: example.test
  scope: Namespaced
  names: {plural: notes, kind: Note}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: lab}}
---
apiVersion: example.test/v1
kind: Note
metadata: {name: precious, namespace: lab}
spec: {'<img src=x>': '<img src=x>'}
status: {conditions: [{type: Ready, status: 'False', reason: Torn, message: '<img src=x>'}]}
---
{apiVersion: v1, kind: Service, metadata: {name: lonely}, spec: {selector: {app: gone}, ports: [{port: 80}]}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: disk}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
";

async fn main_text(browser: &mut Browser) -> String {
    browser.eval("document.querySelector('main').textContent").await.as_str().unwrap().into()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn applied_objects_need_attention_and_go_with_their_definition() {
    let Some(mut browser) = Browser::start().await else { return };
    let cluster = Cluster::start().await;
    let (link, address, _) = cluster.portal();
    browser.open(&link).await;
    browser.open(&format!("http://{address}/apply")).await;
    browser.fill(".code", NOTES).await;
    browser.click(".editor .primary").await;
    browser.wait_text("Apply 5 objects?").await;
    browser.click(".review .primary").await;
    browser.wait_text("5 of 5 objects were applied").await;
    browser.open(&format!("http://{address}/")).await;
    for text in
        ["3 things need attention", &format!("Torn: {MARKUP}"), "No pod has the labels app=gone.", "It is not bound."]
    {
        browser.wait_text(text).await;
    }
    browser.assert_text_is_text().await;
    browser.click(".attention a[href$=precious]").await;
    browser.wait_text("Specification").await;
    browser.assert_text_is_text().await;
    let definition = "apiextensions.k8s.io/v1/customresourcedefinitions";
    for page in [
        format!("object/{definition}/-/notes.example.test?do=delete"),
        format!("bulk/{definition}?do=delete&o=notes.example.test"),
    ] {
        browser.open(&format!("http://{address}/{page}")).await;
        browser.wait_text("precious").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn a_secret_is_on_no_page_until_it_is_revealed() {
    let Some(mut browser) = Browser::start().await else { return };
    let cluster = Cluster::start().await;
    let annotations = json!({"kubectl.kubernetes.io/last-applied-configuration": r#"{"stringData":{"a":"hunter2"}}"#});
    let secret =
        json!({"metadata": {"name": "db", "annotations": annotations}, "stringData": {"a": "hunter2", "b": MARKUP}});
    cluster.send(Method::POST, &format!("{CORE}/secrets"), secret).await;
    let (link, address, _) = cluster.portal();
    browser.open(&link).await;
    let has_value = "/hunter2|aHVudGVyMg/.test(document.documentElement.outerHTML)";
    for (query, is_shown) in
        [("tab=yaml&full=1", false), ("tab=edit", false), ("tab=yaml&reveal=1", true), ("reveal=b", false), ("", false)]
    {
        browser.open(&format!("http://{address}/object/core/v1/secrets/default/db?{query}")).await;
        assert_eq!(browser.eval(has_value).await, is_shown, "{query}");
        browser.assert_text_is_text().await;
    }
    browser.click("a[href$='reveal=a']").await;
    browser.wait_text("hunter2").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn a_viewer_of_pods_gets_no_buttons_and_no_false_none() {
    let Some(mut browser) = Browser::start().await else { return };
    let cluster = Cluster::start().await;
    cluster.pod("web", running()).await;
    let rules = json!([{"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "list", "watch"]}]);
    cluster.send(Method::POST, &format!("{RBAC}/roles"), json!({"metadata": {"name": "pods"}, "rules": rules})).await;
    let binding = json!({"metadata": {"name": "pods"}, "roleRef": {"kind": "Role", "name": "pods"}, "subjects": [{"kind": "User", "name": "bob"}]});
    cluster.send(Method::POST, &format!("{RBAC}/rolebindings"), binding).await;
    let (link, address, _) = cluster.portal_of("bob");
    browser.open(&link).await;
    // The authorizer learns of the binding a moment later.
    let poll = Poll::new();
    while !main_text(&mut browser).await.contains("1 in default") {
        poll.pause(|| "the list of pods".into()).await;
        browser.open(&format!("http://{address}/list/core/v1/pods")).await;
    }
    let offered = "document.querySelector('.bulk, .head .button, [data-tab=edit], [data-tab=logs], #nav a[href*=secrets]')?.outerHTML";
    assert_eq!(browser.eval(offered).await, Value::Null);
    browser.wait_live().await;
    cluster.pod("new", running()).await;
    browser.wait_text("2 in default").await;
    browser.click("main td a[href$=web]").await;
    browser.wait_text("app:1").await;
    assert_eq!(browser.eval(offered).await, Value::Null);
    let text = main_text(&mut browser).await;
    assert!(text.contains("You may not list Events in default.") && !text.contains("no recent events"), "{text}");
    browser.click("[data-tab=related]").await;
    browser.wait_text("No dependents were found in what could be searched.").await;
}
