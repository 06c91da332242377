use super::*;
use crate::guid::guid;
use crate::region::now;

pub(super) const OBJECT: &str = "11111111-1111-1111-1111-111111111111";

impl Api {
    /// Assigns a role by its name.
    pub(super) async fn assign(&self, scope: &str, role: &str, object: &str) {
        let filter = format!("roleName+eq+'{}'", role.replace(' ', "+"));
        let found = self.get(&format!("/providers/Microsoft.Authorization/roleDefinitions?$filter={filter}")).await;
        let name = guid(&format!("{scope} {role} {object}"));
        let path = format!("{scope}/providers/Microsoft.Authorization/roleAssignments/{name}");
        let properties = json!({"principalId": object, "roleDefinitionId": found["value"][0]["id"]});
        assert_eq!(
            self.ok("PUT", &path, json!({"properties": properties})).await["properties"]["scope"],
            self.id(scope)
        );
    }

    /// A client with the token of a managed identity for this audience.
    pub(super) fn as_identity(&self, scope: &str) -> Api {
        let (_, answer) = self.region.login.identity_token("client", OBJECT, scope, now() / 1000);
        Api { token: answer["access_token"].as_str().unwrap().into(), ..self.clone() }
    }
}

#[tokio::test]
async fn a_managed_identity_may_do_what_its_roles_allow() {
    let api = Api::start().await;
    let path = format!("{GROUP}/providers/Microsoft.OperationalInsights/workspaces/logs");
    let workspace = api.ok("PUT", &path, json!({})).await["properties"]["customerId"].as_str().unwrap().to_owned();
    api.create(json!({})).await;
    let identity = api.as_identity("");
    let credentials = format!("{CLUSTER}/listClusterAdminCredential");
    let query = async |id: &str| {
        identity.call_root("POST", &format!("/v1/workspaces/{id}/query"), json!({"query": "print 1"})).await.0
    };
    assert_eq!(identity.code("GET", CLUSTER, Value::Null).await, "403 AuthorizationFailed");
    assert_eq!([query("c").await, query(&workspace).await, query(OBJECT).await], [403, 403, 404]);

    let operation = "/providers/Microsoft.ContainerService/locations/eastus/operations/a";
    assert_eq!(identity.code("PUT", operation, json!({})).await, "403 AuthorizationFailed");

    api.assign(CLUSTER, "Reader", OBJECT).await;
    assert_eq!(identity.code("GET", CLUSTER, Value::Null).await, "200");
    assert_eq!(identity.code("POST", &credentials, Value::Null).await, "403 AuthorizationFailed");
    assert_eq!([query("c").await, query(&workspace).await], [200, 403]);

    api.assign(GROUP, "Contributor", OBJECT).await;
    assert_eq!(
        (identity.code("POST", &credentials, Value::Null).await.as_str(), query(&workspace).await),
        ("200", 200)
    );
    let assignment = format!("{GROUP}/providers/Microsoft.Authorization/roleAssignments/{OBJECT}");
    assert_eq!(identity.code("PUT", &assignment, json!({})).await, "403 AuthorizationFailed");
    assert_eq!(identity.call_root("POST", "/v1.0/groups", json!({"displayName": "a"})).await.0, 403);

    let deployment = format!("{GROUP}/providers/Microsoft.Resources/deployments/d");
    let resource = json!({"type": "Microsoft.Authorization/roleAssignments", "name": OBJECT});
    let template = json!({"properties": {"template": {"resources": [resource]}}});
    assert_eq!(identity.code("PUT", &deployment, template).await, "403 AuthorizationFailed");
}

#[tokio::test]
async fn a_cluster_with_entra_id_asks_the_region_about_tokens_and_rights() {
    let api = Api::start().await;
    let (_, group) = api.call_root("POST", "/v1.0/groups", json!({"displayName": "admins"})).await;
    let profile = json!({"managed": true, "enableAzureRBAC": true, "adminGroupObjectIDs": [group["id"]]});
    api.create(json!({"aadProfile": profile, "disableLocalAccounts": true})).await;
    assert_eq!(api.code("POST", &format!("{CLUSTER}/listClusterAdminCredential"), Value::Null).await, "400 BadRequest");
    let command = |token: &str, command: &str| json!({"command": command, "clusterToken": token});
    let user = api.as_identity(crate::login::CLUSTER_AUDIENCE);
    let run = format!("{CLUSTER}/runCommand");
    assert_eq!(api.code("POST", &run, command("", "kubectl get pods")).await, "400 InvalidParameter");
    assert_eq!(
        api.code("POST", &run, command(&user.token, "kubectl get pods --as admin")).await,
        "400 InvalidParameter"
    );
    assert_eq!(api.code("POST", &run, command(&user.token, "kubectl get pods")).await, "202");
    assert_eq!(user.code("GET", "", Value::Null).await, "401 AuthenticationFailed");

    let service = api.host.0.lock().control_plane.clone().unwrap().reviews.unwrap();
    let server = Api { token: service.token, ..api.clone() };
    let review = async |kind: &str, spec: Value| {
        server.call_root("POST", &service.url, json!({"kind": kind, "spec": spec})).await.1["status"].clone()
    };
    assert_eq!(api.call_root("POST", &service.url, json!({})).await.0, 404);
    assert_eq!(review("TokenReview", json!({"token": user.token})).await["user"]["username"], OBJECT);
    assert_eq!(review("TokenReview", json!({"token": api.as_identity("").token})).await["authenticated"], false);
    let may = async |groups: Value, verb: &str, namespace: &str| {
        let attributes = json!({"verb": verb, "resource": "pods", "namespace": namespace});
        let spec = json!({"user": OBJECT, "groups": groups, "resourceAttributes": attributes});
        review("SubjectAccessReview", spec).await["allowed"] == true
    };
    api.assign(GROUP, "Owner", OBJECT).await;
    assert!(!may(json!([]), "list", "shop").await && may(json!([group["id"]]), "delete", "").await);
    api.assign(&format!("{CLUSTER}/namespaces/shop"), "Azure Kubernetes Service RBAC Reader", OBJECT).await;
    assert!(may(json!([]), "list", "shop").await);
    assert!(
        !may(json!([]), "create", "shop").await
            && !may(json!([]), "list", "shop2").await
            && !may(json!([]), "list", "").await
    );
}

#[tokio::test]
async fn a_condition_limits_an_assignment_to_some_custom_resources() {
    let api = Api::start().await;
    api.create(json!({"aadProfile": {"managed": true, "enableAzureRBAC": true}})).await;
    let clusters = "Microsoft.ContainerService/managedClusters";
    let permissions = json!([{
        "dataActions": [format!("{clusters}/customresources/read")],
        "notDataActions": [format!("{clusters}/a.io/keys/*")],
    }]);
    let role = json!({"properties": {"roleName": "r", "permissions": permissions}});
    let role = api.ok("PUT", &format!("/providers/Microsoft.Authorization/roleDefinitions/{OBJECT}"), role).await;
    let assign = async |condition: &str| {
        let path = format!("{CLUSTER}/providers/Microsoft.Authorization/roleAssignments/{OBJECT}");
        let properties = json!({"principalId": OBJECT, "roleDefinitionId": role["id"], "condition": condition});
        api.code("PUT", &path, json!({"properties": properties})).await
    };
    assert_eq!(
        assign("@Resource[Microsoft.Storage/storageAccounts:name] StringEquals 'a'").await,
        "400 InvalidParameter"
    );
    assert_eq!(assign(&format!("@Request[{clusters}/customResources:group] StringNotEquals 'b.io'")).await, "201");
    let service = api.host.0.lock().control_plane.clone().unwrap().reviews.unwrap();
    let server = Api { token: service.token, ..api.clone() };
    for (verb, group, resource, is_allowed) in [
        ("list", "a.io", "things", true),
        ("list", "gateway.networking.k8s.io", "gateways", true),
        ("list", "b.io", "things", false),
        ("list", "a.io", "keys", false),
        ("create", "a.io", "things", false),
        ("list", "rbac.authorization.k8s.io", "roles", false),
        ("list", "", "secrets", false),
    ] {
        let spec = json!({"user": OBJECT, "resourceAttributes": {"verb": verb, "group": group, "resource": resource}});
        let (_, review) = server.call_root("POST", &service.url, json!({"spec": spec})).await;
        assert_eq!(review["status"]["allowed"], is_allowed, "{verb} {resource}.{group}");
    }
}
