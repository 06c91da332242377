//! Guards that Kubernetes has added after an advisory or in a later release. `docs/reference/advisories.md` lists them.

use kelson_wire::kube::full;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use super::super::outbound::Webhook;
use super::super::webhooks::Hook;
use super::*;
use crate::auth::ClientCertificate;
use crate::pki::{Authority, ServerTls};
use crate::{ConfigFile, FeatureGates};

const NODES: &str = "/api/v1/nodes";
/// A guard that depends on the version would differ between these.
const VERSIONS: [u32; 2] = [FeatureGates::OLDEST_MINOR, FeatureGates::NEWEST_MINOR];

async fn start(minor: u32, config: Config) -> Cluster {
    let features = FeatureGates::new(minor, &[].into()).unwrap();
    Cluster::with(Config { version: (1, minor, 0), features, ..config }).await
}

#[tokio::test]
async fn a_new_pod_cannot_choose_its_quality_of_service_class() {
    for minor in VERSIONS {
        let cluster = start(minor, Config::without_controllers()).await;
        let mut pod = pod("p");
        pod["status"] = json!({"qosClass": "Guaranteed"});
        assert_eq!(cluster.post(PODS, pod).await.ok()["status"]["qosClass"], "BestEffort", "1.{minor}");
    }
}

#[tokio::test]
async fn the_right_to_get_opens_no_stream_to_a_container() {
    for minor in VERSIONS {
        let cluster = start(minor, Config::without_controllers()).await;
        let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
        let rule = json!({"apiGroups": [""], "resources": ["*"], "verbs": ["get"]});
        cluster.post(&format!("{rbac}/roles"), json!({"metadata": {"name": "read"}, "rules": [rule]})).await.ok();
        let binding = json!({
            "metadata": {"name": "read"}, "roleRef": {"kind": "Role", "name": "read"},
            "subjects": [{"kind": "User", "name": "ada"}],
        });
        cluster.post(&format!("{rbac}/rolebindings"), binding).await.ok();
        cluster.post(PODS, pod("p")).await.ok();

        let ada = User::new("ada", &["system:authenticated"]);
        let get = async |path: &str| cluster.call_as(&ada, Method::GET, &format!("{PODS}/{path}"), "").await;
        poll::until(async || get("p").await.code == 200).await;
        for path in ["p/exec?command=ls&stdout=true", "p/attach?stdout=true", "p/portforward?ports=80"] {
            get(path).await.fails_with(403, "cannot create resource");
        }
    }
}

#[tokio::test]
async fn a_node_gives_itself_no_owner_and_its_mirror_pods_no_resource_claim() {
    for minor in VERSIONS {
        let cluster = start(minor, enabling(&["NodeRestriction"])).await;
        let node = cluster.post(NODES, json!({"metadata": {"name": "n"}})).await.ok();
        let kubelet = User::new("system:node:n", &["system:nodes", "system:authenticated"]);
        let absent = json!({"apiVersion": "v1", "kind": "Namespace", "name": "absent", "uid": "1"});
        let patch = json!({"metadata": {"ownerReferences": [absent]}}).to_string();
        for path in [format!("{NODES}/n"), format!("{NODES}/n/status")] {
            let refusal = cluster.send_as(&kubelet, Method::PATCH, &path, MERGE, &patch).await;
            refusal.fails_with(403, "not allowed to modify ownerReferences");
        }

        // The cache is current after a list.
        cluster.get(NODES).await.ok();
        let uid = &node["metadata"]["uid"];
        let owner = json!({"apiVersion": "v1", "kind": "Node", "name": "n", "uid": uid, "controller": true});
        let claims = json!([{"name": "gpu", "resourceClaimName": "other"}]);
        let mut mirror = pod_with("p", json!({"nodeName": "n", "resourceClaims": claims}));
        mirror["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": "1"});
        mirror["metadata"]["ownerReferences"] = json!([owner]);
        let reply = cluster.call_as(&kubelet, Method::POST, PODS, &mirror.to_string()).await;
        reply.fails_with(403, "pods that reference resourceclaims");
    }
}

#[tokio::test]
async fn no_container_reads_a_secret_that_its_account_does_not_list() {
    let cluster = Cluster::with(Config::default()).await;
    let annotations = json!({"kubernetes.io/enforce-mountable-secrets": "true"});
    let account = json!({"metadata": {"name": "default", "annotations": annotations}, "secrets": [{"name": "own"}]});
    cluster.post(&format!("{NAMESPACE}/serviceaccounts"), account).await.ok();
    cluster.post(PODS, pod("running")).await.ok();
    let containers = |secret: &str| {
        let variable = json!({"name": "V", "valueFrom": {"secretKeyRef": {"name": secret, "key": "k"}}});
        [
            json!([{"name": "d", "image": "i", "env": [variable]}]),
            json!([{"name": "d", "image": "i", "envFrom": [{"secretRef": {"name": secret}}]}]),
        ]
    };
    for (secret, code) in [("own", [201, 201, 200]), ("other", [403; 3])] {
        for list in containers(secret) {
            let create = format!("{PODS}?dryRun=All");
            let debug = format!("{PODS}/running/ephemeralcontainers?dryRun=All");
            let replies = [
                cluster.post(&create, pod_with("p", json!({"containers": list}))).await,
                cluster.post(&create, pod_with("p", json!({"initContainers": list}))).await,
                cluster.merge(&debug, json!({"spec": {"ephemeralContainers": list}})).await,
            ];
            assert_eq!(replies.each_ref().map(|reply| reply.code.as_u16()), code, "{replies:?}");
        }
    }
}

#[tokio::test]
async fn the_image_policy_sees_ephemeral_containers() {
    let judge = |request: Request<hyper::body::Incoming>| async {
        let review = request.into_body().collect().await.unwrap().to_bytes();
        let status = json!({"allowed": !String::from_utf8_lossy(&review).contains("unsigned")});
        let answer = json!({"apiVersion": "imagepolicy.k8s.io/v1alpha1", "kind": "ImageReview", "status": status});
        Ok(http::Response::new(full(answer.to_string())))
    };
    let webhook = Webhook::with_handler(&["127.0.0.1"], judge).await;
    let server =
        json!({"server": format!("https://{}", webhook.address), "certificate-authority-data": webhook.bundle()});
    let kubeconfig = json!({
        "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "clusters": [{"name": "c", "cluster": server}],
    });
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("kubeconfig");
    std::fs::write(&path, kubeconfig.to_string()).unwrap();
    let plugin = json!({"name": "ImagePolicyWebhook", "configuration": {"imagePolicy": {"kubeConfigFile": path}}});
    let file =
        json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": [plugin]});
    let admission = Some(ConfigFile::from_text(file.to_string()));
    let cluster = Cluster::with(Config { admission, ..enabling(&["ImagePolicyWebhook"]) }).await;

    cluster.post(PODS, pod("p")).await.ok();
    let debug = async |image: &str| {
        let patch = json!({"spec": {"ephemeralContainers": [{"name": "d", "image": image}]}});
        cluster.merge(&format!("{PODS}/p/ephemeralcontainers"), patch).await
    };
    debug("unsigned").await.fails_with(403, "images rejected by webhook backend");
    debug("busybox").await.ok();
}

#[tokio::test]
async fn a_webhook_sees_the_stored_node_as_the_old_object() {
    let cluster = Cluster::new().await;
    let node = json!({"metadata": {"name": "n", "labels": {"a": "1"}}, "status": {"phase": "Running"}});
    cluster.post(NODES, node).await.ok();
    let hook = Hook::start(|_| json!({"allowed": true})).await;
    hook.register(&cluster, "validating", &["nodes", "nodes/status"], json!({})).await;
    for (path, value) in [("n", "2"), ("n/status", "3")] {
        let before = cluster.get(&format!("{NODES}/n")).await.ok();
        let mut changed = before.clone();
        changed["metadata"]["labels"]["a"] = value.into();
        changed["spec"]["unschedulable"] = (value == "2").into();
        changed["status"]["nodeInfo"]["osImage"] = value.into();
        cluster.put(&format!("{NODES}/{path}"), changed).await.ok();
        let seen = hook.take_last();
        for part in ["/metadata/labels", "/spec", "/status"] {
            assert_eq!(seen["oldObject"].pointer(part), before.pointer(part), "{path} {part}");
        }
    }
}

#[tokio::test]
async fn no_path_leads_to_a_custom_object_of_another_resource_or_scope() {
    let cluster = Cluster::new().await;
    let group = "/apis/example.com/v1";
    for (plural, kind, scope) in [("things", "Thing", "Namespaced"), ("globals", "Global", "Cluster")] {
        let schema = json!({"openAPIV3Schema": {"type": "object"}});
        let spec = json!({
            "group": "example.com", "scope": scope, "names": {"plural": plural, "kind": kind},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        });
        let definition = json!({"metadata": {"name": format!("{plural}.example.com")}, "spec": spec});
        cluster.post(DEFINITIONS, definition).await.ok();
    }
    let metadata = json!({"name": "g", "labels": {"content": "private"}});
    let global = json!({"apiVersion": "example.com/v1", "kind": "Global", "metadata": metadata});
    let stored = cluster.post(&format!("{group}/globals"), global).await.ok();

    for path in [
        "namespaces/default/globals",
        "namespaces/default/globals/g",
        "namespaces/../things",
        "namespaces/%2e%2e/things",
        "namespaces/..%2Fglobals/things",
        "namespaces/default/things/..%2F..%2Fglobals%2Fg",
    ] {
        for method in [Method::GET, Method::DELETE] {
            let reply = cluster.send(method, &format!("{group}/{path}"), "application/json", "").await;
            assert!(!String::from_utf8_lossy(&reply.text).contains("private"), "{path}");
        }
    }
    assert_eq!(cluster.get(&format!("{group}/globals/g")).await.ok(), stored);
    let thing = json!({"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "../../globals/h"}});
    cluster.post(&format!("{group}/namespaces/default/things"), thing).await.fails_with(422, "metadata.name");
}

#[tokio::test]
async fn long_json_patches_and_deep_json_are_refused() {
    let cluster = Cluster::new().await;
    cluster.post(MAPS, config_map("c")).await.ok();
    let operations = Value::from(vec![json!({"op": "test", "path": "/kind", "value": "ConfigMap"}); 10_001]);
    let path = format!("{MAPS}/c");
    let long = cluster.send(Method::PATCH, &path, "application/json-patch+json", operations.to_string()).await;
    assert_eq!(long.code, 413);
    let deep = format!(r#"{{"metadata":{{"name":"d"}},"a":{}{}}}"#, "[".repeat(100_000), "]".repeat(100_000));
    assert_eq!(cluster.send(Method::POST, MAPS, "application/json", deep).await.code, 400);
}

#[tokio::test]
async fn clients_cannot_choose_the_labels_of_metrics() {
    let cluster = Cluster::new().await;
    for (method, path) in [
        ("GET", MAPS),
        ("CHOSEN", MAPS),
        ("GET", "/chosen"),
        ("GET", "/healthz/chosen"),
        ("GET", "/api/v1/chosen"),
        ("GET", "/apis/chosen/chosen/chosen"),
        ("GET", "/api/v1/namespaces/chosen/pods/chosen/chosen"),
        ("POST", "/api/v1/namespaces/default/configmaps?dryRun=chosen"),
    ] {
        let request = Request::builder().method(method).uri(path).header("user-agent", "chosen");
        cluster.call(request.header("content-type", "application/chosen").body(Bytes::new()).unwrap()).await;
    }
    let metrics = String::from_utf8_lossy(&cluster.get("/metrics").await.text).to_lowercase();
    assert!(metrics.contains("apiserver_request_total{"));
    assert_eq!(metrics.lines().find(|line| line.contains("chosen")), None);
}

#[tokio::test]
async fn the_default_roles_of_a_namespace_cannot_write_endpoints() {
    for minor in VERSIONS {
        let cluster = start(minor, Config::without_controllers()).await;
        let mut verbs = std::collections::BTreeSet::new();
        for role in ["view", "edit", "admin"] {
            let path = format!("/apis/rbac.authorization.k8s.io/v1/clusterroles/system:aggregate-to-{role}");
            let role = cluster.get(&path).await.ok();
            for rule in role["rules"].as_array().unwrap() {
                if rule["resources"].to_string().contains("endpoint") {
                    verbs
                        .extend(rule["verbs"].as_array().unwrap().iter().map(|verb| verb.as_str().unwrap().to_owned()));
                }
            }
        }
        assert_eq!(Vec::from_iter(verbs), ["get", "list", "watch"], "1.{minor}");
    }
}

#[tokio::test]
async fn a_plugin_refuses_new_external_addresses_of_services() {
    let cluster = Cluster::with(enabling(&["DenyServiceExternalIPs"])).await;
    let services = format!("{NAMESPACE}/services");
    let mut service = json!({"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}]}});
    cluster.post(&services, service.clone()).await.ok();
    service["spec"]["externalIPs"] = json!(["192.0.2.1"]);
    cluster.merge(&format!("{services}/s"), service.clone()).await.fails_with(403, "external IPs");
    service["metadata"]["name"] = "t".into();
    cluster.post(&services, service).await.fails_with(403, "external IPs");
}

#[tokio::test]
async fn a_sub_path_stays_inside_its_volume() {
    let cluster = Cluster::new().await;
    for (field, path) in [("subPath", "a/../.."), ("subPath", "/etc"), ("subPathExpr", "../a")] {
        let container =
            json!({"name": "c", "image": "i", "volumeMounts": [{"name": "v", "mountPath": "/m", field: path}]});
        let pod = pod_with("p", json!({"containers": [container], "volumes": [{"name": "v"}]}));
        cluster.post(PODS, pod).await.fails_with(422, field);
    }
}

#[tokio::test]
async fn the_value_of_a_json_patch_in_a_policy_can_contain_objects() {
    let cluster = Cluster::new().await;
    let group = "/apis/admissionregistration.k8s.io/v1";
    let expression = "[JSONPatch{op: 'add', path: '/spec/tolerations', value: [Object.spec.tolerations{key: 'a'}]}]";
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]});
    let spec = json!({
        "matchConstraints": {"resourceRules": [rule]}, "reinvocationPolicy": "Never",
        "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": expression}}],
    });
    let named = |spec: Value| json!({"metadata": {"name": "m"}, "spec": spec});
    cluster.post(&format!("{group}/mutatingadmissionpolicies"), named(spec)).await.ok();
    cluster.post(&format!("{group}/mutatingadmissionpolicybindings"), named(json!({"policyName": "m"}))).await.ok();
    assert_eq!(cluster.post(PODS, pod("p")).await.ok()["spec"]["tolerations"][0]["key"], "a");
}

#[test]
fn only_the_first_certificate_of_a_chain_names_the_user() {
    let named = |name: &str, is_ca: IsCa| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = is_ca;
        (params, KeyPair::generate().unwrap())
    };
    let (root, root_key) = named("root", IsCa::Ca(BasicConstraints::Unconstrained));
    let serving = Authority::ephemeral().unwrap().admin().unwrap();
    let tls = ServerTls::new(&serving, &root.self_signed(&root_key).unwrap().pem()).unwrap();
    let (params, key) = named("admin", IsCa::Ca(BasicConstraints::Unconstrained));
    let intermediate = params.signed_by(&key, &Issuer::new(root, root_key)).unwrap().der().clone();
    let (ada, ada_key) = named("ada", IsCa::NoCa);
    let issued = ada.signed_by(&ada_key, &Issuer::new(params, key)).unwrap().der().clone();
    let forged = ada.self_signed(&ada_key).unwrap().der().clone();

    assert!(matches!(tls.client(&[issued, intermediate.clone()]), ClientCertificate::User(user) if user.name == "ada"));
    assert!(matches!(tls.client(&[forged, intermediate]), ClientCertificate::Refused));
}
