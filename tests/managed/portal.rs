//! The region's portal in front of a real region.

use serde_json::{Value, json};

use super::{Region, path_of};
use crate::portal::browser::Browser;
use crate::portal::{link, open_until, page};

/// Pages of the region with a text that each shows once its data arrived.
const PAGES: &[(&str, &str)] = &[
    ("/", "Forecast for the month"),
    ("/pools", "nodepool1"),
    ("/upgrades", "1.35"),
    ("/autoscaler", "There were none."),
    ("/activity", "Create"),
    ("/costs?by=pool", "c1 / nodepool1"),
    ("/quotas", "Total Regional vCPUs"),
    ("/logs?span=&query=AKSControlPlane | summarize Lines%3Dcount() by bin(TimeGenerated, 1s)", " row"),
    ("/cluster/default/c1/list/core/v1/nodes", "Ready"),
    ("/cluster/default/c1/idle", "capacity that no pod requests"),
    ("/cluster/default/c1/nodes", "1 of 1 node is ready"),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn a_region_is_seen_and_scaled_in_the_browser() {
    let Some(mut browser) = Browser::start().await else { return };
    let region = Region::start(&["--portal-listen", "127.0.0.1:0"]);
    region.run(&["create", "c1", "--node-count", "1"]);
    let link = link(&region.program.output());
    browser.open(&link).await;
    for (path, text) in PAGES {
        open_until(&mut browser, &page(&link, path), text).await;
    }
    browser.open(&page(&link, "/managed/default/c1?do=scale&pool=nodepool1")).await;
    browser.fill("#count", "2").await;
    browser.wait_text("Scale nodepool1 to 2 nodes").await;
    browser.click(".review .primary").await;
    browser.wait("[...document.querySelectorAll('td.n')].some((cell) => cell.textContent === '2')").await;
    browser.click("a[href='/cluster/default/c1/']").await;
    browser.click("#nav a[data-go=n]").await;
    browser.wait_live().await;
    browser.wait("document.querySelectorAll('main tbody tr').length === 2").await;

    // Ages have the cluster's time.
    region.run(&["advance", "c1", "123d12h"]);
    open_until(&mut browser, &page(&link, "/cluster/default/c1/list/core/v1/nodes"), "123d").await;
    open_until(&mut browser, &page(&link, "/managed/default/c1"), "123d ahead").await;
}

/// Opens a form with these values and confirms it. Returns the properties of the cluster after the change.
async fn confirm(browser: &mut Browser, region: &Region, form: &str) -> Value {
    browser.open(&page(&link(&region.program.output()), form)).await;
    browser.click(".review .primary").await;
    browser.wait_text("Spent this month").await;
    tokio::task::block_in_place(|| region.api().settled(&path_of("c"))["properties"].take())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn clusters_and_pools_are_created_and_upgraded_with_the_options_of_the_command_line() {
    let Some(mut browser) = Browser::start().await else { return };
    let region = Region::start(&["--portal-listen", "127.0.0.1:0"]);
    browser.open(&link(&region.program.output())).await;
    let cluster =
        confirm(&mut browser, &region, "/create?name=c&count=1&kubernetesVersion=1.34.4&nodeLabels=a=b").await;
    assert_eq!(cluster["agentPoolProfiles"][0]["nodeLabels"], json!({"a": "b"}));

    for (change, pointer, expected) in [
        ("add-pool&name=w&count=1&osType=Windows&minCount=1&maxCount=2", "/1/enableAutoScaling", json!(true)),
        ("fix-count&pool=w", "/1/enableAutoScaling", json!(false)),
        ("upgrade&version=1.35.3&scope=Control+plane+only&checks=Disregard", "/1/orchestratorVersion", json!("1.34.4")),
        ("upgrade-pool&pool=w", "/1/currentOrchestratorVersion", json!("1.35.3")),
        ("upgrade-pool&pool=nodepool1&version=the+newest+node+image", "/0/orchestratorVersion", json!("1.34.4")),
        ("stop-pool&pool=w", "/1/powerState/code", json!("Stopped")),
        ("start-pool&pool=w", "/1/powerState/code", json!("Running")),
    ] {
        let cluster = confirm(&mut browser, &region, &format!("/managed/default/c?do={change}")).await;
        assert_eq!(cluster["agentPoolProfiles"].pointer(pointer), Some(&expected), "{change}");
    }
}
