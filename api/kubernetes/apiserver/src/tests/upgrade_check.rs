//! The findings of the upgrade check, compared with what the next version then does.

use super::webhooks::Hook;
use super::*;
use crate::upgrade_check::{FindingEffect, OBJECTS_PATH, REQUESTS_PATH, UpgradeReport};

async fn check(cluster: &Cluster) -> UpgradeReport {
    let page = async |path: &str| kelson_tree::from_value::<UpgradeReport>(cluster.get(path).await.ok()).unwrap();
    let mut report = page(REQUESTS_PATH).await;
    loop {
        report.add(page(&format!("{OBJECTS_PATH}?continue={}", report.next_page)).await);
        if report.next_page.is_empty() {
            return report;
        }
    }
}

fn requests(report: &UpgradeReport) -> Vec<String> {
    let all = report.requests.iter();
    all.map(|one| format!("{} {} {} {:?} {}", one.count, one.verb, one.resource, one.finding.effect, one.finding.field))
        .collect()
}

#[tokio::test]
async fn ordinary_objects_and_requests_have_no_findings_in_any_version() {
    for minor in 33..37 {
        let cluster = Cluster::of_version(minor, false).await;
        cluster.post(PODS, pod("p")).await.ok();
        cluster.merge(&format!("{PODS}/p"), json!({"metadata": {"labels": {"a": "b"}}})).await.ok();
        cluster.merge(&format!("{PODS}/p/status"), json!({"status": {"phase": "Running"}})).await.ok();
        cluster.post("/api/v1/namespaces/default/secrets", json!({"metadata": {"name": "s"}})).await.ok();
        cluster.get(PODS).await.ok();
        cluster.post("/apis/storage.k8s.io/v1/csidrivers", json!({"metadata": {"name": "d"}})).await.ok();

        let report = check(&cluster).await;
        assert!(report.objects.is_empty() && report.requests.is_empty(), "{minor}: {report:?}");
        assert!(report.checked_objects > 100);
        assert_eq!([report.checked_requests, report.unchecked_requests], [3, 0], "no read, status or Secret");
    }
}

#[tokio::test]
async fn each_object_that_stricter_rules_refuse_is_listed_once_and_stays_unchanged() {
    let cluster = Cluster::of_version(35, false).await;
    let path = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies";
    let policy = json!({"metadata": {"generateName": "p-"}, "spec": {"ingress": [{"from": [{"ipBlock": {"cidr": "10.0.0.1/8"}}]}]}});
    for _ in 0..120 {
        cluster.post(path, policy.clone()).await.ok();
    }
    let stored = cluster.get(path).await.ok()["items"].take();

    let report = check(&cluster).await;
    let names = stored.as_array().unwrap().iter().map(|item| item["metadata"]["name"].as_str().unwrap());
    assert!(report.objects.iter().map(|one| &one.name).eq(names), "{report:?}");
    assert_eq!(
        requests(&report),
        ["120 create networkpolicies.networking.k8s.io Refused spec.ingress[0].from[0].ipBlock.cidr"]
    );
    assert_eq!(cluster.get(path).await.ok()["items"], stored);
    let next = Cluster::of_version(36, false).await;
    next.post(path, policy).await.fails_with(422, &report.objects[0].finding.detail);
}

#[tokio::test]
async fn a_field_that_is_dropped_now_is_found_in_creates_applies_and_patches() {
    let cluster = Cluster::of_version(34, false).await;
    let path = "/api/v1/namespaces/default/podtemplates";
    let spec = json!({"hostnameOverride": "h", "containers": [{"name": "c", "image": "i"}]});
    let template =
        json!({"apiVersion": "v1", "kind": "PodTemplate", "metadata": {"name": "t"}, "template": {"spec": spec}});
    cluster.post(path, template.clone()).await.ok();
    assert_eq!(cluster.post(path, template.clone()).await.code, 409);
    let own = format!("{path}/t?fieldManager=test");
    let forced = format!("{own}&force=true");
    cluster.send(Method::PATCH, &forced, "application/apply-patch+yaml", template.to_string()).await.ok();
    cluster.merge(&own, json!({"template": {"spec": {"hostnameOverride": "h"}}})).await.ok();

    let expected =
        ["1 create", "2 patch"].map(|verb| format!("{verb} podtemplates Changed template.spec.hostnameOverride"));
    assert_eq!(requests(&check(&cluster).await), expected);
}

#[tokio::test]
async fn a_new_rule_of_pod_security_is_found_unless_the_namespace_pins_its_version() {
    let cluster = Cluster::of_version(33, false).await;
    let label = async |name: &str, value: &str| {
        let labels = json!({format!("pod-security.kubernetes.io/{name}"): value});
        cluster.merge("/api/v1/namespaces/default", json!({"metadata": {"labels": labels}})).await.ok();
    };
    label("enforce", "baseline").await;
    let mut probed = pod("p");
    probed["spec"]["containers"][0]["livenessProbe"] = json!({"tcpSocket": {"host": "example.com", "port": 80}});
    cluster.post(PODS, probed).await.ok();

    assert!(check(&cluster).await.objects[0].finding.detail.starts_with("violates PodSecurity \"baseline:latest\""));
    label("enforce-version", "v1.33").await;
    assert!(check(&cluster).await.objects.is_empty());
}

#[tokio::test]
async fn removed_apis_and_webhooks_for_reviews_are_found_by_administrators_only() {
    let cluster = Cluster::of_version(36, true).await;
    let path = "/apis/networking.k8s.io/v1beta1/servicecidrs";
    cluster.get(path).await.ok();
    cluster.get(path).await.ok();
    let hook = Hook::start(|_| json!({"allowed": true})).await;
    hook.register(&cluster, "validating", &["tokenreviews"], json!({})).await;
    hook.register(&cluster, "validating", &["pods"], json!({})).await;

    let report = check(&cluster).await;
    assert_eq!(requests(&report)[1..], ["2 list servicecidrs.networking.k8s.io Removed "]);
    assert!(report.requests[1].finding.detail.ends_with("use networking.k8s.io/v1"));
    assert!(report.objects.iter().map(|one| one.finding.effect).eq([FindingEffect::Changed]), "{report:?}");
    let next = Cluster::of_version(37, true).await;
    assert_eq!(next.get(path).await.code, 404);
    next.get(OBJECTS_PATH).await.fails_with(400, "newest version");

    let role = json!({"kind": "ClusterRole", "name": "cluster-admin"});
    let binding = json!({"metadata": {"name": "ada"}, "roleRef": role, "subjects": [{"kind": "User", "name": "ada"}]});
    cluster.post("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding).await.ok();
    cluster.call_as(&User::new("ada", &[]), Method::GET, REQUESTS_PATH, "").await.fails_with(403, "system:masters");
}
