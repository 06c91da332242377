//! Ways to act as an identity of another group, and what a cluster does with its own.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::*;

const ZONE: &str = "/resourceGroups/g/providers/Microsoft.Network/privateDnsZones/privatelink.eastus.azmk8s.io";

/// Creates [`ZONE`] and an identity that may write it. Returns the identity.
async fn create_zone(owner: &Api) -> Value {
    owner.ok("PUT", ZONE, json!({"location": "global"})).await;
    let identity = owner.ok("PUT", &path_in(GROUP, IDENTITIES, "dns"), json!({})).await;
    owner.assign(ZONE, "Private DNS Zone Contributor", identity["properties"]["principalId"].as_str().unwrap()).await;
    identity
}

/// The request for a cluster with the record `shop` in [`ZONE`].
fn private_cluster(api: &Api, identity: Option<&Value>) -> Value {
    let profile = json!({"enablePrivateCluster": true, "privateDNSZone": api.id(ZONE)});
    let mut body = cluster_with(json!({"apiServerAccessProfile": profile, "fqdnSubdomain": "shop"}));
    if let Some(id) = identity.and_then(|identity| identity["id"].as_str()) {
        body["identity"] = json!({"type": "UserAssigned", "userAssignedIdentities": {id: {}}});
    }
    body
}

#[tokio::test]
async fn a_cluster_gets_an_identity_only_from_a_caller_that_may_assign_it() {
    let (owner, tenant) = with_tenant("Contributor").await;
    let identity = create_zone(&owner).await;
    let body = private_cluster(&owner, Some(&identity));
    assert_eq!(tenant.code("PUT", OWN_CLUSTER, body.clone()).await, LINKED);

    owner.assign(&path_in(GROUP, IDENTITIES, "dns"), "Managed Identity Operator", OBJECT).await;
    tenant.put_cluster(OWN_CLUSTER, body).await;
    owner.ok("GET", &format!("{ZONE}/A/shop"), Value::Null).await;
}

#[tokio::test]
async fn another_type_of_resource_does_not_pass_for_an_identity() {
    let (owner, tenant) = with_tenant("Contributor").await;
    let identity = create_zone(&owner).await;
    let path = path_in(OWN_GROUP, "Microsoft.Network/routeTables", "forged");
    let forged = tenant.ok("PUT", &path, json!({"properties": identity["properties"]})).await;
    assert_eq!(tenant.code("PUT", OWN_CLUSTER, private_cluster(&owner, Some(&forged))).await, "400 InvalidParameter");
}

#[tokio::test]
async fn a_cluster_gets_the_service_principal_of_the_region_only_with_its_secret() {
    let (owner, tenant) = with_tenant("Contributor").await;
    create_zone(&owner).await;
    let principal = owner.region.identity();
    let body = |secret: &str| {
        let mut body = private_cluster(&owner, None);
        body["properties"]["servicePrincipalProfile"] = json!({"clientId": principal.client_id, "secret": secret});
        body
    };
    assert_eq!(tenant.code("PUT", OWN_CLUSTER, body("guessed")).await, "400 BadRequest");

    let stored = tenant.put_cluster(OWN_CLUSTER, body(&principal.secret)).await;
    tenant.put_cluster(OWN_CLUSTER, stored).await;
    assert_eq!(tenant.code("POST", &format!("{OWN_CLUSTER}/fork"), json!({"name": "copy"})).await, "400 BadRequest");
}

#[tokio::test]
async fn a_cluster_leaves_a_zone_alone_that_is_locked_or_that_it_has_lost_its_role_on() {
    let (owner, _) = with_tenant("Contributor").await;
    let body = private_cluster(&owner, Some(&create_zone(&owner).await));
    let lock = format!("{ZONE}/providers/Microsoft.Authorization/locks/l");
    owner.ok("PUT", &lock, json!({"properties": {"level": "ReadOnly"}})).await;
    assert_eq!(owner.code("PUT", OWN_CLUSTER, body.clone()).await, "409 ScopeLocked");
    owner.ok("DELETE", &lock, Value::Null).await;
    owner.put_cluster(OWN_CLUSTER, body).await;

    let assignments = owner.get(&format!("{ZONE}/{ASSIGNMENTS}")).await;
    owner.call_root("DELETE", assignments["value"][0]["id"].as_str().unwrap(), Value::Null).await;
    let record = format!("{ZONE}/A/shop");
    let changed = owner.ok("PATCH", &record, json!({"properties": {"ttl": 7}})).await;
    owner.put_cluster(OWN_CLUSTER, json!({})).await;
    assert_eq!(owner.get(&record).await, changed);

    owner.ok("DELETE", OWN_CLUSTER, Value::Null).await;
    owner.settled(OWN_CLUSTER).await;
    assert_eq!(owner.get(&record).await, changed);
}

#[tokio::test]
async fn a_tag_does_not_make_the_region_delete_a_locked_resource() {
    let (owner, tenant) = with_tenant("Contributor").await;
    let body = cluster_with(json!({"apiServerAccessProfile": {"enablePrivateCluster": true}}));
    let cluster = tenant.put_cluster(OWN_CLUSTER, body).await;
    let kept = path_in(OWN_GROUP, "Microsoft.Network/routeTables", "kept");
    tenant.ok("PUT", &kept, json!({"tags": {"aks-managed-api-server": cluster["properties"]["resourceUID"]}})).await;
    let lock = json!({"properties": {"level": "CanNotDelete"}});
    owner.ok("PUT", &format!("{kept}/providers/Microsoft.Authorization/locks/l"), lock).await;

    tenant.put_cluster(OWN_CLUSTER, json!({})).await;
    assert_eq!(owner.code("GET", &kept, Value::Null).await, "200");
}

#[tokio::test]
async fn a_resource_below_the_path_of_a_federated_credential_is_no_credential() {
    let (owner, tenant) = with_tenant("Reader").await;
    owner.assign(GROUP, "Monitoring Contributor", OBJECT).await;
    let path = path_in(GROUP, IDENTITIES, "i");
    let identity = owner.ok("PUT", &path, json!({})).await;
    let credential = format!("{path}/federatedIdentityCredentials/f");
    let trust = json!({"properties": {"issuer": "https://issuer.test", "subject": "s", "audiences": ["a"]}});
    assert_eq!(tenant.code("PUT", &credential, trust.clone()).await, "403 AuthorizationFailed");
    let extension = owner.id(&path_in(&credential, "Microsoft.Insights/diagnosticSettings", "d"));
    let extension = crate::resource::ResourceId::parse(&extension).unwrap();
    owner.region.put_resource(&extension, |_| Ok(trust)).await.unwrap();

    let claims = URL_SAFE_NO_PAD.encode(json!({"iss": "https://issuer.test", "sub": "s"}).to_string());
    let client = identity["properties"]["clientId"].as_str().unwrap();
    let form = format!("grant_type=client_credentials&client_id={client}&client_assertion=e30.{claims}.AAAA");
    let (_, response) = tenant.send(http::Request::post("/adfs/oauth2/token"), form).await;
    assert!(response["error_description"].as_str().unwrap().starts_with("AADSTS70021:"), "{response}");
}
