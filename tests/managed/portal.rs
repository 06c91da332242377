//! The region's portal in front of a real region.

use super::Region;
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
