//! The portal of a real cluster: a shell in a simulated container.

#[path = "../../api/ui/portal/tests/browser.rs"]
pub mod browser;
#[path = "../../api/ui/portal/tests/poll.rs"]
mod poll;
mod sharing;
mod workflow;

use browser::Browser;

use crate::cluster::Cluster;
use crate::kubectl::Kubectl;

const POD: &str = "
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  containers: [{name: main, image: busybox, command: [sleep, infinity]}]
";

/// The link that a program printed for its portal.
pub fn link(output: &str) -> String {
    let word = output.split_whitespace().find(|word| word.contains("/sign-in?code="));
    word.expect("a link to the portal").to_string()
}

/// Address of a page beside the link.
pub fn page(link: &str, path: &str) -> String {
    let (server, _) = link.split_once("/sign-in").expect("a link");
    format!("{server}{path}")
}

/// Loads a page again and again until it has a text. Some data changes without an update of the page.
pub async fn open_until(browser: &mut Browser, url: &str, text: &str) {
    let poll = poll::Poll::new();
    loop {
        browser.open(url).await;
        let found = browser.eval("document.querySelector('main')?.innerText").await;
        let found = found.as_str().unwrap_or_default();
        if found.contains(text) {
            return;
        }
        poll.pause(|| format!("{text} at {url}: {found}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn a_shell_runs_in_the_browser() {
    let Some(mut browser) = Browser::start().await else { return };
    let cluster = Cluster::dev(1, &["--portal-listen", "127.0.0.1:0"]);
    let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
    let (is_created, output) = kubectl.piped(&["apply", "-f", "-"], POD);
    assert!(is_created, "{output}");
    kubectl.ok(&["wait", "--for=condition=Ready", "pod/web", "--timeout=60s"]);
    let link = link(&cluster.programs[0].output());
    browser.open(&link).await;
    browser.open(&page(&link, "/object/core/v1/pods/default/web?tab=shell")).await;
    browser.wait("document.activeElement?.matches('#terminal textarea')").await;
    browser.write("echo one-$((1+1))").await;
    browser.press("Enter").await;
    browser.wait_text("one-2").await;
    browser.write("exit").await;
    browser.press("Enter").await;
    browser.wait_text("The program has ended.").await;
    let blocked: Vec<_> = browser.errors.iter().filter(|error| error.contains("Content Security")).collect();
    assert!(blocked.is_empty(), "{blocked:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn logs_are_queried_in_the_browser() {
    let Some(mut browser) = Browser::start().await else { return };
    let cluster = Cluster::dev(2, &["--portal-listen", "127.0.0.1:0"]);
    let link = link(&cluster.programs[0].output());
    browser.open(&link).await;
    browser.press("g").await;
    browser.press("l").await;
    browser.wait("document.querySelector('h1')?.textContent === 'Log queries'").await;
    // Lines come within a second or two, rows of objects with the first query on them.
    let queries = [
        ("AKSControlPlane | where Message contains 'scheduler started' | project Category", "kube-scheduler"),
        ("KubeNodeInventory | summarize Nodes = dcount(Computer) | extend Text = strcat(Nodes, ' found')", "2 found"),
    ];
    for (query, text) in queries {
        let encoded = browser.eval(&format!("encodeURIComponent({})", serde_json::json!(query))).await;
        let url = page(&link, &format!("/logs?span=&query={}", encoded.as_str().unwrap()));
        open_until(&mut browser, &url, text).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn a_deployment_is_rolled_back_in_the_browser() {
    let Some(mut browser) = Browser::start().await else { return };
    let cluster = Cluster::dev(1, &["--portal-listen", "127.0.0.1:0"]);
    let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
    kubectl.ok(&["create", "deployment", "web", "--image=web:1"]);
    kubectl.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    kubectl.ok(&["set", "image", "deployment/web", "web=web:2"]);
    kubectl.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    let link = link(&cluster.programs[0].output());
    browser.open(&link).await;
    browser.open(&page(&link, "/object/apps/v1/deployments/default/web")).await;
    browser.click(".head a[href*=rollback]").await;
    browser.wait_text("Roll back to revision 1").await;
    browser.click(".review .primary").await;
    kubectl.until(&["get", "deployment", "web", "-o", "wide"], "web:1");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn a_drain_of_selected_nodes_names_the_pods_that_would_be_lost() {
    let Some(mut browser) = Browser::start().await else { return };
    let cluster = Cluster::dev(1, &["--portal-listen", "127.0.0.1:0"]);
    let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
    assert!(kubectl.piped(&["apply", "-f", "-"], POD).0);
    kubectl.ok(&["wait", "--for=condition=Ready", "pod/web", "--timeout=60s"]);
    let node = kubectl.ok(&["get", "pod/web", "-o", "jsonpath={.spec.nodeName}"]);
    let link = link(&cluster.programs[0].output());
    browser.open(&link).await;
    open_until(&mut browser, &page(&link, &format!("/bulk/core/v1/nodes?do=drain&o={node}")), "lost: web").await;
}
