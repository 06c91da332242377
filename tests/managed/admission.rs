//! Boots and maintenance of a cluster whose user refuses all writes, with a policy or with a webhook that is down.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use kelson_node::credentials::{create_node_token, create_token};
use kelson_wire::kube::{Client, Gvr, Https, Kubeconfig};
use serde_json::{Value, json};

use super::CHANGE;
use super::shop::{CLUSTER, Shop};
use crate::cluster::{Cluster, free_port};
use crate::kubectl::Kubectl;
use crate::poll;

const RULES: &str = "[{apiGroups: ['*'], apiVersions: ['*'], operations: ['*'], resources: ['*/*']}]";
const HEAD: &str = "apiVersion: admissionregistration.k8s.io/v1\nmetadata: {name: strict}\nkind: Validating";

pub fn denying_policy() -> String {
    format!(
        "{HEAD}AdmissionPolicy
spec: {{matchConstraints: {{resourceRules: {RULES}}}, validations: [{{expression: 'false'}}]}}
---
{HEAD}AdmissionPolicyBinding
spec: {{policyName: strict, validationActions: [Deny]}}"
    )
}

pub fn absent_webhook() -> String {
    format!(
        "{HEAD}WebhookConfiguration
webhooks:
- name: strict.example.test
  clientConfig: {{url: 'https://127.0.0.1:{}'}}
  rules: {RULES}
  admissionReviewVersions: [v1]
  sideEffects: None",
        free_port()
    )
}

/// Runs `kubectl create` or `delete` on one of these manifests, and waits for its effect. `None` without kubectl.
pub fn set_admission(kubeconfig: &Path, verb: &str, manifest: &str) -> Option<()> {
    let kubectl = Kubectl::new(kubeconfig)?;
    let (is_done, text) = kubectl.piped(&[verb, "-f", "-"], manifest);
    assert!(is_done, "{text}");
    poll::until("admission has changed", CHANGE, || {
        let (is_admitted, text) = kubectl.run(&["create", "secret", "generic", "probe", "--dry-run=server"]);
        if is_admitted == (verb == "delete") { Ok(Some(())) } else { Err(text) }
    })
}

fn maintain_despite(manifest: &str) {
    let mut shop = Shop::region(&[]);
    shop.create();
    let identity =
        json!({"oidcIssuerProfile": {"enabled": true}, "securityProfile": {"workloadIdentity": {"enabled": true}}});
    shop.call(Method::PUT, CLUSTER, json!({"properties": identity})).expect("workload identity");
    shop.ok("scale shop --nodes 2");
    let kubeconfig = shop.folder(CLUSTER).join("kubeconfig");
    let Some(()) = set_admission(&kubeconfig, "create", manifest) else { return };

    for words in ["backup shop strict", "stop shop", "start shop", "sleep shop", "wake shop", "health shop"] {
        shop.ok(words);
    }
    shop.call(Method::POST, &format!("{CLUSTER}/rotateClusterCertificates"), Value::Null).expect("a rotation");
    // The webhooks of the region need its new address.
    shop.stop_region();
    shop.kelson("cloud --background --listen 127.0.0.1:0").expect("a start");
    shop.ok("start shop");

    // The backup has a Node whose VM is gone, and refuses its deletion.
    set_admission(&kubeconfig, "delete", manifest);
    shop.ok("scale shop --nodes 1");
    shop.ok("restore shop --backup strict");
    assert!(shop.has(CLUSTER, "kept"));
    assert!(shop.run("health shop").expect_err("a Node stays").contains("strict"));
    set_admission(&kubeconfig, "delete", manifest);
    shop.ok("start shop");
    shop.ok("health shop");

    set_admission(&kubeconfig, "create", manifest);
    shop.ok("delete shop");
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_policy_that_denies_everything_prevents_no_maintenance() {
    maintain_despite(&denying_policy());
}

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn a_webhook_that_is_down_prevents_no_maintenance() {
    maintain_despite(&absent_webhook());
}

#[test]
fn a_real_node_gets_its_join_token_while_a_webhook_for_secrets_is_down() {
    let dev = Cluster::dev(0, &[]);
    let shop = Shop::region(&[]);
    shop.create();
    let life = Duration::from_secs(600);
    for kubeconfig in [&dev.kubeconfig, &shop.folder(CLUSTER).join("kubeconfig")] {
        let Some(()) = set_admission(kubeconfig, "create", &absent_webhook().replace("*/*", "secrets")) else { return };
        let admin = crate::scheduler::world::client(kubeconfig);
        let token = shop.runtime.block_on(create_node_token(&admin, life, "vm")).expect("a token");
        shop.runtime.block_on(create_token(&admin, life)).expect_err("other tokens pass admission");

        let Kubeconfig { server, certificate_authority, .. } = Kubeconfig::load(kubeconfig).expect("a kubeconfig");
        let config = Kubeconfig { server, certificate_authority, token, ..Kubeconfig::default() };
        let node = Client::new(Arc::new(Https::new(&config).expect("a transport")), "node");
        let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}});
        poll::until("the first request of a node succeeds", CHANGE, || {
            let issued =
                node.create_sub::<Value>(&Gvr::SERVICE_ACCOUNTS, "kube-system", "kube-proxy", "token", &request);
            shop.runtime.block_on(issued)
        });
    }
}
