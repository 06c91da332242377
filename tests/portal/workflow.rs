//! A day's work in the browser, as an administrator and as the user of one namespace.

use serde_json::{Value, json};

use super::browser::{Browser, MARKUP};
use super::{link, page};
use crate::cluster::Cluster;
use crate::kubectl::Kubectl;

/// A user that may work in `shop` and nowhere else. Its ServiceAccount is in another namespace.
const USER: &str = "
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: ann, namespace: default}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: developer, namespace: shop}
rules: [{apiGroups: ['', apps, metrics.k8s.io], resources: ['*'], verbs: ['*']}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: ann, namespace: shop}
roleRef: {kind: Role, name: developer}
subjects: [{kind: ServiceAccount, name: ann, namespace: default}]
";

/// `replica` in line 7 is misspelt, and no node has the label of the selector.
const DEPLOYMENT: &str = "apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  annotations: {note: '<img src=x>'}
spec:
  replica: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {kubernetes.io/os: linus}
      containers:
      - name: app
        image: busybox
        command: [sh, -c, \"echo 'hello <img src=x>'; sleep infinity\"]
        env: [{name: NOTE, value: '<img src=x>'}]
        resources: {requests: {cpu: 200m, memory: 100Mi}}
";

struct Session {
    browser: Browser,
    /// The script of axe-core, if it is installed.
    axe: Option<String>,
}

impl Session {
    /// Waits for a text, and checks the page that has it.
    async fn see(&mut self, text: &str) {
        self.browser.wait_text(text).await;
        self.browser.assert_text_is_text().await;
        if let Some(axe) = &self.axe {
            self.browser.assert_accessible(axe).await;
        }
    }

    /// Sends a text of the editor for its review.
    async fn review(&mut self, text: &str) {
        self.browser.fill(".code", text).await;
        self.browser.click(".editor .primary").await;
    }

    /// Creates the Deployment from the start page, and repairs it.
    async fn deploy(&mut self, namespace: &str) {
        self.browser.click(".head a[href^='/apply']").await;
        self.review(DEPLOYMENT).await;
        self.see("Line 7: spec.replica: unknown field. Did you mean replicas?").await;
        let marked =
            "document.querySelector('.code').shadowRoot?.querySelector('.cm-lintRange-error')?.closest('.cm-line')";
        self.browser.wait(&format!("{marked}?.textContent.trim() === 'replica: 1'")).await;
        self.review(&DEPLOYMENT.replace("replica:", "replicas:")).await;
        self.see("Will be created").await;
        self.browser.click(".review .primary").await;
        let path = format!("/object/apps/v1/deployments/{namespace}/web");
        self.browser.wait(&format!("location.pathname === {}", json!(path))).await;
        self.browser
            .wait("document.querySelector('.notice.wrn')?.textContent.includes('node affinity/selector')")
            .await;
        self.see(&format!("NOTE={MARKUP}")).await;
        self.browser.click(".brand").await;
        self.see("didn't match Pod's node affinity/selector").await;
        self.browser.click(".attention a[href$='tab=edit']").await;
        let text = self.browser.eval("document.getElementById('text').value.replace('linus', 'linux')").await;
        let text = text.as_str().expect("the text of the editor");
        self.review(&text.replace("nodeSelector", "nodeSelecter")).await;
        self.browser.wait_text("spec.template.spec.nodeSelecter: unknown field. Did you mean nodeSelector?").await;
        self.review(text).await;
        self.browser.wait_text("Apply these changes?").await;
        self.browser.click(".review .primary").await;
        self.browser
            .wait("/^Pods\\s+1\\s+1 Running$/.test(document.querySelector('main h2')?.textContent.trim())")
            .await;
        self.browser.click("[data-tab=logs]").await;
        self.see(&format!("hello {MARKUP}")).await;
    }

    /// A simulated container uses half of its CPU request, and 80 % of its memory request.
    async fn read_usage(&mut self) {
        self.browser.click("[data-tab=usage]").await;
        self.browser.wait("[...document.querySelectorAll('.usage .value')].map((one) => one.textContent).join() === '100m,80 MiB'").await;
        self.see("Requested: 200m").await;
        self.browser.click("[data-tab=related]").await;
        self.see("2 ReplicaSets").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the programs that `make test-long` installs"]
async fn an_administrator_and_a_user_of_one_namespace_deploy_repair_and_observe() {
    let Some(browser) = Browser::start().await else { return };
    let cluster = Cluster::dev(1, &["--portal-listen", "127.0.0.1:0"]);
    let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
    let (is_created, output) = kubectl.piped(&["apply", "-f", "-"], USER);
    assert!(is_created, "{output}");
    let token = kubectl.ok(&["create", "token", "ann"]);
    let axe = kelson_skip::peer("KELSON_TEST_AXE", "the check of accessibility");
    let mut session = Session { browser, axe: None };
    let link = link(&cluster.programs[0].output());
    session.browser.open(&link).await;
    session.deploy("default").await;
    session.read_usage().await;

    kubectl.until(&["auth", "can-i", "list", "pods", "-n", "shop", "--as", "system:serviceaccount:default:ann"], "yes");
    // Both users get the same pages. axe-core is slow, so it checks them once.
    session.axe = axe.map(|file| std::fs::read_to_string(file).expect("axe-core"));
    session.browser.open(&page(&link, "/sign-in")).await;
    session.browser.fill("#credentials", token.trim()).await;
    session.browser.click(".sign-in .primary").await;
    session.browser.wait_text("Namespace shop").await;
    assert_eq!(session.browser.eval("document.querySelector('#nav a[href*=nodes]')?.href").await, Value::Null);
    session.deploy("shop").await;
    session.read_usage().await;
}
