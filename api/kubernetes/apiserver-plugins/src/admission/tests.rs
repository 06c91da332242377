use std::time::{Duration, Instant};

use serde_json::json;

use super::*;
use crate::testing::{FakeHttp, kubeconfig};

fn load(name: &str, configuration: Value) -> Result<AdmissionConfig, String> {
    let http: Arc<dyn HttpClient> =
        FakeHttp::new(|_, review| match review["spec"]["containers"][0]["image"].as_str() {
            Some("good") => Ok(json!({"status": {"allowed": true, "auditAnnotations": {"scan": "clean"}}})),
            Some("bad") => Ok(json!({"status": {"allowed": false, "reason": "unsigned"}})),
            _ => Err(503),
        });
    let plugins = json!([{"name": name, "configuration": configuration}]);
    let file = json!({"apiVersion": VERSIONS[0], "kind": "AdmissionConfiguration", "plugins": plugins});
    AdmissionConfig::load(Some(&ConfigFile::from_text(file.to_string())), &|plugin| plugin == name, &http)
}

#[test]
fn each_namespace_has_its_own_rate_of_events() {
    let limits = json!([{"type": "Namespace", "qps": 1, "burst": 2}]);
    let document =
        json!({"apiVersion": "eventratelimit.admission.k8s.io/v1alpha1", "kind": "Configuration", "limits": limits});
    let plugin = load("EventRateLimit", document).unwrap().event_rate.unwrap();
    let start = Instant::now();
    let write = |namespace, seconds| {
        plugin.admit(EventOrigin { namespace, user: "u", event: &Value::Null }, start + Duration::from_secs(seconds))
    };
    assert!(write("a", 0).is_ok() && write("a", 0).is_ok() && write("b", 0).is_ok());
    assert_eq!(write("a", 0).unwrap_err(), "limit reached on type Namespace for key a");
    assert!(write("a", 1).is_ok() && write("a", 1).is_err());
    assert!(load("EventRateLimit", Value::Null).err().unwrap().contains("no config specified"));
}

#[tokio::test]
async fn images_need_the_webhook_unless_it_may_fail() {
    let folder = tempfile::tempdir().unwrap();
    let review = async |image: &str, allows: bool| {
        let document = json!({"imagePolicy": {"kubeConfigFile": kubeconfig(folder.path()), "defaultAllow": allows}});
        let plugin = load("ImagePolicyWebhook", document).unwrap().image_policy.unwrap();
        plugin.review("n", &json!({"spec": {"containers": [{"image": image}]}}), &["containers"]).await
    };
    let admitted = |name: &str, value: &str| ImageVerdict {
        refusal: None,
        annotations: vec![(format!("imagepolicywebhook.image-policy.k8s.io/{name}"), value.into())],
    };
    assert_eq!(review("good", false).await, admitted("scan", "clean"));
    assert!(review("bad", true).await.refusal.unwrap().ends_with("denied one or more images: unsigned"));
    assert_eq!(review("unknown", false).await.refusal.unwrap(), "status 503");
    assert_eq!(review("unknown", true).await, admitted("failed-open", "true"));
}

#[test]
fn a_webhook_gets_the_credentials_whose_name_fits_best() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("users");
    let users = ["a.n.svc:8443", "a.n.svc", "*.n.svc", "*"].map(|name| json!({"name": name, "user": {"token": name}}));
    std::fs::write(&path, json!({"users": users}).to_string()).unwrap();
    let document = json!({"apiVersion": VERSIONS[0], "kind": "WebhookAdmissionConfiguration", "kubeConfigFile": path});
    let users = load("ValidatingAdmissionWebhook", document).unwrap().validating_credentials;
    for (host, port, name) in [
        ("a.n.svc", 8443, "a.n.svc:8443"),
        ("a.n.svc", 443, "a.n.svc"),
        ("b.n.svc", 443, "*.n.svc"),
        ("b.n.svc", 1, "*"),
    ] {
        assert_eq!(users.of(host, port).unwrap().token, name);
    }
}
