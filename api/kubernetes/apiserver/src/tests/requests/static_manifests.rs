//! Webhooks and policies from files.

use std::path::Path;

use super::super::webhooks::Hook;
use super::*;
use crate::{ConfigFile, FeatureGates};

const PLUGIN: &str = "ValidatingAdmissionPolicy";
const POLICY: &str = "# A comment before the first document.
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: names.static.k8s.io}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: ['*'], apiVersions: ['*'], operations: [CREATE], resources: [configmaps, validatingadmissionpolicybindings]}]
  validations: [{expression: object.metadata.name != 'bad'}]
---
apiVersion: v1
kind: List
items:
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicyBinding
  metadata: {name: all.static.k8s.io}
  spec: {policyName: names.static.k8s.io, validationActions: [Deny]}
---
";

/// Replaces the folder's manifest in one step.
fn write(folder: &Path, text: &str) {
    std::fs::write(folder.join("new"), text).unwrap();
    std::fs::rename(folder.join("new"), folder.join("manifest.yaml")).unwrap();
}

fn config(plugin: &str, folder: &Path) -> Config {
    let version = "apiserver.config.k8s.io/v1";
    let kind =
        if plugin == PLUGIN { "ValidatingAdmissionPolicyConfiguration" } else { "WebhookAdmissionConfiguration" };
    let plugin =
        json!({"name": plugin, "configuration": {"apiVersion": version, "kind": kind, "staticManifestsDir": folder}});
    let file = json!({"apiVersion": version, "kind": "AdmissionConfiguration", "plugins": [plugin]});
    Config { admission: Some(ConfigFile::from_text(file.to_string())), ..Config::without_controllers() }
}

#[tokio::test]
async fn a_static_policy_also_guards_bindings_and_follows_only_valid_changes() {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), POLICY);
    let cluster = Cluster::with(config(PLUGIN, folder.path())).await;
    let create = async |name: &str| cluster.post(&format!("{MAPS}?dryRun=All"), config_map(name)).await;
    create("bad").await.fails_with(422, "names.static.k8s.io");
    create("worse").await.ok();
    let bindings = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings";
    let binding = json!({"metadata": {"name": "bad"}, "spec": {"policyName": "p", "validationActions": ["Deny"]}});
    cluster.post(bindings, binding).await.fails_with(422, "names.static.k8s.io");
    assert_eq!(cluster.get(bindings).await.ok()["items"], json!([]));

    write(folder.path(), "{");
    poll::until(async || {
        String::from_utf8_lossy(&cluster.get("/metrics").await.text).contains("Policy\",status=\"failure")
    })
    .await;
    assert_eq!(create("bad").await.code, 422);
    write(folder.path(), &POLICY.replace("'bad'", "'worse'"));
    poll::until(async || create("worse").await.code == 422).await;
    create("bad").await.ok();
}

#[tokio::test]
async fn the_metrics_count_the_first_load_and_have_the_hash_of_the_manifests_in_effect() {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), POLICY);
    let cluster = Cluster::with(config(PLUGIN, folder.path())).await;
    let has = async |text: &str| String::from_utf8_lossy(&cluster.get("/metrics").await.text).contains(text);
    let hash = |text: &str| kelson_generic::metrics::hash_label(format!("{text}\0").as_bytes());
    poll::until(async || has("Policy\",status=\"success\"} 1\n").await).await;
    assert!(has(&hash(POLICY)).await);

    let changed = POLICY.replace("'bad'", "'worse'");
    write(folder.path(), &changed);
    poll::until(async || has(&hash(&changed)).await).await;
    assert!(!has(&hash(POLICY)).await);
}

#[tokio::test]
async fn the_metrics_name_the_server_by_the_hash_that_kube_apiserver_has_on_that_host() {
    let folder = tempfile::tempdir().unwrap();
    let identity_host = Some("testAPIServerID".into());
    let cluster = Cluster::with(Config { identity_host, ..config(PLUGIN, folder.path()) }).await;
    let label = "apiserver_id_hash=\"sha256:3c607df3b2bf22c9";
    poll::until(async || String::from_utf8_lossy(&cluster.get("/metrics").await.text).contains(label)).await;
}

#[tokio::test]
async fn a_folder_that_stays_invalid_counts_as_a_failure_again() {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), POLICY);
    let cluster = Cluster::with(config(PLUGIN, folder.path())).await;

    write(folder.path(), "{");
    let repeated = regex::bytes::Regex::new(r#"reloads_total.*Policy",status="failure"\} [3-9]"#).unwrap();
    poll::until(async || repeated.is_match(&cluster.get("/metrics").await.text)).await;
}

#[tokio::test]
async fn a_static_webhook_sees_webhook_configurations_and_leases() {
    let hook = Hook::start(|_| json!({"allowed": false})).await;
    let resources = ["mutatingwebhookconfigurations", "leases"];
    let manifest = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": {"name": "a.static.k8s.io"},
        "webhooks": [{
            "name": "hook.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": hook.client_config(),
            "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["UPDATE"], "resources": resources}],
        }],
    });
    let folder = tempfile::tempdir().unwrap();
    write(folder.path(), &manifest.to_string());
    let cluster = Cluster::with(config("MutatingAdmissionWebhook", folder.path())).await;
    for path in [
        "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations",
        "/apis/coordination.k8s.io/v1/namespaces/default/leases",
    ] {
        let object = cluster.post(path, named("a")).await.ok();
        cluster.put(&format!("{path}/a"), object).await.fails_with(400, "hook.example.com");
    }
}

#[tokio::test]
async fn a_mistake_in_a_manifest_or_a_version_without_the_gate_prevents_the_start() {
    let folder = tempfile::tempdir().unwrap();
    let refusal = async |config| Gateway::start(Arc::new(ModelStore::new()), config).await.err().unwrap().to_string();
    for (text, why) in [
        (POLICY.replace("all.static.k8s.io", "all"), "must have a name ending"),
        (POLICY.replace("policyName: names", "policyName: other"), "which the folder lacks"),
        (POLICY.replace("validations", "validatoins"), "unknown field"),
        (POLICY.replace("!=", "!"), "spec.validations[0].expression"),
        (POLICY.replace("spec:\n", "spec:\n  paramKind: {apiVersion: v1, kind: ConfigMap}\n"), "spec.paramKind"),
        (POLICY.replace("kind: Validating", "kind: Mutating"), "expected a ValidatingAdmissionPolicy or"),
        (POLICY.repeat(2), "duplicate name"),
    ] {
        write(folder.path(), &text);
        let found = refusal(config(PLUGIN, folder.path())).await;
        assert!(found.contains(why), "{found}");
    }
    assert!(refusal(config(PLUGIN, &folder.path().join("absent"))).await.contains("cannot read"));
    for plugin in [PLUGIN, "ValidatingAdmissionWebhook"] {
        let mut listed = config(plugin, Path::new("/a"));
        listed.admission =
            listed.admission.map(|file| ConfigFile::from_text(file.text.replace(r#""/a""#, r#"["/a"]"#)));
        assert!(refusal(listed).await.contains("staticManifestsDir"));
    }
    let older = Config { features: FeatureGates::new(36, &[].into()).unwrap(), ..config(PLUGIN, folder.path()) };
    assert!(refusal(older).await.contains("ManifestBasedAdmissionControlConfig"));
}
