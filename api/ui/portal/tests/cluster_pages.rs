//! What all pages of a cluster have in common: keys, live updates, the end of a session; and actions on several rows.

use http::Method;
use serde_json::{Value, json};

use super::browser::Browser;
use super::cluster::{Cluster, running};

/// Pages that follow the cluster, each with a text that it has once `node-2` is there.
const LIVE: &[(&str, &str)] = &[
    ("/nodes", "2 of 2 nodes are ready"),
    ("/idle", "For 2 nodes"),
    ("/list/core/v1/nodes", "2 in all"),
    ("/list/core/v1/pods", "1 in all"),
    ("/object/core/v1/nodes/-/node-1", "Conditions"),
    ("/object/core/v1/pods/default/web", "Running"),
    ("/", "Nothing needs attention"),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn pages_are_reached_by_keyboard() {
    let Some(mut browser) = Browser::start().await else { return };
    let cluster = Cluster::start().await;
    cluster.node("node-1", false).await;
    cluster.pod("web", running()).await;
    let (link, ..) = cluster.portal();
    browser.open(&link).await;
    let pages =
        [("p", "Pods"), ("m", "Nodes"), ("c", "Node costs"), ("e", "Events"), ("d", "Deployments"), ("n", "Nodes")];
    for (key, title) in pages {
        browser.press("g").await;
        browser.press(key).await;
        browser.wait(&format!("document.querySelector('h1')?.textContent === '{title}'")).await;
    }
    browser.press("j").await;
    browser.press("Enter").await;
    browser.wait("document.querySelector('h1')?.textContent === 'node-1'").await;
    browser.press("y").await;
    browser.wait_text("kind: Node").await;
    browser.press("?").await;
    browser.wait("document.getElementById('help').open").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn pages_follow_the_cluster_and_say_when_the_session_ends() {
    let Some(mut browser) = Browser::start().await else { return };
    let cluster = Cluster::start().await;
    cluster.node("node-1", false).await;
    cluster.pod("web", running()).await;
    let (link, address, _) = cluster.portal();
    browser.open(&link).await;
    browser.open(&format!("http://{address}/nodes")).await;
    browser.wait_text("1 of 1 node is ready").await;
    browser.wait_live().await;
    cluster.node("node-2", false).await;
    for (page, text) in LIVE {
        if *page != "/nodes" {
            browser.open(&format!("http://{address}{page}")).await;
        }
        browser.wait_text(text).await;
        browser.wait_live().await;
    }
    cluster.node("node-2", true).await;
    browser.wait_text("1 thing needs attention").await;
    browser.eval("fetch('/sign-out', {method: 'POST'}).then(() => true)").await;
    browser.wait_text("Signed out: sign in again").await;
    for (page, _) in LIVE {
        browser.open(&format!("http://{address}{page}")).await;
        browser.wait_text("Sign in to test").await;
        let next = browser.eval("document.querySelector('input[name=next]').value").await;
        assert_eq!(next, *page, "the way back");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn several_objects_are_changed_at_once() {
    let Some(mut browser) = Browser::start().await else { return };
    let cluster = Cluster::start().await;
    for name in ["a", "b", "c"] {
        cluster.node(name, false).await;
    }
    let (link, address, _) = cluster.portal();
    browser.open(&link).await;
    browser.open(&format!("http://{address}/list/core/v1/nodes")).await;
    assert_eq!(browser.eval("document.querySelector('.bulk').checkVisibility()").await, false);
    browser.click("input[value=a]").await;
    // The second row by keyboard.
    browser.press("j").await;
    browser.press("j").await;
    browser.press("x").await;
    browser.click(".bulk button[value=cordon]").await;
    browser.wait_text("Cordon 2 Nodes?").await;
    browser.click(".review .primary").await;
    browser.wait("location.pathname === '/list/core/v1/nodes'").await;
    let is_cordoned = async |name: &str| {
        cluster.send(Method::GET, &format!("/api/v1/nodes/{name}"), Value::Null).await["spec"]["unschedulable"] == true
    };
    assert!(is_cordoned("a").await && is_cordoned("b").await && !is_cordoned("c").await);
    browser.click("#all").await;
    browser.click(".bulk button[value=delete]").await;
    browser.wait_text("Delete 3 Nodes?").await;
    // Another user deletes one of them, and creates one with the same name.
    cluster.send(Method::DELETE, "/api/v1/nodes/b", json!({})).await;
    cluster.node("b", false).await;
    browser.click(".review .danger").await;
    browser.wait_text("2 of 3 done").await;
    browser.wait_text("Not done: b").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn rows_that_are_selected_before_the_script_runs_stay_selected() {
    let Some(mut browser) = Browser::start().await else { return };
    let cluster = Cluster::start().await;
    cluster.node("a", false).await;
    let (link, address, _) = cluster.portal();
    browser.open(&link).await;
    // Modules run after the document has become interactive.
    let early =
        "document.addEventListener('readystatechange', () => document.getElementById('all').click(), {once: true})";
    browser.call("Page.addScriptToEvaluateOnNewDocument", json!({"source": early})).await;
    browser.open(&format!("http://{address}/list/core/v1/nodes")).await;
    assert_eq!(browser.eval("document.querySelector('input[value=a]').checked").await, true);
}
