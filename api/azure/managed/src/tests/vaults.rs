use super::*;
use crate::region::clock::FIXED;
use crate::region::now;

const VAULT: &str = "/resourceGroups/g/providers/Microsoft.KeyVault/vaults/Safe";
const PURGE: &str = "/providers/Microsoft.KeyVault/locations/eastus/deletedVaults/safe/purge";

impl Api {
    /// Creates [`VAULT`] with Azure RBAC, and its secret `a`.
    async fn create_vault(&self) {
        self.ok("PUT", VAULT, json!({"properties": {"enableRbacAuthorization": true}})).await;
        self.ok("PUT", &format!("{VAULT}/secrets/a"), json!({"properties": {"value": "first"}})).await;
    }

    /// The status of a request to the vault's own API, and the value in the response.
    async fn in_vault(&self, method: &str, path: &str, body: Value) -> String {
        let (status, answer) = self.call_root(method, &format!("/vaults/safe/{path}"), body).await;
        format!("{status} {}", answer["value"].as_str().unwrap_or_default()).trim().to_owned()
    }

    async fn secret(&self, name: &str) -> String {
        self.in_vault("GET", &format!("secrets/{name}"), Value::Null).await
    }
}

#[tokio::test]
async fn a_secret_is_read_only_with_a_role_or_a_policy_of_its_vault() {
    let api = Api::start().await;
    let own = api.region.identity().principal_object();
    api.create_vault().await;
    api.ok("PUT", &format!("{VAULT}/secrets/b"), json!({"properties": {"value": "other"}})).await;
    assert_eq!(Api { token: String::new(), ..api.clone() }.secret("a").await, "401");
    assert_eq!(api.secret("a").await, "403", "an owner has no data actions");
    assert!(!api.get(&format!("{VAULT}/secrets")).await.to_string().contains("first"));
    api.assign(&format!("{VAULT}/secrets/a"), "Key Vault Secrets User", &own).await;
    assert_eq!([api.secret("A").await, api.secret("b").await], ["200 first", "403"]);
    assert_eq!(api.in_vault("PUT", "secrets/a", json!({"value": "x"})).await, "403");

    api.ok("PUT", VAULT, json!({})).await;
    assert_eq!(api.secret("a").await, "403", "roles do not count without Azure RBAC");
    let policies = json!({"properties": {"accessPolicies": [{"objectId": own, "permissions": {"secrets": ["Get"]}}]}});
    for (operation, expected) in [("add", "200 first"), ("remove", "403"), ("replace", "200 first")] {
        api.ok("PUT", &format!("{VAULT}/accessPolicies/{operation}"), policies.clone()).await;
        assert_eq!(api.secret("a").await, expected, "{operation}");
    }
    api.ok("PATCH", VAULT, json!({"properties": {"networkAcls": {"defaultAction": "Deny"}}})).await;
    assert_eq!(api.secret("a").await, "403");

    api.ok("PUT", "/resourceGroups/h", json!({"location": "eastus"})).await;
    assert_eq!(api.code("PUT", &VAULT.replace("/g/", "/h/"), json!({})).await, "409 VaultAlreadyExists");
}

#[tokio::test]
async fn secrets_have_versions_and_can_be_recovered_until_their_vault_is_purged() {
    let api = Api::start().await;
    let own = api.region.identity().principal_object();
    api.create_vault().await;
    api.assign(GROUP, "Key Vault Secrets Officer", &own).await;
    let first = api.call_root("GET", "/vaults/safe/secrets/a", Value::Null).await.1;
    let first = first["id"].as_str().unwrap().strip_prefix("https://safe.vault.kelson.local/").unwrap();
    let set = json!({"value": "second"});
    for (method, path, body, expected) in [
        ("PUT", "secrets/a", set.clone(), "200 second"),
        ("PUT", "secrets/a_b", set.clone(), "400"),
        ("PUT", "secrets/a", json!({"value": "x".repeat(26_000)}), "400"),
        ("GET", first, Value::Null, "200 first"),
        ("PATCH", first, json!({"attributes": {"enabled": false}}), "200"),
        ("GET", first, Value::Null, "403"),
        ("DELETE", "secrets/a", Value::Null, "200"),
        ("GET", "secrets/a", Value::Null, "404"),
        ("PUT", "secrets/a", set.clone(), "409"),
        ("POST", "deletedsecrets/a/recover", Value::Null, "200"),
        ("DELETE", "deletedsecrets/a", Value::Null, "404"),
        ("GET", "secrets/a", Value::Null, "200 second"),
        ("DELETE", "secrets/a", Value::Null, "200"),
    ] {
        assert_eq!(api.in_vault(method, path, body).await, expected, "{method} {path}");
    }
    FIXED.set(Some(now() + 91 * 24 * 3_600_000));
    assert_eq!(api.in_vault("PUT", "secrets/a", set).await, "200 second");
    FIXED.set(None);
    let refused = json!({"location": "nowhere", "properties": {"value": "third"}});
    assert!(api.code("PUT", &format!("{VAULT}/secrets/a"), refused).await.starts_with("400"));
    api.ok("DELETE", VAULT, Value::Null).await;
    assert_eq!([api.secret("a").await, api.code("PUT", VAULT, json!({})).await], ["404", "409 ConflictError"]);
    api.ok("PUT", VAULT, json!({"properties": {"createMode": "recover"}})).await;
    assert_eq!(api.secret("a").await, "200 second");
    api.ok("DELETE", VAULT, Value::Null).await;
    api.ok("POST", PURGE, Value::Null).await;
    api.ok("PUT", VAULT, json!({"properties": {"enableRbacAuthorization": true}})).await;
    assert_eq!(api.secret("a").await, "404");
}

#[tokio::test]
async fn purge_protection_cannot_be_taken_back() {
    let api = Api::start().await;
    assert_eq!(api.code("PUT", &format!("{VAULT}_"), json!({})).await, "400 VaultNameNotValid");
    api.ok("PUT", VAULT, json!({"properties": {"enablePurgeProtection": true}})).await;
    for properties in [
        json!({"enablePurgeProtection": false}),
        json!({"softDeleteRetentionInDays": 7}),
        json!({"enableRbacAuthorization": "true"}),
    ] {
        assert_eq!(api.code("PUT", VAULT, json!({"properties": properties})).await, "400 InvalidParameter");
    }
    api.ok("PUT", VAULT, json!({})).await;
    api.ok("DELETE", VAULT, Value::Null).await;
    assert_eq!(api.code("POST", PURGE, Value::Null).await, "405 MethodNotAllowed");
}

#[tokio::test]
async fn a_pod_mounts_a_secret_only_with_an_identity_of_its_own_that_may_read_it() {
    let api = Api::start().await;
    api.create_vault().await;
    let addons = json!({"azureKeyvaultSecretsProvider": {"enabled": true}});
    let cluster = api.create(json!({"addonProfiles": addons, "oidcIssuerProfile": {"enabled": true}})).await;
    let cluster = &cluster["properties"];
    let path = format!("{GROUP}/providers/Microsoft.ManagedIdentity/userAssignedIdentities/i");
    let addon = &cluster["addonProfiles"]["azureKeyvaultSecretsProvider"]["identity"];
    let app = api.ok("PUT", &path, json!({})).await;
    let sets = api.get("/resourceGroups/MC_g_c_eastus/providers/Microsoft.Compute/virtualMachineScaleSets").await;
    assert!(sets["value"][1]["identity"]["userAssignedIdentities"][addon["resourceId"].as_str().unwrap()].is_object());

    let volume = json!({"name": "v", "csi": {"readOnly": true, "volumeAttributes": {"secretProviderClass": "k"}}});
    let pod = json!({"metadata": {"name": "p", "namespace": "n", "uid": "u"}, "spec": {"volumes": [volume]}});
    api.host.0.lock().objects.insert("/api/v1/namespaces/n/pods/p".into(), pod);
    let mount = async |caller: &Api, mut parameters: Value| {
        parameters["tenantId"] = api.region.identity().tenant.as_str().into();
        parameters["keyvaultName"] = "safe".into();
        parameters["objects"] = "array:\n- |\n  objectName: a\n  objectType: secret\n  objectAlias: file".into();
        let mirrors = json!([{"secretName": "s", "type": "Opaque", "data": [{"key": "k", "objectName": "file"}]}]);
        let class = json!({"spec": {"provider": "azure", "parameters": parameters, "secretObjects": mirrors}});
        let path = "/apis/secrets-store.csi.x-k8s.io/v1/namespaces/n/secretproviderclasses/k";
        api.host.0.lock().objects.insert(path.into(), class);
        let path = format!("/nodes/{}/volumes", cluster["resourceUID"].as_str().unwrap());
        let body = json!({"namespace": "n", "pod": "p", "uid": "u", "volume": "v"});
        caller.call_root("POST", &path, body).await.1.to_string()
    };
    let of_vms = |client: &Value| json!({"useVMManagedIdentity": "true", "userAssignedIdentityID": client});
    let first = "Zmlyc3Q=";
    let client = &app["properties"]["clientId"];
    assert!(mount(&api, of_vms(&addon["clientId"])).await.contains("Forbidden"));
    api.assign(VAULT, "Key Vault Secrets User", addon["objectId"].as_str().unwrap()).await;
    assert!(mount(&api, of_vms(&addon["clientId"])).await.contains(first));
    assert_eq!(api.host.0.lock().objects["/api/v1/namespaces/n/secrets/s"]["data"]["k"], first);
    assert!(mount(&api.as_identity(""), of_vms(&addon["clientId"])).await.contains("NotFound"));

    api.assign(GROUP, "Key Vault Secrets User", app["properties"]["principalId"].as_str().unwrap()).await;
    assert!(mount(&api, of_vms(client)).await.contains("Identity not found"));
    for (subject, expected) in [("n:other", "AADSTS70021"), ("n:default", first)] {
        let issuer = &cluster["oidcIssuerProfile"]["issuerURL"];
        let trust = json!({"properties": {"issuer": issuer, "subject": format!("system:serviceaccount:{subject}")}});
        api.ok("PUT", &format!("{path}/federatedIdentityCredentials/f"), trust).await;
        assert!(mount(&api, json!({"clientID": client})).await.contains(expected), "{subject}");
    }

    // An earlier release stored an id with a space without a check.
    for (prefix, expected) in [("", first), (" ", "Identity not found")] {
        let profile = json!({"kubeletidentity": {"resourceId": format!("{prefix}{}", api.id(&path))}});
        let stored =
            api.region.change_cluster("g/c", |own| drop(own.properties.insert("identityProfile".into(), profile)));
        stored.await.unwrap();
        api.change("PUT", "", api.get(CLUSTER).await).await;
        assert!(mount(&api, of_vms(client)).await.contains(expected), "{prefix:?}");
    }

    api.assign(GROUP, "Azure Kubernetes Service Contributor Role", super::identities::OBJECT).await;
    let body = json!({"properties": {"identityProfile": {"kubeletidentity": {"resourceId": app["id"]}}}});
    assert_eq!(api.as_identity("").code("PUT", CLUSTER, body).await, "403 LinkedAuthorizationFailed");
}

#[tokio::test]
async fn a_deleted_vault_keeps_its_name_in_each_spelling() {
    let api = Api::start().await;
    api.create_vault().await;
    api.ok("DELETE", VAULT, Value::Null).await;

    let with_kelvin_sign = VAULT.replace('K', "%E2%84%AA");
    assert_eq!(api.code("PUT", &with_kelvin_sign, json!({})).await, "409 ConflictError");
    let name = api.ok("POST", "/providers/Microsoft.KeyVault/checkNameAvailability", json!({"name": "SAFE"})).await;
    assert_eq!(name["nameAvailable"], false);
}

#[test]
fn a_new_version_of_a_secret_deletes_no_enabled_one() {
    let mut secret = crate::vault::Secret::new("a").unwrap();
    for number in 0..100 {
        secret.add_version(&json!({"value": number.to_string()}), 1).unwrap();
    }
    let large = json!({"value": "x".repeat(25_000)});
    assert!((0..25).any(|_| secret.add_version(&large, 1).is_err()));
    secret.versions[100].is_enabled = false;
    secret.add_version(&large, 1).unwrap();
    assert_eq!(secret.versions[0].value, "0");
}
