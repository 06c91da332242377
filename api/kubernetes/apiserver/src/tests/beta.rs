//! APIs in beta, which are served only on request.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kelson_wire::kube::timestamp;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

use super::*;
use crate::{Feature, FeatureGates, RuntimeConfig};

const CERTIFICATES: &str = "/apis/certificates.k8s.io/v1beta1";
const JSON: &str = "application/json";

async fn with_beta(minor: u32, gates: &[Feature]) -> Cluster {
    let runtime_config = RuntimeConfig::parse(&[("api/beta".into(), "true".into())].into()).unwrap();
    let features =
        gates.iter().fold(FeatureGates::new(minor, &[].into()).unwrap(), |features, gate| features.with(*gate, true));
    let enabled_admission_plugins = vec!["NodeRestriction".into()];
    let identity_host = Some("kind-control-plane".into());
    let config = Config::without_controllers();
    Cluster::with(Config { runtime_config, features, enabled_admission_plugins, identity_host, ..config }).await
}

/// Polls until an object has a value at a JSON pointer.
async fn until(cluster: &Cluster, path: &str, pointer: &str, wanted: &str) {
    let has = async || cluster.get(path).await.body.pointer(pointer).is_some_and(|found| found == wanted);
    poll::until(has).await;
}

/// Lets the user `ada` write a resource of the group of certificates.
async fn grant(cluster: &Cluster, name: &str, rule: Value) {
    const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
    let mut role = json!({"metadata": {"name": name}, "rules": [rule]});
    role["rules"][0]["apiGroups"] = json!(["certificates.k8s.io"]);
    cluster.post(&format!("{RBAC}/clusterroles"), role).await.ok();
    let role = json!({"kind": "ClusterRole", "name": name});
    let subject = json!({"kind": "User", "name": "ada"});
    let binding = json!({"metadata": {"name": name}, "roleRef": role, "subjects": [subject]});
    cluster.post(&format!("{RBAC}/clusterrolebindings"), binding).await.ok();
    // A list waits for the cache, which authorization reads.
    for plural in ["clusterroles", "clusterrolebindings"] {
        cluster.get(&format!("{RBAC}/{plural}")).await.ok();
    }
}

#[tokio::test]
async fn a_beta_version_needs_its_gate_and_shares_the_objects_of_v1() {
    let cluster = with_beta(36, &[Feature::CoordinatedLeaderElection]).await;
    for absent in [CERTIFICATES, "/apis/admissionregistration.k8s.io/v1beta1/validatingadmissionpolicies"] {
        assert_eq!(cluster.get(absent).await.code, 404, "{absent}");
    }
    let classes = |version: &str| format!("/apis/storage.k8s.io/{version}/volumeattributesclasses");
    let class = json!({"metadata": {"name": "a"}, "driverName": "d", "parameters": {"k": "v"}});
    let made = cluster.post(&classes("v1beta1"), class).await;
    assert!(made.headers["warning"].to_str().unwrap().contains("deprecated in v1.34+, unavailable in v1.37+; use"));
    assert_eq!(made.ok()["apiVersion"], "storage.k8s.io/v1beta1");
    assert_eq!(cluster.get(&format!("{}/a", classes("v1"))).await.ok()["apiVersion"], "storage.k8s.io/v1");
    cluster.get("/openapi/v3/apis/admissionregistration.k8s.io/v1beta1").await.ok();
    let document = cluster.get("/openapi/v3/apis/admissionregistration.k8s.io/v1").await.ok();
    let policy = &document["components"]["schemas"]["io.k8s.api.admissionregistration.v1.MutatingAdmissionPolicySpec"];
    assert_eq!(policy["properties"]["failurePolicy"]["enum"], json!(["Fail", "Ignore"]));

    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    let own = format!("{leases}/apiserver-c7uylvfxlbqccnk6myfkwetzze");
    until(&cluster, &own, "/metadata/labels/kubernetes.io~1hostname", "kind-control-plane").await;
    // A renewal in the future stays recent, however slow the machine is.
    let spec = json!({
        "leaseName": "l", "binaryVersion": "1.36.0", "emulationVersion": "1.36.0", "strategy": "OldestEmulationVersion",
        "renewTime": "2999-01-01T00:00:00.000000Z",
    });
    let candidates = "/apis/coordination.k8s.io/v1beta1/namespaces/kube-system/leasecandidates";
    cluster.post(candidates, json!({"metadata": {"name": "c"}, "spec": spec})).await.ok();
    until(&cluster, &format!("{leases}/l"), "/spec/holderIdentity", "c").await;
}

#[tokio::test]
async fn a_trust_bundle_has_authorities_and_needs_the_consent_of_its_signer() {
    let cluster = with_beta(36, &[Feature::ClusterTrustBundle]).await;
    let path = format!("{CERTIFICATES}/clustertrustbundles");
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    let leaf = params.self_signed(&key).unwrap().pem();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = params.self_signed(&key).unwrap().pem();
    let bundle = |name: &str, pem: &str| json!({"metadata": {"name": name}, "spec": {"signerName": "a.io/b", "trustBundle": pem}});
    for (refused, why) in [
        (bundle("c", &authority), "must be named with prefix a.io:b:"),
        (bundle("a.io:b:c", &leaf), "entry 0 does not have the CA bit set"),
        (bundle("a.io:b:c", &authority.repeat(2)), "duplicate trust anchor (indices [0 1])"),
        (bundle("a.io:b:c", &key.serialize_pem()), "entry 0 has bad block type: PRIVATE KEY"),
    ] {
        cluster.post(&path, refused).await.fails_with(422, why);
    }
    let ada = User::new("ada", &[]);
    let body = bundle("a.io:b:c", &authority).to_string();
    grant(&cluster, "write", json!({"verbs": ["create"], "resources": ["clustertrustbundles"]})).await;
    cluster.send_as(&ada, Method::POST, &path, JSON, &body).await.fails_with(403, "not permitted to attest");
    grant(&cluster, "attest", json!({"verbs": ["attest"], "resources": ["signers"], "resourceNames": ["a.io/*"]}))
        .await;
    cluster.send_as(&ada, Method::POST, &path, JSON, &body).await.ok();
}

#[tokio::test]
async fn a_node_gets_certificates_for_its_own_pods_from_their_signer_only() {
    request_pod_certificates(with_beta(37, &[]).await, "/apis/certificates.k8s.io/v1").await;
}

#[tokio::test]
async fn the_signers_of_a_node_are_also_restricted_in_beta() {
    request_pod_certificates(with_beta(36, &[Feature::PodCertificateRequest]).await, CERTIFICATES).await;
}

async fn request_pod_certificates(cluster: Cluster, api: &str) {
    let path = format!("{api}/namespaces/default/podcertificaterequests");
    let key = KeyPair::generate().unwrap();
    let stub = CertificateParams::default().serialize_request(&key).unwrap();
    let mut spec = json!({"signerName": "a.io/b", "stubPKCS10Request": STANDARD.encode(stub.der())});
    let volume = json!({"name": "v", "projected": {"sources": [{"podCertificate": {"signerName": "a.io/b"}}]}});
    let mut pod = json!({"metadata": {"name": "x"}, "spec": {
        "nodeName": "x", "serviceAccountName": "x", "containers": [{"name": "c", "image": "i"}], "volumes": [volume],
    }});
    cluster.post("/api/v1/namespaces/default/pods", pod.clone()).await.fails_with(422, "credentialBundlePath");
    pod["spec"]["volumes"][0]["projected"]["sources"][0]["podCertificate"] =
        json!({"signerName": "a.io/b", "keyType": "ECDSAP256", "credentialBundlePath": "bundle"});
    for (field, collection, object) in [
        ("node", "nodes", json!({"metadata": {"name": "x"}})),
        ("serviceAccount", "namespaces/default/serviceaccounts", json!({"metadata": {"name": "x"}})),
        ("pod", "namespaces/default/pods", pod),
    ] {
        spec[format!("{field}UID")] =
            cluster.post(&format!("/api/v1/{collection}"), object).await.ok()["metadata"]["uid"].take();
        spec[format!("{field}Name")] = "x".into();
        // A list waits for the cache, which admission reads.
        cluster.get(&format!("/api/v1/{collection}")).await.ok();
    }
    let [node, other] = ["x", "y"].map(|name| User::new(&format!("system:node:{name}"), &["system:nodes"]));
    let ask = async |user: &User, spec: &Value| {
        cluster
            .send_as(user, Method::POST, &path, JSON, &json!({"metadata": {"name": "r"}, "spec": spec}).to_string())
            .await
    };
    ask(&other, &spec).await.fails_with(403, "which is not the requesting node");
    let mut foreign = spec.clone();
    foreign["serviceAccountName"] = "admin".into();
    ask(&node, &foreign).await.fails_with(403, "that differs from running pod");
    let mut unmounted = spec.clone();
    unmounted["signerName"] = "a.io/other".into();
    ask(&node, &unmounted).await.fails_with(403, "does not mount a podCertificate projected volume for signer");
    ask(&node, &spec).await.ok();
    cluster.get(&path).await.ok();
    let own = format!("{path}/r");
    cluster.call_as(&node, Method::GET, &own, "").await.ok();
    assert_eq!(cluster.call_as(&other, Method::GET, &own, "").await.code, 403);

    let now = timestamp::to_unix(std::time::SystemTime::now()).0;
    let at = |seconds: i64| timestamp::from_unix(now + seconds, 0).unwrap();
    let issued = |key: &KeyPair| {
        let mut params = CertificateParams::default();
        (params.not_before, params.not_after) = (at(0).into(), at(7200).into());
        json!({"status": {
            "certificateChain": params.self_signed(key).unwrap().pem(), "notBefore": timestamp::format(at(0)),
            "beginRefreshAt": timestamp::format(at(3600)), "notAfter": timestamp::format(at(7200)),
            "conditions": [{"type": "Issued", "status": "True", "reason": "R", "lastTransitionTime": timestamp::now()}],
        }})
    };
    let status = format!("{own}/status");
    let ada = User::new("ada", &[]);
    grant(&cluster, "write", json!({"verbs": ["patch"], "resources": ["podcertificaterequests/status"]})).await;
    let media = "application/merge-patch+json";
    let body = issued(&key).to_string();
    cluster.send_as(&ada, Method::PATCH, &status, media, &body).await.fails_with(422, "is not permitted to \"sign\"");
    let wrong = issued(&KeyPair::generate().unwrap());
    cluster.merge(&status, wrong).await.fails_with(422, "was not issued to the requested public key");
    cluster.merge(&status, issued(&key)).await.ok();
    cluster.merge(&status, json!({"status": {"certificateChain": "x"}})).await.fails_with(422, "immutable after");
}

#[tokio::test]
async fn a_pod_group_gets_its_priority_and_a_finalizer() {
    const GROUPS: &str = "/apis/scheduling.k8s.io/v1beta1/namespaces/default/podgroups";
    let cluster = with_beta(37, &[Feature::GenericWorkload]).await;
    let class = json!({"metadata": {"name": "high"}, "value": 1000});
    cluster.post("/apis/scheduling.k8s.io/v1/priorityclasses", class).await.ok();
    let spec = json!({"schedulingPolicy": {"basic": {}}, "priorityClassName": "high"});
    let mut group = json!({"metadata": {"name": "a"}, "spec": spec});

    let made = cluster.post(GROUPS, group.clone()).await.ok();
    assert_eq!((&made["spec"]["priority"], &made["spec"]["preemptionPolicy"]), (&json!(1000), &Value::Null));
    assert_eq!(made["metadata"]["finalizers"], json!(["scheduling.k8s.io/podgroup-protection"]));

    group["spec"]["priority"] = json!(2000);
    let message = "podgroups.scheduling.k8s.io \"a\" is forbidden: priority set in the pod group (2000) must match the \
        priority computed (1000) based on the priority class set in the spec";
    cluster.post(GROUPS, group).await.fails(403, message);
}

/// `PodGroupWorkloadExists` and `JobValidation` would have to check them.
#[tokio::test]
async fn no_pod_groups_are_served_before_1_37() {
    let cluster = with_beta(36, &[Feature::GenericWorkload]).await;
    let group = cluster.get("/apis/scheduling.k8s.io").await.ok();
    assert_eq!(group["versions"], json!([{"groupVersion": "scheduling.k8s.io/v1", "version": "v1"}]));
}

#[tokio::test]
async fn claims_and_slices_are_converted_between_their_three_versions() {
    let cluster = with_beta(37, &[]).await;
    let claims = |version: &str| format!("/apis/resource.k8s.io/{version}/namespaces/default/resourceclaims");
    let claim = |requests: Value| json!({"metadata": {"name": "a"}, "spec": {"devices": {"requests": requests}}});
    let listed = json!({"name": "b", "firstAvailable": [{"name": "c", "deviceClassName": "gpu"}]});
    let admin = json!([{"name": "a", "deviceClassName": "gpu", "adminAccess": true}]);
    cluster.post(&claims("v1beta1"), claim(admin)).await.fails_with(422, "admin access to devices requires");

    let requests = json!([{"name": "a", "deviceClassName": "gpu"}, listed]);
    let made = cluster.post(&claims("v1beta1"), claim(requests)).await.ok();
    let exact = json!({"deviceClassName": "gpu", "allocationMode": "ExactCount", "count": 1});
    assert_eq!(made["spec"]["devices"]["requests"][0]["count"], 1);
    assert_eq!(made["spec"]["devices"]["requests"][1]["deviceClassName"], "");
    for version in ["v1", "v1beta2"] {
        let found = cluster.get(&format!("{}/a", claims(version))).await.ok();
        assert_eq!(found["spec"]["devices"]["requests"][0], json!({"name": "a", "exactly": exact}));
        assert_eq!(found["spec"]["devices"]["requests"][1]["exactly"], Value::Null);
    }

    let slices = |version: &str| format!("/apis/resource.k8s.io/{version}/resourceslices");
    let attributes = json!({"size": {"int": 4}});
    let pool = json!({"name": "p", "resourceSliceCount": 1});
    let spec =
        json!({"driver": "a.io", "nodeName": "n", "pool": pool, "devices": [{"name": "d", "attributes": attributes}]});
    cluster.post(&slices("v1beta2"), json!({"metadata": {"name": "a"}, "spec": spec})).await.ok();
    let found = cluster.get(&format!("{}/a", slices("v1beta1"))).await.ok();
    assert_eq!(found["spec"]["devices"], json!([{"name": "d", "basic": {"attributes": attributes}}]));
}

#[tokio::test]
async fn the_beta_versions_of_devices_need_1_34() {
    for (minor, code) in [(33, 404), (34, 200)] {
        let cluster = with_beta(minor, &[Feature::DynamicResourceAllocation]).await;
        assert_eq!(cluster.get("/apis/resource.k8s.io/v1beta1/deviceclasses").await.code, code);
    }
}

#[tokio::test]
async fn a_pod_group_has_claims_only_with_their_gate() {
    const GROUPS: &str = "/apis/scheduling.k8s.io/v1beta1/namespaces/default/podgroups";
    let group = |claim: &Value| {
        let spec = json!({"schedulingPolicy": {"basic": {}}, "resourceClaims": [claim]});
        json!({"metadata": {"name": "a"}, "spec": spec})
    };
    let claim = json!({"name": "gpu", "resourceClaimTemplateName": "t"});
    let cluster = with_beta(37, &[Feature::GenericWorkload]).await;
    assert_eq!(cluster.post(GROUPS, group(&claim)).await.ok()["spec"]["resourceClaims"], Value::Null);

    let cluster = with_beta(37, &[Feature::GenericWorkload, Feature::DRAWorkloadResourceClaims]).await;
    cluster.post(GROUPS, group(&json!({"name": "gpu"}))).await.fails_with(422, "must specify one of");
    assert_eq!(cluster.post(GROUPS, group(&claim)).await.ok()["spec"]["resourceClaims"][0], claim);
    let own = format!("{GROUPS}/a");
    cluster.merge(&own, json!({"spec": {"resourceClaims": null}})).await.fails_with(422, "field is immutable");
    let status = json!({"status": {"resourceClaimStatuses": [{"name": "other"}]}});
    cluster.merge(&format!("{own}/status"), status).await.fails_with(422, "must match the name of an entry");
}
