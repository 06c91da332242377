//! What the audit log and the server's log say about requests, and what they leave out.

use std::fmt::Write;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tracing::{Event, Metadata, span};

use super::faults::HookedStore;
use super::*;
use crate::pki::Authority;
use crate::{AuditConfig, AuditFormat};

const PASSWORD: &str = "plum-tree-7";

/// A cluster with an audit log.
struct Audited {
    cluster: Cluster,
    log: tempfile::NamedTempFile,
}

impl Audited {
    async fn new(level: &str) -> Audited {
        let log = tempfile::NamedTempFile::new().unwrap();
        let rules = json!([{"level": "None", "users": ["system:apiserver"]}, {"level": level}]);
        let policy = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": rules}).to_string();
        let log_path = log.path().to_path_buf();
        let log_format = AuditFormat::Json;
        let audit = AuditConfig { policy, log_path, log_format, max_age_days: 0, max_backups: 0, max_size_mb: 0 };
        let mut config = Config { audit: Some(audit), ..Config::without_controllers() };
        config.authentication.service_account_issuers = vec!["https://issuer.example".into()];
        config.authentication.signing_key = Some(Authority::ephemeral().unwrap().service_account_key().unwrap());
        let store = ModelStore::new();
        let hooked = HookedStore(
            store.clone(),
            Arc::new(|_, key| {
                assert!(!key.ends_with(b"/faulty"), "a planted fault");
                Ok(())
            }),
        );
        let gateway = Gateway::start(Arc::new(hooked), config).await.unwrap();
        Audited { cluster: Cluster { store, gateway }, log }
    }

    /// The two events of the last request.
    fn last(&self) -> [Value; 2] {
        let text = std::fs::read_to_string(self.log.path()).unwrap();
        let lines: Vec<_> = text.lines().collect();
        lines.last_chunk().unwrap().map(|line: &str| serde_json::from_str(line).unwrap())
    }
}

/// Patches a Secret with a misspelt field. The refusal quotes the password.
async fn misspell(cluster: &Cluster, user: &User) {
    cluster.post(SECRETS, named("misspelt")).await.ok();
    let patch = json!({"stringData": {"password": PASSWORD}, "imutable": true}).to_string();
    let path = format!("{SECRETS}/misspelt?fieldValidation=Strict");
    let reply = cluster.send_as(user, Method::PATCH, &path, "application/merge-patch+json", &patch).await;
    assert!(reply.body["message"].as_str().unwrap().contains(PASSWORD), "{}", reply.body);
}

#[tokio::test]
async fn the_patch_of_a_webhook_is_logged_from_the_level_request_on() {
    use crate::tests::webhooks::{Hook, patch};
    let hook = Hook::start(|_| patch(&json!([{"op": "add", "path": "/data/b", "value": "2"}]))).await;
    let logged = r#""patch":[{"op":"add","path":"/data/b","value":"2"}],"patchType":"JSONPatch"}"#;
    for (level, wanted) in [("Metadata", None), ("Request", Some(logged))] {
        let audited = Audited::new(level).await;
        hook.register(&audited.cluster, "mutating", &["configmaps"], json!({})).await;
        audited.cluster.post(MAPS, config_map("a")).await.ok();
        let [_, event] = audited.last();
        let members = |kind: &str| {
            let text = event["annotations"][format!("{kind}.webhook.admission.k8s.io/round_0_index_0")].as_str()?;
            Some(text.split_once(r#""webhook":"hook.example.com","#)?.1)
        };
        assert_eq!((members("mutation"), members("patch")), (Some(r#""mutated":true}"#), wanted));
    }
}

#[tokio::test]
async fn events_name_what_was_created() {
    let audited = Audited::new("Metadata").await;
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    let account = audited.cluster.post(accounts, named("robot")).await.ok();
    let [_, created] = audited.last();
    assert_eq!((&created["objectRef"]["name"], &created["requestObject"]), (&json!("robot"), &Value::Null));
    audited.cluster.put(&format!("{accounts}/robot"), account.clone()).await.ok();
    let [_, updated] = audited.last();
    for field in ["uid", "resourceVersion"] {
        assert_eq!(updated["objectRef"][field], account["metadata"][field]);
    }
    audited.cluster.post(&format!("{accounts}/robot/token"), json!({"spec": {}})).await.ok();
    let [_, issued] = audited.last();
    let id = issued["annotations"]["authentication.kubernetes.io/issued-credential-id"].as_str();
    assert!(id.is_some_and(|id| id.starts_with("JTI=")), "{issued}");
}

#[tokio::test]
async fn bodies_are_recorded_after_authorization() {
    let audited = Audited::new("Request").await;
    let body = config_map("a").to_string();
    assert_eq!(audited.cluster.call_as(&User::anonymous(), Method::POST, MAPS, &body).await.code, 403);
    assert_eq!(audited.last().map(|event| event.get("requestObject").is_some()), [false, false]);
    audited.cluster.post(MAPS, config_map("a")).await.ok();
    assert_eq!(audited.last().map(|event| event.get("requestObject").is_some()), [false, true]);
}

#[tokio::test]
async fn the_request_object_is_the_one_that_the_server_has_read() {
    let audited = Audited::new("Request").await;
    let cluster = &audited.cluster;
    let logged = || audited.last()[1]["requestObject"].clone();
    let spec = json!({"containers": [{"name": "c", "image": "i"}], "HostPID": true});
    let sent = json!({"metadata": {"name": "p"}, "spec": spec});

    cluster.post(&format!("{PODS}?fieldValidation=Strict"), sent.clone()).await.fails_with(400, "HostPID");
    assert_eq!(logged(), Value::Null);
    cluster.post(PODS, sent).await.ok();
    let pod = logged();
    assert_eq!((&pod["kind"], &pod["spec"]["restartPolicy"]), (&json!("Pod"), &json!("Always")));
    assert!(pod["spec"].get("HostPID").is_none() && pod["spec"].get("tolerations").is_none(), "{pod}");

    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    let odd = json!({"metadata": {"name": "a"}, "extra": 1});
    cluster.post(accounts, named("a")).await.ok();
    cluster.put(&format!("{accounts}/a"), odd.clone()).await.ok();
    assert_eq!(logged(), json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "a"}}));
    cluster.post(&format!("{accounts}/a/token"), odd.clone()).await.ok();
    assert_eq!((&logged()["kind"], &logged()["spec"]["expirationSeconds"]), (&json!("TokenRequest"), &json!(3600)));
    cluster.merge(&format!("{accounts}/a"), odd.clone()).await.ok();
    assert_eq!(logged(), odd);

    for path in [format!("{accounts}/a"), PODS.into()] {
        cluster.delete(&path, json!({"gracePeriodSeconds": 2, "extra": 1})).await.ok();
        assert_eq!(logged(), json!({"apiVersion": "meta.k8s.io/v1", "kind": "DeleteOptions", "gracePeriodSeconds": 2}));
    }
}

#[tokio::test]
async fn each_pod_has_the_enforced_level_also_if_it_is_copied_from_an_earlier_one() {
    let audited = Audited::new("Metadata").await;
    let level = || audited.last()[1]["annotations"]["pod-security.kubernetes.io/enforce-policy"].clone();
    let mut owned = pod("");
    let owner = json!({"apiVersion": "v1", "kind": "K", "name": "o", "uid": "1"});
    owned["metadata"] = json!({"generateName": "web-", "ownerReferences": [owner]});
    for _ in 0..3 {
        audited.cluster.post(PODS, owned.clone()).await.ok();
        assert_eq!(level(), "privileged:latest");
    }

    audited.cluster.post(PODS, pod("p")).await.ok();
    audited.cluster.merge(&format!("{PODS}/p"), json!({"metadata": {"labels": {"a": "b"}}})).await.ok();
    assert_eq!(level(), "privileged:latest");
    audited.cluster.merge(&format!("{PODS}/p/status"), json!({"status": {"phase": "Running"}})).await.ok();
    assert_eq!(level(), Value::Null);
}

#[tokio::test]
async fn a_status_of_success_and_a_response_in_yaml_are_recorded() {
    let audited = Audited::new("Metadata").await;
    audited.cluster.post(PODS, pod("p")).await.ok();
    audited.cluster.post(&format!("{PODS}/p/eviction"), named("p")).await.ok();
    assert_eq!(audited.last()[1]["responseStatus"], json!({"metadata": {}, "status": "Success", "code": 201}));
    let created = audited.cluster.post(MAPS, config_map("a")).await.ok();
    audited.cluster.delete(&format!("{MAPS}/a"), json!({})).await.ok();
    assert_eq!(audited.last()[1]["responseStatus"]["details"]["uid"], created["metadata"]["uid"]);

    let audited = Audited::new("RequestResponse").await;
    audited.cluster.get_as("/api/v1/namespaces/default", "application/yaml").await.ok();
    assert_eq!(audited.last()[1]["responseObject"]["metadata"]["name"], "default");
}

#[tokio::test]
async fn the_annotations_of_all_webhooks_are_recorded_if_their_keys_are_valid() {
    use crate::tests::webhooks::Hook;
    let audited = Audited::new("Metadata").await;
    let denying = Hook::start(|_| json!({"allowed": false, "auditAnnotations": {"why": "a", "no/key": "b"}})).await;
    let failing = Hook::start(|_| json!({"allowed": true, "patchType": "JSONPatch"})).await;
    denying.register(&audited.cluster, "validating", &["configmaps"], json!({})).await;
    let configurations = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    let mut configuration = audited.cluster.get(configurations).await.ok()["items"][0].take();
    let mut second = configuration["webhooks"][0].clone();
    second["name"] = "second.example.com".into();
    second["failurePolicy"] = "Ignore".into();
    second["clientConfig"] = failing.client_config();
    configuration["webhooks"].as_array_mut().unwrap().push(second);
    let name = configuration["metadata"]["name"].as_str().unwrap();
    audited.cluster.put(&format!("{configurations}/{name}"), configuration.clone()).await.ok();

    assert_eq!(audited.cluster.post(MAPS, config_map("a")).await.code, 400);
    let annotations = audited.last()[1]["annotations"].clone();
    let keys = annotations.as_object().unwrap().keys().filter(|key| !key.starts_with("authorization.k8s.io/"));
    let failed_open = "failed-open.validating.webhook.admission.k8s.io/round_0_index_1";
    assert_eq!(Vec::from_iter(keys), [failed_open, "hook.example.com/why"]);
}

#[tokio::test]
async fn a_deprecated_version_of_a_custom_resource_is_annotated() {
    let audited = Audited::new("Metadata").await;
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    let version = json!({"name": "v1", "served": true, "storage": true, "deprecated": true, "schema": schema});
    let names = json!({"plural": "things", "kind": "Thing"});
    let spec = json!({"group": "example.com", "scope": "Cluster", "names": names, "versions": [version]});
    audited.cluster.post(DEFINITIONS, json!({"metadata": {"name": "things.example.com"}, "spec": spec})).await.ok();

    poll::until(async || audited.cluster.get("/apis/example.com/v1/things").await.code == 200).await;
    assert_eq!(audited.last()[1]["annotations"]["k8s.io/deprecated"], "true");
}

#[tokio::test]
async fn the_metadata_of_a_refused_secret_lack_its_data() {
    let audited = Audited::new("Metadata").await;
    misspell(&audited.cluster, &admin()).await;
    let [_, refused] = audited.last();
    assert_eq!(refused["responseStatus"]["reason"], "Invalid");
    assert!(!refused.to_string().contains(PASSWORD), "{refused}");
}

#[tokio::test]
async fn a_request_without_a_regular_end_has_a_last_event() {
    let audited = Audited::new("Metadata").await;
    let outcome = || audited.last().map(|event| (event["stage"].clone(), event["responseStatus"]["code"].clone()));
    // The read waits for a future revision, and its client leaves.
    assert!(audited.cluster.get(&format!("{MAPS}/a?resourceVersion=99999")).now_or_never().is_none());
    assert_eq!(outcome()[1], (json!("ResponseComplete"), json!(504)));
    assert_eq!(audited.cluster.post(MAPS, config_map("faulty")).await.code, 500);
    assert_eq!(outcome()[1], (json!("Panic"), json!(500)));
}

/// The log of this process.
static LOG: Mutex<String> = Mutex::new(String::new());

struct Recorder;

impl tracing::Subscriber for Recorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("kelson")
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut |_: &tracing::field::Field, value: &dyn std::fmt::Debug| {
            write!(LOG.lock(), "{value:?} ").unwrap();
        });
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

#[tokio::test]
async fn the_log_names_refused_requests_without_their_content() {
    tracing::subscriber::set_global_default(Recorder).unwrap();
    let cluster = Cluster::new().await;
    misspell(&cluster, &User::new("typist", &["system:masters"])).await;
    let behind_proxy = format!("{PODS}/web/proxy/reset/{PASSWORD}?token={PASSWORD}");
    assert_eq!(cluster.call_as(&User::new("visitor", &[]), Method::GET, &behind_proxy, "").await.code, 403);
    let log = LOG.lock().clone();
    assert!(log.contains("typist") && log.contains("visitor") && !log.contains(PASSWORD), "{log}");
}
