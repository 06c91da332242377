//! Custom roles, role assignments, and the permission model of a vault.

use super::*;

const VAULT: &str = "/resourceGroups/h/providers/Microsoft.KeyVault/vaults/safe";
const REFUSED: &str = "400 InsufficientPermissions";

/// A role that allows everything.
fn role(api: &Api, name: &str, scopes: &[&str]) -> Value {
    let scopes: Vec<String> = scopes.iter().map(|scope| api.id(scope)).collect();
    json!({"properties": {"roleName": name, "assignableScopes": scopes, "permissions": [{"actions": ["*"]}]}})
}

fn assignment(role: &str) -> Value {
    json!({"properties": {"principalId": OBJECT, "roleDefinitionId": role}})
}

#[tokio::test]
async fn a_role_that_is_assigned_elsewhere_cannot_be_defined_by_a_tenant() {
    let (owner, tenant) = with_tenant("Owner").await;
    owner.assign("", "Cost Management Reader", OBJECT).await;
    let id = crate::guid::guid("role/Cost Management Reader");
    let path = format!("{OWN_GROUP}/{ROLES}/{id}");
    assert_eq!(tenant.code("PUT", &path, role(&owner, "mine", &[OWN_GROUP])).await, LINKED);
    assert_eq!(tenant.code("GET", GROUP, Value::Null).await, "403 AuthorizationFailed");
}

#[tokio::test]
async fn a_role_is_assigned_only_within_scopes_that_its_author_controls() {
    let (owner, tenant) = with_tenant("Owner").await;
    let path = format!("{OWN_GROUP}/{ROLES}/r");
    let mut everywhere = role(&owner, "mine", &[]);
    everywhere["properties"]["assignableScopes"] = json!(["/"]);
    for body in [role(&owner, "mine", &[OWN_GROUP, GROUP]), role(&owner, "mine", &[""]), everywhere] {
        assert_eq!(tenant.code("PUT", &path, body).await, LINKED);
    }
    let namesake = role(&owner, "reader", &[OWN_GROUP]);
    assert_eq!(tenant.code("PUT", &path, namesake).await, "409 RoleDefinitionWithSameNameExists");
    assert_eq!(tenant.code("PUT", &path, role(&owner, "mine", &[OWN_GROUP])).await, "201");

    let code = owner.code("PUT", &format!("{GROUP}/{ASSIGNMENTS}/a"), assignment("r")).await;
    assert_eq!(code, "400 RoleAssignmentScopeNotAssignableToRoleDefinition");
    assert_eq!(tenant.code("PUT", &format!("{OWN_GROUP}/{ASSIGNMENTS}/a"), assignment("r")).await, "201");
}

#[tokio::test]
async fn a_role_that_two_groups_share_is_changed_by_neither_alone_and_outlasts_both() {
    let (owner, tenant) = with_tenant("Owner").await;
    let path = format!("{OWN_GROUP}/{ROLES}/r");
    owner.ok("PUT", &path, role(&owner, "shared", &[OWN_GROUP, GROUP])).await;
    for method in ["PUT", "PATCH", "DELETE"] {
        assert_eq!(tenant.code(method, &path, role(&owner, "shared", &[OWN_GROUP])).await, LINKED, "{method}");
    }

    let assigned = format!("{GROUP}/{ASSIGNMENTS}/a");
    owner.ok("PUT", &assigned, assignment("r")).await;
    let narrowed = role(&owner, "shared", &[OWN_GROUP]);
    assert_eq!(owner.code("PUT", &path, narrowed).await, "409 RoleScopeBeingRemovedContainsAssignments");
    assert_eq!(owner.code("DELETE", &path, Value::Null).await, "409 RoleDefinitionHasAssignments");

    tenant.ok("DELETE", OWN_GROUP, Value::Null).await;
    owner.settled(OWN_GROUP).await;
    assert_eq!(tenant.code("GET", GROUP, Value::Null).await, "200");
    owner.ok("DELETE", &assigned, Value::Null).await;
    assert_eq!(owner.code("DELETE", &format!("/{ROLES}/r"), Value::Null).await, "200");
}

#[tokio::test]
async fn a_role_that_an_earlier_release_stored_in_a_group_stays_one_role() {
    let (owner, tenant) = with_tenant("Owner").await;
    let path = format!("{OWN_GROUP}/{ROLES}/r");
    let id = crate::resource::ResourceId::parse(&owner.id(&path)).unwrap();
    let stored = role(&owner, "old", &[OWN_GROUP]);
    owner.region.put_resource(&id, |_| Ok(stored)).await.unwrap();

    assert_eq!(tenant.code("PUT", &path, role(&owner, "renamed", &[OWN_GROUP])).await, "201");
    assert_eq!(owner.code("DELETE", &format!("/{ROLES}/r"), Value::Null).await, "200");
    assert_eq!(tenant.code("GET", &path, Value::Null).await, "404 RoleDefinitionDoesNotExist");
}

#[tokio::test]
async fn the_custom_roles_of_another_group_are_not_shown() {
    let (owner, tenant) = with_tenant("Owner").await;
    owner.ok("PUT", &format!("{GROUP}/{ROLES}/r"), role(&owner, "hidden", &[GROUP])).await;
    owner.ok("PUT", &format!("/{ROLES}/s"), role(&owner, "inherited", &[""])).await;

    let listed = tenant.get(&format!("{OWN_GROUP}/{ROLES}")).await.to_string();
    assert!(listed.contains("inherited") && !listed.contains("hidden"));
    let code = tenant.code("GET", &format!("{OWN_GROUP}/{ROLES}/r"), Value::Null).await;
    assert_eq!(code, "404 RoleDefinitionDoesNotExist");
    assert!(owner.get(&format!("/{ROLES}")).await.to_string().contains("hidden"));
}

#[tokio::test]
async fn the_name_of_a_role_assignment_is_not_used_at_a_second_scope() {
    let (owner, tenant) = with_tenant("Owner").await;
    owner.ok("PUT", &format!("{GROUP}/{ASSIGNMENTS}/a"), assignment("r")).await;
    let code = tenant.code("PUT", &format!("{OWN_GROUP}/{ASSIGNMENTS}/A"), assignment("r")).await;
    assert_eq!(code, "400 RoleAssignmentUpdateNotPermitted");
}

#[tokio::test]
async fn the_permission_model_of_a_vault_changes_only_with_the_right_to_assign_roles() {
    let (owner, tenant) = with_tenant("Contributor").await;
    let model = |is_rbac: Value| json!({"properties": {"enableRbacAuthorization": is_rbac}});
    tenant.ok("PUT", VAULT, model(true.into())).await;
    assert_eq!(tenant.code("PUT", VAULT, model(true.into())).await, "200");
    assert_eq!(tenant.code("PATCH", VAULT, json!({"tags": {"a": "b"}})).await, "200");

    // The lower case of the Kelvin sign is `k`.
    let respelt = VAULT.replace("KeyVault", "%E2%84%AAeyVault");
    for (method, is_rbac) in
        [("PUT", false.into()), ("PATCH", false.into()), ("PUT", Value::Null), ("PATCH", Value::Null)]
    {
        assert_eq!(tenant.code(method, VAULT, model(Value::clone(&is_rbac))).await, REFUSED, "{method} {is_rbac}");
        assert!(tenant.code(method, &respelt, model(is_rbac)).await.starts_with('4'));
    }

    // A write that races with the deletion finds no vault, and would get its secrets.
    tenant.ok("DELETE", VAULT, Value::Null).await;
    let caller = crate::login::Caller { object: OBJECT.into(), is_owner: false };
    let id = crate::resource::ResourceId::parse(&owner.id(VAULT)).unwrap();
    assert!(owner.region.authorize_resource(&caller, &id, &model(false.into()), None).is_err());
    tenant.ok("PUT", VAULT, json!({"properties": {"createMode": "recover"}})).await;

    owner.assign(VAULT, "User Access Administrator", OBJECT).await;
    assert_eq!(tenant.code("PATCH", VAULT, model(false.into())).await, "200");
}

#[tokio::test]
async fn the_replacement_of_a_role_has_the_only_status_that_the_azure_cli_takes() {
    let owner = Api::start().await;
    for name in ["first", "second"] {
        assert_eq!(owner.code("PUT", &format!("/{ROLES}/r"), role(&owner, name, &[""])).await, "201", "{name}");
    }
}

#[tokio::test]
async fn a_log_analytics_contributor_sends_diagnostics_to_a_storage_account() {
    let (owner, tenant) = with_tenant("Log Analytics Contributor").await;
    let workspace = path_in(OWN_GROUP, "Microsoft.OperationalInsights/workspaces", "logs");
    tenant.ok("PUT", &workspace, json!({})).await;

    let account = owner.id(&path_in(OWN_GROUP, "Microsoft.Storage/storageAccounts", "archive"));
    let settings = path_in(&workspace, "Microsoft.Insights/diagnosticSettings", "d");
    assert_eq!(tenant.code("PUT", &settings, json!({"properties": {"storageAccountId": account}})).await, "200");
}

#[tokio::test]
async fn a_monitoring_contributor_creates_the_destinations_of_logs_and_metrics() {
    let (_owner, tenant) = with_tenant("Monitoring Contributor").await;
    for kind in [
        "Microsoft.OperationalInsights/workspaces",
        "Microsoft.Insights/dataCollectionEndpoints",
        "Microsoft.Monitor/accounts",
    ] {
        assert_eq!(tenant.code("PUT", &path_in(OWN_GROUP, kind, "logs"), json!({})).await, "201", "{kind}");
    }
}
