//! The service accounts of controllers in the process of the API server.

use bytes::Bytes;
use http_body_util::BodyExt;
use kelson_wire::kube::{Body, BoxError, FailureCause, full};
use parking_lot::Mutex;

use super::*;
use crate::{AccountUser, Connector};

/// Messages with which the authorizer has refused requests.
pub(super) type Denials = Arc<Mutex<Vec<String>>>;

struct Observed(Arc<dyn Transport>, Denials);

#[async_trait::async_trait]
impl Transport for Observed {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, BoxError> {
        let response = self.0.call(request).await?;
        if response.status() != http::StatusCode::FORBIDDEN {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let body = body.collect().await?.to_bytes();
        let status: Value = serde_json::from_slice(&body)?;
        let message = status["message"].as_str().unwrap_or_default();
        if FailureCause::of(403, message) == Some(FailureCause::AccessDenied) {
            self.1.lock().push(message.into());
        }
        Ok(http::Response::from_parts(head, full(body)))
    }
}

pub(super) fn connector(
    gateway: &Gateway,
    denials: &Denials,
    wrap: impl Fn(Arc<dyn Transport>) -> Arc<dyn Transport> + Send + Sync + 'static,
) -> Connector {
    let gateway = gateway.clone();
    let denials = denials.clone();
    Arc::new(move |account: AccountUser| {
        let user = User { name: account.name, uid: account.uid, groups: account.groups, ..User::default() };
        wrap(Arc::new(Observed(gateway.transport(user), denials.clone())))
    })
}

const POLICIES: Gvr = Gvr {
    group: "admissionregistration.k8s.io",
    version: "v1",
    resource: "validatingadmissionpolicies",
    kind: "ValidatingAdmissionPolicy",
    namespaced: false,
};
const POLICY_BINDINGS: Gvr =
    Gvr { resource: "validatingadmissionpolicybindings", kind: "ValidatingAdmissionPolicyBinding", ..POLICIES };
const ROLE_BINDINGS: Gvr = Gvr { resource: "clusterrolebindings", kind: "ClusterRoleBinding", ..Gvr::CLUSTER_ROLES };

async fn account_uid(cluster: &Cluster, name: &str) -> String {
    let read = async || cluster.client.get::<Value>(&Gvr::SERVICE_ACCOUNTS, "kube-system", name).await;
    poll::until(name, read).await["metadata"]["uid"].as_str().unwrap().into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_sees_the_service_account_of_a_controller() {
    let cluster = Cluster::start(0).await;
    let name = "generic-garbage-collector";
    let first = account_uid(&cluster, name).await;
    cluster.client.delete(&Gvr::SERVICE_ACCOUNTS, "kube-system", name, &json!({})).await.unwrap();
    let uid = account_uid(&cluster, name).await;
    assert_ne!(uid, first);

    let expression = format!(
        "request.userInfo.username == 'system:serviceaccount:kube-system:{name}' && request.userInfo.uid == '{uid}' \
         && 'system:serviceaccounts:kube-system' in request.userInfo.groups"
    );
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["DELETE"], "resources": ["secrets"]});
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": expression}]});
    cluster.create(&POLICIES, json!({"metadata": {"name": "p"}, "spec": policy})).await;
    let binding = json!({"policyName": "p", "validationActions": ["Deny"]});
    cluster.create(&POLICY_BINDINGS, json!({"metadata": {"name": "p"}, "spec": binding})).await;
    let owner = cluster.create(&Gvr::CONFIG_MAPS, json!({"metadata": {"name": "owner"}})).await;
    let reference = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": owner["metadata"]["uid"]});
    cluster.create(&Gvr::SECRETS, json!({"metadata": {"name": "dependent", "ownerReferences": [reference]}})).await;
    poll::until("a refusal", async || {
        let deleted = cluster.client.delete(&Gvr::SECRETS, "default", "dependent", &json!({"dryRun": ["All"]})).await;
        deleted.err().filter(|error| error.code() == 422).ok_or("allowed")
    })
    .await;

    cluster.delete(&Gvr::CONFIG_MAPS, "owner", json!({})).await;
    cluster.until(&Gvr::SECRETS, "dependent", Value::is_null).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_without_its_binding_cannot_write() {
    let mut cluster = Cluster::start(0).await;
    cluster.create(&Gvr::REPLICA_SETS, deployment(0)).await;
    cluster.until(&Gvr::REPLICA_SETS, "web", |set| set["status"]["observedGeneration"] == 1).await;
    cluster.delete(&ROLE_BINDINGS, "system:controller:replicaset-controller", json!({})).await;
    let mut seconds = 0;
    let denial = poll::until("a denial", async || {
        seconds += 1;
        cluster.patch(&Gvr::REPLICA_SETS, "web", json!({"spec": {"minReadySeconds": seconds}})).await;
        cluster.denials.lock().first().cloned().ok_or("none")
    })
    .await;
    assert!(denial.contains(r#":replicaset-controller" cannot update resource "replicasets/status""#), "{denial}");
    cluster.denials = Denials::default();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aggregated_rules_have_the_field_manager_of_kubernetes() {
    let cluster = Cluster::start(0).await;
    let rules = json!([{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]);
    let part = json!({"metadata": {"name": "part", "labels": {"sum": "true"}}, "rules": rules});
    cluster.create(&Gvr::CLUSTER_ROLES, part).await;
    let aggregation = json!({"clusterRoleSelectors": [{"matchLabels": {"sum": "true"}}]});
    cluster.create(&Gvr::CLUSTER_ROLES, json!({"metadata": {"name": "sum"}, "aggregationRule": aggregation})).await;
    let sum = cluster.until(&Gvr::CLUSTER_ROLES, "sum", |role| role["rules"] == rules).await;
    let managers = sum["metadata"]["managedFields"].as_array().unwrap();
    let own = managers.iter().find(|entry| entry["manager"] == "clusterrole-aggregation-controller").unwrap();
    assert_eq!((&own["operation"], &own["fieldsV1"]), (&json!("Apply"), &json!({"f:rules": {}})));

    cluster.delete(&Gvr::CLUSTER_ROLES, "part", json!({})).await;
    cluster.until(&Gvr::CLUSTER_ROLES, "sum", |role| role["rules"][0].is_null()).await;
}
