//! Which requests admission policies see, and in which form.

use super::*;

const GROUP: &str = "/apis/admissionregistration.k8s.io/v1";

/// Creates a policy for a resource, and its binding.
async fn install(cluster: &Cluster, kind: &str, resource: &str, mut spec: Value, mut binding: Value) {
    let operations = ["CREATE", "UPDATE", "CONNECT"];
    let rule = json!({"apiGroups": ["*"], "apiVersions": ["*"], "operations": operations, "resources": [resource]});
    spec["matchConstraints"]["resourceRules"] = json!([rule]);
    let policy = json!({"metadata": {"generateName": "policy-"}, "spec": spec});
    let made = cluster.post(&format!("{GROUP}/{kind}admissionpolicies"), policy).await.ok();
    binding["policyName"] = made["metadata"]["name"].clone();
    let binding = json!({"metadata": {"name": binding["policyName"]}, "spec": binding});
    cluster.post(&format!("{GROUP}/{kind}admissionpolicybindings"), binding).await.ok();
}

/// Denies the requests for a resource for which an expression is false.
async fn demand(cluster: &Cluster, resource: &str, expression: &str) {
    let spec = json!({"validations": [{"expression": expression}]});
    install(cluster, "validating", resource, spec, json!({"validationActions": ["Deny"]})).await;
}

#[tokio::test]
async fn a_policy_sees_the_path_behind_a_proxy() {
    let cluster = Cluster::new().await;
    demand(&cluster, "*/proxy", "object.path != '/admin/'").await;
    for proxy in [&format!("{NAMESPACE}/services/s/proxy"), &format!("{PODS}/proxy/proxy"), "/api/v1/nodes/n/proxy"] {
        for path in ["admin/", "%61dmin%2F", "admin/?path=/other", "admin//", "x/../admin/"] {
            assert_eq!(cluster.get(&format!("{proxy}/{path}")).await.code, 422, "{proxy}/{path}");
        }
        // This request passes admission, and fails later because its target does not exist.
        assert_ne!(cluster.get(&format!("{proxy}/other?path=/admin/")).await.code, 422, "{proxy}");
    }
}

#[tokio::test]
async fn a_connection_has_no_dry_run_and_no_port_that_policies_miss() {
    let cluster = Cluster::new().await;
    cluster.get(&format!("{PODS}/p/exec?command=ls&dryRun=All")).await.fails(400, "dryRun is not supported");
    assert_eq!(cluster.get(&format!("{PODS}/p/portforward?ports=80,x")).await.code, 400);
}

#[tokio::test]
async fn a_policy_sees_the_resource_bindings() {
    let cluster = Cluster::new().await;
    let expression = "[request.resource.resource, request.name, string(object.kind), string(object.metadata.namespace)] \
                      != ['bindings', 'p', 'Binding', 'default'] || has(request.subResource)";
    demand(&cluster, "bindings", expression).await;
    cluster.post(PODS, pod("p")).await.ok();
    let binding = json!({"metadata": {"name": "p"}, "target": {"name": "n"}});
    let refused = cluster.post(&format!("{NAMESPACE}/bindings"), binding.clone()).await;
    let message = refused.body["message"].as_str().unwrap_or_default();
    assert!(message.starts_with("bindings \"p\" is forbidden") && message.contains("failed expression"), "{message}");
    cluster.post(&format!("{PODS}/p/binding"), binding).await.ok();
}

#[tokio::test]
async fn policies_skip_reviews_and_themselves_but_not_webhook_configurations() {
    let cluster = Cluster::new().await;
    demand(&cluster, "*", "false").await;
    demand(&cluster, "*", "true").await;
    cluster.post("/apis/authentication.k8s.io/v1/tokenreviews", json!({"spec": {"token": "x"}})).await.ok();
    let review = json!({"spec": {"user": "ada", "resourceAttributes": {"verb": "get", "resource": "pods"}}});
    cluster.post("/apis/authorization.k8s.io/v1/subjectaccessreviews", review).await.ok();
    let webhooks = format!("{GROUP}/validatingwebhookconfigurations");
    assert_eq!(cluster.post(&webhooks, json!({"metadata": {"name": "a"}})).await.code, 422);
    cluster.delete(&format!("{GROUP}/validatingadmissionpolicybindings"), json!({})).await.ok();
    cluster.post(&webhooks, json!({"metadata": {"name": "a"}})).await.ok();
}

#[tokio::test]
async fn a_scale_has_no_labels_for_object_selectors() {
    let cluster = Cluster::new().await;
    let controllers = format!("{NAMESPACE}/replicationcontrollers");
    let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": pod("p")["spec"]});
    let controller = json!({"metadata": {"name": "r", "labels": {"exempt": "yes"}}, "spec": {"template": template}});
    cluster.post(&controllers, controller).await.ok();
    let selector = json!({"matchExpressions": [{"key": "exempt", "operator": "DoesNotExist"}]});
    let spec = json!({"matchConstraints": {"objectSelector": selector}, "validations": [{"expression": "false"}]});
    install(&cluster, "validating", "*/scale", spec, json!({"validationActions": ["Deny"]})).await;
    assert_eq!(cluster.merge(&format!("{controllers}/r/scale"), json!({"spec": {"replicas": 9}})).await.code, 422);
}

#[tokio::test]
async fn a_failing_audit_annotation_denies_whatever_the_actions_are() {
    let cluster = Cluster::new().await;
    let spec = json!({"auditAnnotations": [{"key": "a", "valueExpression": "string(object.data.absent)"}]});
    install(&cluster, "validating", "configmaps", spec, json!({"validationActions": ["Audit"]})).await;
    assert_eq!(cluster.post(MAPS, config_map("a")).await.code, 422);
}

#[tokio::test]
async fn a_failing_mutation_follows_the_failure_policy() {
    let cluster = Cluster::new().await;
    let set = |value: &str| {
        let expression = format!("[JSONPatch{{op: 'add', path: '/data/b', value: {value}}}]");
        json!({"patchType": "JSONPatch", "jsonPatch": {"expression": expression}})
    };
    let mutations = [set("object.data.absent"), set("'2'")];
    let spec = |policy: &str| json!({"failurePolicy": policy, "reinvocationPolicy": "Never", "mutations": mutations});
    install(&cluster, "mutating", "configmaps", spec("Ignore"), json!({})).await;
    assert_eq!(cluster.post(MAPS, config_map("a")).await.ok()["data"]["b"], "2");
    install(&cluster, "mutating", "configmaps", spec("Fail"), json!({})).await;
    let refused = cluster.post(MAPS, config_map("b")).await;
    assert_eq!((refused.code.as_u16(), &refused.body["reason"]), (403, &json!("Invalid")));
}

#[tokio::test]
async fn a_policy_sees_the_entries_of_a_new_object_however_it_reads_them() {
    for expression in [
        "!has(object.metadata.managedFields)",
        "!object.?metadata.?managedFields.hasValue()",
        "!('managedFields' in object.metadata)",
        "object.metadata.name == 'x' || object['metadata'].all(key, key != 'managedFields')",
        "[object].all(own, !has(own.metadata.managedFields))",
        "!has(dyn(.object).metadata.managedFields)",
    ] {
        let cluster = Cluster::new().await;
        demand(&cluster, "configmaps", expression).await;
        cluster.post(MAPS, config_map("a")).await.fails_with(422, "failed expression");
    }
}
